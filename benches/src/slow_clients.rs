//! Whether slow and hostile clients harm others: the time from a task's end to the next offer, alone,
//! beside thousands of connections that send a byte a minute, and beside a flood of HTTP/2 streams
//! that are reset as soon as they are opened.

mod flood;

use crate::{
    encryption::trust,
    error::BenchError,
    latency::{Latencies, Latency},
    loopback::LoopbackCluster,
    process::{Memory, memory},
    runtime::start,
};
use flood::Flood;
use headroom_tests::{Cluster, Settings, Workspace, wait_until};
use headroom_tls::Trust;
use serde::Serialize;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    runtime,
    time::{sleep, timeout},
};

const AGENTS: usize = 20;
const FRAMEWORKS: usize = 5;
const SLOTS: u64 = 10;
const ROUNDS: usize = 5;
/// Offers that are timed in each phase of a round.
const SAMPLES: usize = 4_000;
const SLOW: usize = 2_000;
/// Between two bytes of a slow client.
const PAUSE: Duration = Duration::from_secs(60);
const REQUEST: &[u8] = b"GET /health HTTP/1.1\r\n";
/// The first byte of TLS, after which some stop.
const HANDSHAKE: u8 = 0x16;
const POLL: Duration = Duration::from_millis(10);

/// All rounds together.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Slow connections at the same time.
    pub slow: usize,
    pub phases: Vec<Phase>,
}

/// One kind of company.
#[derive(Clone, Debug, Serialize)]
pub struct Phase {
    pub name: &'static str,
    /// Time from a status to the next offer.
    #[serde(flatten)]
    pub latency: Latency,
    /// The allocator's memory at the end of the last round.
    pub memory: Memory,
    /// Streams that were opened and reset a second.
    pub streams_per_s: f64,
}

/// Runs all rounds.
///
/// # Errors
/// The allocator did not start, or sent no offer.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let raised = headroom_server::descriptors::raise().map_err(std::io::Error::from);
    raised.map_err(BenchError::io("cannot raise", "the limit on descriptors"))?;
    if quick { rounds(1, 100, 100) } else { rounds(ROUNDS, SLOW, SAMPLES) }
}

fn rounds(rounds: usize, slow: usize, samples: usize) -> Result<Measured, BenchError> {
    let cluster = Cluster::without_agent(&Settings::default(), Workspace::new());
    let (address, allocator) = (cluster.socket(), cluster.allocator());
    let trust = trust(&cluster.workspace.state().join("allocator"))?;
    let clients = start(runtime::Builder::new_current_thread().enable_all())?;
    let mut bench = clients.block_on(LoopbackCluster::connect(
        &format!("http://{address}"),
        AGENTS,
        FRAMEWORKS,
        SLOTS,
    ))?;
    let mut found = [(); 3].map(|()| (Latencies::default(), Memory::default(), 0.0));
    for _ in 0..rounds {
        let mut time = |(latencies, used, _): &mut (Latencies, Memory, f64)| {
            clients.block_on(bench.time(samples, latencies))?;
            *used = memory(allocator.pid())?;
            Ok::<_, BenchError>(())
        };
        time(&mut found[0])?;
        let crowd = Crowd::gather(address, &trust, slow)?;
        time(&mut found[1])?;
        crowd.leave();
        let flood = Flood::start(address);
        time(&mut found[2])?;
        found[2].2 += flood.stop()? / rounds as f64;
    }
    let names = ["alone", "beside the slow", "beside the flood"];
    let phases = names.into_iter().zip(found).map(|(name, (latencies, memory, streams_per_s))| {
        Phase { name, latency: latencies.summary(), memory, streams_per_s }
    });
    Ok(Measured { slow, phases: phases.collect() })
}

/// Slow clients on a thread of their own.
struct Crowd(crate::runtime::Runtime);

impl Crowd {
    /// Returns when all are connected.
    fn gather(address: SocketAddr, trust: &Trust, count: usize) -> Result<Self, BenchError> {
        let own = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
        let here = Arc::new(AtomicUsize::new(0));
        for at in 0..count {
            let (trust, here) = (trust.clone(), Arc::clone(&here));
            own.spawn(async move {
                loop {
                    // The allocator closes what is too slow; then the client comes again.
                    let _ = linger(address, at, &trust, &here).await;
                    sleep(POLL).await;
                }
            });
        }
        wait_until("all slow clients are connected", || here.load(Ordering::Relaxed) >= count);
        Ok(Self(own))
    }

    fn leave(self) {
        drop(self.0);
    }
}

/// Two of four speak plainly, one is encrypted, and one stops in the middle of the handshake.
async fn linger(
    address: SocketAddr,
    at: usize,
    trust: &Trust,
    here: &AtomicUsize,
) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    match at % 4 {
        0 => {
            let mut stream = trust.connect(stream).await?;
            here.fetch_add(1, Ordering::Relaxed);
            for byte in REQUEST {
                stream.write_all(&[*byte]).await?;
                stream.flush().await?;
                if timeout(PAUSE, stream.read(&mut [0])).await.is_ok() {
                    break;
                }
            }
        }
        kind => {
            here.fetch_add(1, Ordering::Relaxed);
            let first = if kind == 1 { HANDSHAKE } else { REQUEST[0] };
            for byte in [first].iter().chain(&REQUEST[1..]) {
                stream.write_all(&[*byte]).await?;
                if timeout(PAUSE, stream.read(&mut [0])).await.is_ok() {
                    break;
                }
            }
        }
    }
    Ok(())
}
