//! Simulated agents: their decisions about the link are the real ones, and their tasks are numbers.

use crate::{
    error::BenchError,
    loopback::stored,
    wire::{LONG, resources},
};
use headroom_agent::link::connection::keep_alive;
use headroom_agent_core::link::{Identity, LinkSession};
use headroom_client::Allocators;
use headroom_proto::v1::{
    self, AgentMessage, TaskState, agent_link_client::AgentLinkClient,
    agent_message::Message as FromAgent, allocator_message::Message as Order,
};
use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::{interval, sleep},
};
use tokio_stream::wrappers::ReceiverStream;

/// As real agents do.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Agents that ask the ensemble through one session. Real ones have a session each.
const AGENTS_A_SESSION: usize = 20;
/// Agents that start at once. A cluster does not come up within a second.
const STARTING: usize = 200;
const OUTGOING: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The tasks use half of their CPUs, so that the allocator has something to lend.
const USAGE: v1::Usage = v1::Usage { cpus: Some(0.5), memory_mib: Some(100.0) };

/// The agents of one cluster. They end with their runtime.
pub(super) struct SimulatedAgents {
    /// Of each agent, the epoch of the allocator that it is linked to; 0: of none.
    epochs: Arc<[AtomicU64]>,
}

impl SimulatedAgents {
    /// Starts the agents. Each already has this many tasks of the framework.
    pub(super) fn start(
        runtime: &Handle,
        url: &str,
        framework_id: &str,
        count: usize,
        tasks: usize,
    ) -> Result<Self, BenchError> {
        let epochs: Arc<[AtomicU64]> = (0..count).map(|_| AtomicU64::new(0)).collect();
        let starting = Arc::new(Semaphore::new(STARTING));
        let mut allocators: Allocators = url.parse().map_err(BenchError::Core)?;
        for number in 0..count {
            if number % AGENTS_A_SESSION == 0 {
                allocators = url.parse().map_err(BenchError::Core)?;
            }
            let instance = format!("agent-{number}");
            let agent = SimulatedAgent {
                number,
                allocators: allocators.clone().for_agent(),
                starting: Some(Arc::clone(&starting)),
                session: LinkSession::new(Identity { instance, ..Identity::default() }),
                tasks: (0..tasks).map(|at| task(number * tasks + at + 1, framework_id)).collect(),
                epochs: Arc::clone(&epochs),
            };
            runtime.spawn(agent.run());
        }
        Ok(Self { epochs })
    }

    /// The newest epoch that an agent obeys.
    pub(super) fn epoch(&self) -> u64 {
        self.epochs.iter().map(|epoch| epoch.load(Ordering::Relaxed)).max().unwrap_or(0)
    }

    /// Waits until all agents are linked to an allocator of a later epoch.
    pub(super) async fn all_linked_after(&self, epoch: u64) -> Result<(), BenchError> {
        let deadline = Instant::now() + LONG * 6;
        loop {
            let linked = self.epochs.iter().filter(|of| of.load(Ordering::Relaxed) > epoch);
            let linked = linked.count();
            if linked == self.epochs.len() {
                return Ok(());
            }
            if Instant::now() > deadline {
                let all = self.epochs.len();
                return Err(BenchError::Waited(format!(
                    "all agents: {linked} of {all} are linked"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

struct SimulatedAgent {
    number: usize,
    allocators: Allocators,
    /// None: it was linked before.
    starting: Option<Arc<Semaphore>>,
    session: LinkSession,
    tasks: Vec<v1::HeldTask>,
    epochs: Arc<[AtomicU64]>,
}

impl SimulatedAgent {
    async fn run(mut self) {
        let random = RandomState::new();
        for attempt in 0_u64.. {
            // As for a real agent, the reason changes nothing.
            let _ = self.link().await;
            self.epochs[self.number].store(0, Ordering::Relaxed);
            let [random, ..] = random.hash_one(attempt).to_le_bytes();
            sleep(self.session.disconnect(random)).await;
        }
    }

    /// Returns when the link has ended.
    async fn link(&mut self) -> Option<()> {
        // Never closed.
        let mut start = match self.starting.take() {
            Some(starting) => starting.acquire_owned().await.ok(),
            None => None,
        };
        let channel = self.allocators.connect(keep_alive).await.ok()?;
        let (up, outgoing) = mpsc::channel(OUTGOING);
        send(&up, FromAgent::Hello(self.hello()))?;
        let stream = AgentLinkClient::new(channel).connect(ReceiverStream::new(outgoing)).await;
        let mut orders = stream.ok()?.into_inner();
        let mut steps = interval(REPORT_EVERY);
        for sequence in 1.. {
            tokio::select! {
                order = orders.message() => match order.ok()??.message? {
                    Order::Welcome(welcome) => {
                        self.session.welcome(&welcome.agent_id, welcome.epoch).ok()?;
                        self.epochs[self.number].store(welcome.epoch, Ordering::Relaxed);
                        drop(start.take());
                    }
                    Order::Launch(launch) => {
                        up.try_send(stored(&launch)).ok()?;
                        let name = launch.task_info().map(|task| task.task_id).unwrap_or_default();
                        self.tasks.push(held(launch.handle, name, &launch.framework_id));
                    }
                    _ => {}
                },
                _ = steps.tick(), if self.session.is_welcome() => {
                    send(&up, FromAgent::Report(self.report(sequence)))?;
                }
            }
        }
        None
    }

    fn hello(&self) -> v1::Hello {
        let identity = self.session.identity();
        let cpus = self.tasks.len() as f64 + 4.0;
        v1::Hello {
            agent_id: identity.agent_id.clone(),
            epoch: identity.epoch,
            instance: identity.instance.clone(),
            hostname: format!("node-{}", self.number),
            total: Some(resources(cpus, cpus * 1_024.0)),
            tasks: self.tasks.clone(),
            ..v1::Hello::default()
        }
    }

    fn report(&self, sequence: u64) -> v1::Report {
        let usage = Some(USAGE);
        let task = |task: &v1::HeldTask| v1::TaskReport {
            handle: task.handle,
            usage,
            forecast: usage,
            ..v1::TaskReport::default()
        };
        let tasks = self.tasks.iter().map(task).collect();
        let node = v1::NodeReport { usage, system_forecast: usage, ..v1::NodeReport::default() };
        v1::Report { sequence, tasks, node: Some(node) }
    }
}

fn send(up: &mpsc::Sender<AgentMessage>, message: FromAgent) -> Option<()> {
    up.try_send(AgentMessage { message: Some(message) }).ok()
}

fn task(number: usize, framework_id: &str) -> v1::HeldTask {
    held(number as u64, format!("task-{number}"), framework_id)
}

fn held(handle: u64, task_id: String, framework_id: &str) -> v1::HeldTask {
    v1::HeldTask {
        handle,
        framework_id: framework_id.to_owned(),
        task_id,
        resources: Some(resources(1.0, 256.0)),
        state: TaskState::Running.into(),
        role: "*".to_owned(),
        ..v1::HeldTask::default()
    }
}
