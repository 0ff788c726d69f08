//! Time from an agent's status update to the offer that a framework receives, with a real allocator
//! and real sockets on loopback. The registry is in a temporary directory.
//!
//! The allocator has separate threads; agents and frameworks share one thread. Every agent sends
//! a report once a second, as a real one does.

use crate::{
    cluster::SLOTS,
    error::BenchError,
    latency::{Latencies, Latency},
    runtime::start,
    wire::{Agent, Framework, LONG, resources},
};
use headroom_allocator_service::config::Config;
use headroom_proto::v1::{
    self, AgentMessage, agent_message::Message as FromAgent, allocator_message::Message as Order,
    event::Event,
};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant},
};
use tokio::{
    runtime,
    sync::mpsc,
    time::{interval, timeout},
};

/// Numbers of agents and of frameworks. All frameworks want resources of one task's size.
pub const SHAPES: [(usize, usize); 2] = [(1, 1), (100, 10)];
const SAMPLES: usize = 5_000;
const WARM_UP: usize = 500;
pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(1);
/// With more agents than this, each reports less often, because all run on the machine that is measured.
const OFTEN: usize = 1_000;
const CPUS: f64 = 1.0;
const MEMORY_MIB: f64 = 512.0;
const ACK: [u8; 16] = [7; 16];

/// The result of one size.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Number of agents, each with its own stream.
    pub agents: usize,
    /// Number of frameworks, each with its own stream.
    pub frameworks: usize,
    /// Time from sending the status on the agent's stream until the offer arrives on the
    /// framework's.
    #[serde(flatten)]
    pub latency: Latency,
}

/// Times all sizes.
///
/// # Errors
/// The allocator did not start or sent no offer.
pub fn measure(quick: bool) -> Result<Vec<Measured>, BenchError> {
    let samples = if quick { SAMPLES / 10 } else { SAMPLES };
    SHAPES.into_iter().map(|(agents, frameworks)| one(agents, frameworks, samples)).collect()
}

fn one(agents: usize, frameworks: usize, samples: usize) -> Result<Measured, BenchError> {
    let state = tempfile::tempdir().map_err(BenchError::io("cannot make", std::env::temp_dir()))?;
    let server = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    let clients = start(runtime::Builder::new_current_thread().enable_all())?;
    let running = server.block_on(headroom_allocator::start(&configured(state.path())?))?;
    let address = format!("http://{}", running.address);
    let measured = clients.block_on(async {
        let mut bench = LoopbackCluster::connect(&address, agents, frameworks, SLOTS).await?;
        let mut latencies = Latencies::default();
        bench.time(samples, &mut latencies).await?;
        Ok::<_, BenchError>(latencies.summary())
    });
    // The clients' streams must end first, so that the allocator can shut down in order.
    drop(clients);
    server.block_on(running.stop())?;
    Ok(Measured { agents, frameworks, latency: measured? })
}

pub(crate) fn configured(state_dir: &Path) -> Result<Config, BenchError> {
    Ok(Config {
        listen: "127.0.0.1:0".parse().map_err(|_| BenchError::Core("no address".into()))?,
        state_dir: state_dir.to_owned(),
        ..Config::default()
    })
}

/// A message from any stream, offers with the time of their arrival.
enum Received {
    Offer(Instant, usize, Box<v1::Offer>),
    Launch(usize, Box<v1::Launch>),
    Other,
    Broke(BenchError),
}

struct Running {
    agent: usize,
    owner: usize,
    launch: Box<v1::Launch>,
}

/// A full cluster, and the streams of its agents and frameworks.
pub(crate) struct LoopbackCluster {
    agents: Vec<(mpsc::Sender<AgentMessage>, String)>,
    frameworks: Vec<Framework>,
    /// By framework: the name of the task for which it has requested resources.
    requested: Vec<String>,
    received: mpsc::Receiver<Received>,
    running: Vec<Running>,
    by_framework: BTreeMap<String, usize>,
    names: u64,
    random: u64,
}

