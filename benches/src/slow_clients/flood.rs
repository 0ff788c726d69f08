//! A client that opens HTTP/2 streams and resets them at once, as fast as it is let.

use crate::error::BenchError;
use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Instant,
};

/// RFC 9113, section 3.4, and an empty frame of settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
/// END_HEADERS and END_STREAM.
const WHOLE: u8 = 5;
/// `GET http://localhost/`, in the words of HPACK's static table.
const REQUEST: &[u8] = b"\x82\x86\x84\x41\x09localhost";
const CANCEL: [u8; 4] = [0, 0, 0, 8];
/// Streams in one write.
const AT_ONCE: u32 = 100;
/// Streams of one connection; their numbers are odd.
const LAST_STREAM: u32 = 1 << 20;

/// Runs on a thread of its own until it is stopped.
pub(super) struct Flood {
    stop: Arc<AtomicBool>,
    since: Instant,
    thread: JoinHandle<u64>,
}

impl Flood {
    pub(super) fn start(address: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let reported = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let mut streams = 0;
            while !reported.load(Ordering::Relaxed) {
                // The allocator ends such connections; then the next one begins.
                let _ = pour(address, &reported, &mut streams);
            }
            streams
        });
        Self { stop, since: Instant::now(), thread }
    }

    /// Returns how many streams there were a second.
    pub(super) fn stop(self) -> Result<f64, BenchError> {
        self.stop.store(true, Ordering::Relaxed);
        let took = self.since.elapsed().as_secs_f64();
        let streams =
            self.thread.join().map_err(|_| BenchError::Core("the flood fell over".into()))?;
        Ok(streams as f64 / took)
    }
}

fn pour(address: SocketAddr, stop: &AtomicBool, streams: &mut u64) -> io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(PREFACE)?;
    let mut answers = stream.try_clone()?;
    // Unread answers would stop the flood.
    let reader = thread::spawn(move || while answers.read(&mut [0; 4_096]).is_ok_and(|n| n > 0) {});
    let mut poured = Ok(());
    for first in (1..LAST_STREAM).step_by(2 * AT_ONCE as usize) {
        let numbers = (first..).step_by(2).take(AT_ONCE as usize);
        let frames: Vec<u8> = numbers.flat_map(opened_and_reset).collect();
        poured = stream.write_all(&frames);
        if poured.is_err() || stop.load(Ordering::Relaxed) {
            break;
        }
        *streams += u64::from(AT_ONCE);
    }
    let _ = stream.shutdown(std::net::Shutdown::Both);
    let _ = reader.join();
    poured
}

fn opened_and_reset(stream: u32) -> Vec<u8> {
    [frame(HEADERS, WHOLE, stream, REQUEST), frame(RST_STREAM, 0, stream, &CANCEL)].concat()
}

/// RFC 9113, section 4.1.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap_or_default().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}
