//! What encryption costs: placements a second over gRPC, in alternating rounds with plain connections
//! and with encrypted ones, at whose ends both sides prove their keys.
//!
//! Each framework asks for one place, launches a task there and asks for the next. Each agent reports
//! at once that its task has ended. So every placement is seven messages, none of which waits for
//! another framework's.

use crate::{
    error::BenchError,
    loopback::{configured, finished, stored},
    runtime::start,
    wire::{Agent, Framework, LONG, next, resources},
};
use headroom_client::discovery::Allocators;
use headroom_proto::v1::{
    self, AgentMessage, agent_message::Message as FromAgent, allocator_message::Message as Order,
    event::Event,
};
use headroom_tls::{Key, Trust};
use serde::Serialize;
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    runtime,
    time::{sleep, timeout},
};
use tonic::{Streaming, transport::Channel};

const AGENTS: usize = 100;
const FRAMEWORKS: usize = 10;
const ROUNDS: usize = 11;
const WARM_UP: Duration = Duration::from_millis(500);
/// How long placements are counted, in each half of a round.
const COUNTED: Duration = Duration::from_secs(2);
/// Connections that are opened one after the other, to count handshakes.
const HANDSHAKES: usize = 500;

/// Medians of all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// How many rounds there were.
    pub rounds: usize,
    /// Placements a second over plain connections.
    pub plain: f64,
    /// Over encrypted ones.
    pub encrypted: f64,
    /// Encrypted to plain: the median of each round's.
    pub ratio: f64,
    /// New encrypted connections a second.
    pub handshakes: f64,
}

/// Runs all rounds.
///
/// # Errors
/// The allocator did not start, or a call failed.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let (rounds, counted) = if quick { (1, COUNTED / 4) } else { (ROUNDS, COUNTED) };
    let (mut plain, mut encrypted) = (Vec::new(), Vec::new());
    let (mut ratios, mut handshakes) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let mut rates = [0.0; 2];
        // What is measured second has a warmer machine, so the order changes.
        for turn in 0..2 {
            let is_encrypted = (round + turn) % 2 == 1;
            let (rate, opened) = half(is_encrypted, counted)?;
            rates[usize::from(is_encrypted)] = rate;
            handshakes.extend(opened);
        }
        plain.push(rates[0]);
        encrypted.push(rates[1]);
        ratios.push(rates[1] / rates[0]);
    }
    let [plain, encrypted, ratio, handshakes] = [plain, encrypted, ratios, handshakes].map(median);
    Ok(Measured { rounds, plain, encrypted, ratio, handshakes })
}