impl LoopbackCluster {
    /// Connects all agents and frameworks, and fills the agents with tasks.
    pub(crate) async fn connect(
        address: &str,
        agents: usize,
        frameworks: usize,
        slots: u64,
    ) -> Result<Self, BenchError> {
        let (sender, received) = mpsc::channel(1 << 16);
        let mut bench = Self {
            agents: Vec::new(),
            frameworks: Vec::new(),
            requested: vec![String::new(); frameworks],
            received,
            running: Vec::new(),
            by_framework: BTreeMap::new(),
            names: 0,
            random: 0x9E37_79B9_7F4A_7C15,
        };
        for at in 0..frameworks {
            let info = v1::FrameworkInfo { name: format!("bench-{at}"), ..Default::default() };
            let (mut framework, events) = Framework::subscribe(address, info).await?;
            framework.want(Vec::new()).await?;
            bench.by_framework.insert(framework.id().to_owned(), at);
            bench.frameworks.push(framework);
            tokio::spawn(read_events(at, events, sender.clone()));
        }
        for at in 0..agents {
            let total = resources(CPUS * slots as f64, MEMORY_MIB * slots as f64);
            let hostname = format!("node-{at}");
            let hello = v1::Hello { hostname, total: Some(total), ..Default::default() };
            let Agent { to_allocator, orders, id } = Agent::connect(address, hello).await?;
            bench.agents.push((to_allocator.clone(), id));
            tokio::spawn(read_orders(at, orders, to_allocator.clone(), sender.clone()));
            tokio::spawn(report(to_allocator, false, REPORT_EVERY * agents.div_ceil(OFTEN) as u32));
        }
        bench.fill(slots).await?;
        Ok(bench)
    }

    /// Gives every framework an equal share of the tasks, and a request for one more.
    async fn fill(&mut self, slots: u64) -> Result<(), BenchError> {
        for _ in 0..self.agents.len() as u64 * slots {
            let owner = self.running.len() % self.frameworks.len();
            self.want(owner).await?;
            let (_, to, offer) = self.offer().await?;
            self.take(to, &offer).await?;
        }
        for owner in 0..self.frameworks.len() {
            self.want(owner).await?;
        }
        Ok(())
    }

    pub(crate) async fn time(
        &mut self,
        samples: usize,
        latencies: &mut Latencies,
    ) -> Result<(), BenchError> {
        let warm_up = WARM_UP.min(samples);
        for at in 0..warm_up + samples {
            let took = self.once().await?;
            if at >= warm_up {
                latencies.record(took);
            }
        }
        Ok(())
    }

    /// Ends a task. The framework that is offered its resources launches a task there and requests
    /// resources for the next.
    async fn once(&mut self) -> Result<Duration, BenchError> {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let at = (self.random % self.running.len() as u64) as usize;
        let task = self.running.swap_remove(at);
        let (to_allocator, agent_id) = &self.agents[task.agent];
        let status = finished(&task.launch, agent_id);
        let message = AgentMessage { message: Some(FromAgent::Status(status)) };
        let sent = Instant::now();
        to_allocator
            .send(message)
            .await
            .map_err(|_| BenchError::Waited("a status to be sent".into()))?;
        let (received, to, offer) = self.offer().await?;
        self.take(to, &offer).await?;
        self.want(to).await?;
        self.frameworks[task.owner].acknowledge(&update_of(&task.launch)).await?;
        Ok(received - sent)
    }

    async fn want(&mut self, owner: usize) -> Result<(), BenchError> {
        self.names += 1;
        let name = format!("task-{}", self.names);
        self.requested[owner].clone_from(&name);
        let resources = Some(resources(CPUS, MEMORY_MIB));
        let requested = v1::Wanted { name, resources, ..Default::default() };
        self.frameworks[owner].want(vec![requested]).await
    }

