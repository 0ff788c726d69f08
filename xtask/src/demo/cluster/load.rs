//! Open-loop load for the web service: requests leave at fixed times, whether or not earlier ones were
//! answered. A request's latency counts from the time when it was due, so no delay is hidden.

use super::super::{phase::p99_ms, stop};
use serde::Serialize;
use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const PER_SECOND: u32 = 50;
/// Number of senders; each sends every 25th request.
const SENDERS: u32 = 25;
const TIMEOUT: Duration = Duration::from_secs(5);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A request's due time, and its latency if it was answered.
type Answer = (Instant, Option<Duration>);

/// Running senders. Dropping it ends them.
pub(super) struct Load {
    ends: Arc<AtomicBool>,
    senders: Vec<JoinHandle<Vec<Answer>>>,
}

/// What clients saw of the service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Service {
    pub(super) requests: usize,
    /// Requests without an answer, or with an error.
    pub(super) failed: usize,
    pub(super) latency_ms_p99: f64,
}

impl Load {
    /// Starts when the service answers.
    pub(super) fn start(address: SocketAddr) -> anyhow::Result<Self> {
        stop::wait("the web service to answer", START_TIMEOUT, || Ok(request(address)))?;
        let (ends, begin) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let sender = |first| {
            let ends = Arc::clone(&ends);
            thread::spawn(move || send(address, begin, first, &ends))
        };
        Ok(Self { senders: (0..SENDERS).map(sender).collect(), ends })
    }

    /// Ends the load. Returns what came of the requests that were due in this time.
    pub(super) fn finish(mut self, from: Instant, to: Instant) -> Service {
        self.ends.store(true, Ordering::Relaxed);
        let answers = self.senders.drain(..).flat_map(|sender| sender.join().unwrap_or_default());
        Service::of(answers.filter(|(due, _)| (from..to).contains(due)).map(|(_, took)| took))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
    }
}

impl Service {
    fn of(answers: impl Iterator<Item = Option<Duration>>) -> Self {
        let (mut requests, mut latencies_ns) = (0, Vec::new());
        for answer in answers {
            requests += 1;
            latencies_ns.extend(answer.map(|took| took.as_nanos() as u64));
        }
        let failed = requests - latencies_ns.len();
        Self { requests, failed, latency_ms_p99: p99_ms(latencies_ns) }
    }
}

fn send(address: SocketAddr, begin: Instant, first: u32, ends: &AtomicBool) -> Vec<Answer> {
    let mut answers = Vec::new();
    for number in (first..).step_by(SENDERS as usize) {
        let due = begin + Duration::from_secs(1) * number / PER_SECOND;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if ends.load(Ordering::Relaxed) {
            break;
        }
        answers.push((due, request(address).map(|()| due.elapsed())));
    }
    answers
}

/// Gets the page. `None` if it did not come whole and well.
fn request(address: SocketAddr) -> Option<()> {
    let mut connection = TcpStream::connect_timeout(&address, TIMEOUT).ok()?;
    connection.set_read_timeout(Some(TIMEOUT)).ok()?;
    let request =
        "GET /page.txt HTTP/1.1\r\nHost: web\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n";
    connection.write_all(request.as_bytes()).ok()?;
    let mut answer = Vec::new();
    connection.read_to_end(&mut answer).ok()?;
    // "HTTP/1.1 200 OK"
    answer.get(8..12).filter(|status| *status == b" 200").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_count_as_requests_but_have_no_latency() {
        let answers = [Some(Duration::from_millis(3)), None, Some(Duration::from_millis(5))];
        let service = Service::of(answers.into_iter());
        assert_eq!(service, Service { requests: 3, failed: 1, latency_ms_p99: 5.0 });
    }
}