fn median(mut metrics: Vec<f64>) -> f64 {
    metrics.sort_by(f64::total_cmp);
    metrics.get(metrics.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Placements a second with a new allocator, and handshakes a second if connections are encrypted.
fn half(is_encrypted: bool, counted: Duration) -> Result<(f64, Option<f64>), BenchError> {
    let state = tempfile::tempdir().map_err(BenchError::io("cannot make", std::env::temp_dir()))?;
    let server = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    let clients = start(runtime::Builder::new_current_thread().enable_all())?;
    let running = server.block_on(headroom_allocator::start(&configured(state.path())?))?;
    let allocators: Allocators = running.address.to_string().parse().map_err(BenchError::Core)?;
    let trust = is_encrypted.then(|| trust(state.path())).transpose()?;
    let allocators = allocators.trusting(trust);
    let measured = clients.block_on(async {
        let handshakes = if is_encrypted { Some(handshakes(&allocators).await?) } else { None };
        Ok((placements(&allocators, counted).await?, handshakes))
    });
    // The clients' streams must end first, so that the allocator can shut down in order.
    drop(clients);
    server.block_on(running.stop())?;
    measured
}

/// Trust in the allocator that has made its key in this directory.
pub(crate) fn trust(state_dir: &Path) -> Result<Trust, BenchError> {
    let fault = |error: &dyn std::fmt::Display| BenchError::Core(error.to_string());
    let cluster = Key::load(&state_dir.join("cluster.key")).map_err(|error| fault(&error))?;
    let cluster = cluster.ok_or_else(|| BenchError::Core("the allocator has no key".to_owned()))?;
    let own = Key::new().map_err(|error| fault(&error))?;
    Trust::new(cluster.fingerprint(), own).map_err(|error| fault(&error))
}

async fn handshakes(allocators: &Allocators) -> Result<f64, BenchError> {
    let since = Instant::now();
    for _ in 0..HANDSHAKES {
        let opened = allocators.open().await;
        drop(opened.map_err(|error| BenchError::Core(error.to_string()))?);
    }
    Ok(HANDSHAKES as f64 / since.elapsed().as_secs_f64())
}

async fn placements(allocators: &Allocators, counted: Duration) -> Result<f64, BenchError> {
    let placed = Arc::new(AtomicU64::new(0));
    for at in 0..AGENTS {
        let total = Some(resources(64.0, 65_536.0));
        let hello = v1::Hello { hostname: format!("node-{at}"), total, ..Default::default() };
        tokio::spawn(obey(Agent::over(connect(allocators).await?, hello).await?));
    }
    let mut frameworks = tokio::task::JoinSet::new();
    for at in 0..FRAMEWORKS {
        let info = v1::FrameworkInfo { name: format!("bench-{at}"), ..Default::default() };
        let (framework, events) = Framework::over(connect(allocators).await?, info).await?;
        frameworks.spawn(place(framework, events, Arc::clone(&placed)));
    }
    sleep(WARM_UP).await;
    let (before, since) = (placed.load(Ordering::Relaxed), Instant::now());
    // They only end with a fault.
    if let Ok(Some(Ok(ended))) = timeout(counted, frameworks.join_next()).await {
        ended?;
    }
    let count = placed.load(Ordering::Relaxed) - before;
    Ok(count as f64 / since.elapsed().as_secs_f64())
}

async fn connect(allocators: &Allocators) -> Result<Channel, BenchError> {
    let channel = allocators.connect(|endpoint| endpoint.tcp_nodelay(true)).await;
    channel.map_err(|source| BenchError::Connect { address: allocators.to_string(), source })
}

/// Places one task after the other.
async fn place(
    mut framework: Framework,
    mut events: Streaming<v1::Event>,
    placed: Arc<AtomicU64>,
) -> Result<(), BenchError> {
    let size = Some(resources(1.0, 512.0));
    let wanted = |number: u64| {
        let name = format!("task-{number}");
        vec![v1::Wanted { name, resources: size.clone(), ..Default::default() }]
    };
    let mut number = 0;
    framework.want(wanted(number)).await?;
    loop {
        match next(&mut events, "an offer").await?.event {
            Some(Event::Offers(offers)) => {
                for offer in offers.offers {
                    let task = v1::TaskInfo {
                        task_id: format!("task-{number}"),
                        resources: size.clone(),
                        command: Some(v1::Command { shell: "true".into(), ..Default::default() }),
                        ..Default::default()
                    };
                    framework.accept(&offer.offer_id, vec![task]).await?;
                    placed.fetch_add(1, Ordering::Relaxed);
                    number += 1;
                    framework.want(wanted(number)).await?;
                }
            }
            Some(Event::Update(status)) => framework.acknowledge(&status).await?,
            _ => {}
        }
    }
}

/// Ends each task as soon as it is launched.
async fn obey(mut agent: Agent) {
    while let Ok(Ok(Some(order))) = timeout(LONG, agent.orders.message()).await {
        let Some(Order::Launch(launch)) = order.message else { continue };
        let status = Some(FromAgent::Status(finished(&launch, &agent.id)));
        for message in [stored(&launch), AgentMessage { message: status }] {
            if agent.to_allocator.send(message).await.is_err() {
                return;
            }
        }
    }
}