    async fn take(&mut self, to: usize, offer: &v1::Offer) -> Result<(), BenchError> {
        let task = v1::TaskInfo {
            task_id: self.requested[to].clone(),
            resources: Some(resources(CPUS, MEMORY_MIB)),
            command: Some(v1::Command { shell: "true".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        self.frameworks[to].accept(&offer.offer_id, vec![task]).await?;
        loop {
            if let Received::Launch(agent, launch) = self.next("a launch").await? {
                let owner = self.by_framework.get(&launch.framework_id).copied().unwrap_or(to);
                self.running.push(Running { agent, owner, launch });
                return Ok(());
            }
        }
    }

    async fn offer(&mut self) -> Result<(Instant, usize, v1::Offer), BenchError> {
        loop {
            if let Received::Offer(when, to, offer) = self.next("an offer").await? {
                return Ok((when, to, *offer));
            }
        }
    }

    async fn next(&mut self, what: &str) -> Result<Received, BenchError> {
        match timeout(LONG, self.received.recv()).await {
            Ok(Some(Received::Broke(error))) => Err(error),
            Ok(Some(received)) => Ok(received),
            Ok(None) | Err(_) => Err(BenchError::Waited(what.to_owned())),
        }
    }
}

/// An agent's answer to a launch order; the allocator then answers the framework.
pub(crate) fn stored(launch: &v1::Launch) -> AgentMessage {
    let handles = vec![launch.handle];
    AgentMessage { message: Some(FromAgent::LaunchesStored(v1::LaunchesStored { handles })) }
}

pub(crate) fn finished(launch: &v1::Launch, agent_id: &str) -> v1::StatusUpdate {
    let status = v1::TaskStatus {
        agent_id: agent_id.to_owned(),
        state: v1::TaskState::Finished.into(),
        exit_code: Some(0),
        timestamp_ms: 1,
        ..update_of(launch)
    };
    let framework_id = launch.framework_id.clone();
    v1::StatusUpdate {
        handle: launch.handle,
        framework_id,
        status: Some(status),
        ..Default::default()
    }
}

fn update_of(launch: &v1::Launch) -> v1::TaskStatus {
    let task_id = launch.task_info().map(|task| task.task_id).unwrap_or_default();
    v1::TaskStatus { task_id, uuid: ACK.to_vec(), ..Default::default() }
}

async fn read_events(
    at: usize,
    mut events: tonic::Streaming<v1::Event>,
    sender: mpsc::Sender<Received>,
) {
    loop {
        let event = match events.message().await {
            Ok(Some(event)) => event.event,
            Ok(None) => return,
            Err(status) => {
                let _ = sender.send(Received::Broke(BenchError::call("events")(status))).await;
                return;
            }
        };
        let received = Instant::now();
        let received = match event {
            Some(Event::Offers(mut offers)) if offers.offers.len() == 1 => {
                Received::Offer(received, at, Box::new(offers.offers.remove(0)))
            }
            Some(Event::Error(error)) => Received::Broke(BenchError::Core(error.message)),
            _ => Received::Other,
        };
        if sender.send(received).await.is_err() {
            return;
        }
    }
}

async fn read_orders(
    at: usize,
    mut orders: tonic::Streaming<v1::AllocatorMessage>,
    to_allocator: mpsc::Sender<AgentMessage>,
    sender: mpsc::Sender<Received>,
) {
    while let Ok(Some(order)) = orders.message().await {
        let received = match order.message {
            Some(Order::Launch(launch)) => {
                if to_allocator.send(stored(&launch)).await.is_err() {
                    return;
                }
                Received::Launch(at, Box::new(launch))
            }
            _ => Received::Other,
        };
        if sender.send(received).await.is_err() {
            return;
        }
    }
}

/// Sends the reports of an idle node, as often as a real agent does.
pub(crate) async fn report(
    to_allocator: mpsc::Sender<AgentMessage>,
    lending: bool,
    every: Duration,
) {
    let mut steps = interval(every);
    let usage = Some(v1::Usage { cpus: Some(0.5), memory_mib: Some(1_000.0) });
    for sequence in 1.. {
        steps.tick().await;
        let node = v1::NodeReport { usage, system_forecast: usage, lending, ..Default::default() };
        let report = v1::Report { sequence, tasks: Vec::new(), node: Some(node) };
        if to_allocator
            .send(AgentMessage { message: Some(FromAgent::Report(report)) })
            .await
            .is_err()
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_come_over_real_sockets() {
        let measured = one(2, 2, 20).unwrap();
        assert_eq!(measured.latency.count, 20);
        assert!(measured.latency.p50_us > 1.0, "{measured:?}");
    }
}
