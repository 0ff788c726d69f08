//! The task manager: carries out the actions that [`Tasks`] decides on, and reports their results to it.
//!
//! One thread owns all tasks. It starts processes and writes to disk, away from measuring and from the link.

mod actions;
mod batch;
mod disk_space;
pub mod environment;
mod executor_calls;
pub mod executors;
mod gpu_usage;
pub mod gpus;
mod inventory;
mod job_environment;
mod launch;
mod lent_work;
mod local_lending;
pub(crate) mod message;
mod node_environment;
pub mod order;
pub mod order_journal;
mod preemption;
mod recovery;
mod reports;
mod shared_times;
mod start_log;
mod state_files;
mod view;
mod warning;
mod watch;
mod weight;

pub use local_lending::owners_kill;
pub use message::Message;
pub use view::{MAX_ENDED, TaskView, View};

use crate::{
    config::{Config, NodeAccess},
    meter, node,
    tasks::{
        environment::Place,
        executors::{ExecutorSession, Node},
        gpus::GpuTable,
        order_journal::OrderJournal,
    },
};
use headroom_agent_core::{
    local_lending::LocalLending,
    status_update::Kill,
    tasks::{Input, Now, Tasks},
};
use headroom_agent_runtime::{
    containerizer::{Container, Containerizer},
    containers::{ContainerError, Floors, IsolationPolicy, Remover},
};
use headroom_linux::clock::now;
use headroom_proto::v1 as wire;
use headroom_server::{clock::unix_ms, lending_report::counter::Reading};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};
use tokio::{
    sync::mpsc,
    task::yield_now,
    time::{MissedTickBehavior, interval},
};
use uuid::Uuid;
use weight::Weight;

/// Maximum number of waiting orders. Above that, the link disconnects, and the allocator repeats them.
pub const MAX_ORDERS: usize = 8_192;
/// Maximum number of executors' messages that wait for the link. The endpoint refuses more.
pub const MAX_MESSAGES: usize = 1_024;
/// How often the manager repeats failed and unanswered actions.
const TICK: Duration = Duration::from_secs(2);

/// The task manager's channels.
#[derive(Debug)]
pub struct Outputs {
    /// To the meter.
    pub meter: mpsc::Sender<meter::Message>,
    /// Status updates, to the allocator.
    pub statuses: mpsc::Sender<wire::StatusUpdate>,
    /// Messages of executors and answers to orders, to the allocator.
    pub messages: mpsc::Sender<wire::agent_message::Message>,
    /// From the meter.
    pub timelines: tokio::sync::watch::Receiver<meter::Timelines>,
    /// To itself.
    pub inbox: mpsc::WeakSender<Message>,
}

/// The agent, as executors know it.
#[derive(Clone, Debug, Default)]
pub struct AgentIdentity {
    /// Empty before the first welcome.
    pub agent_id: String,
    /// The address of its HTTP server, if it has one.
    pub address: Option<SocketAddr>,
}

/// Owns the node's tasks.
pub struct TaskManager {
    tasks: Tasks,
    /// Containers by task. A task in a framework's executor has none.
    containers: BTreeMap<u64, Container>,
    /// Launch orders of tasks that have not started.
    ordered: BTreeMap<u64, order::DecodedOrder>,
    sessions: BTreeMap<u64, ExecutorSession>,
    node: Node,
    pids_limit: u32,
    results_kept_s: u64,
    allocators: headroom_client::Allocators,
    access: NodeAccess,
    access_of_running: NodeAccess,
    isolation: IsolationPolicy,
    image_refusal: Option<&'static str>,
    has_package_cache: bool,
    node_environment: node_environment::NodeEnvironment,
    /// Why the node cannot run Docker containers now.
    docker_absence: Option<tokio::sync::watch::Receiver<Option<String>>>,
    disk_space: disk_space::DiskSpace,
    floors: Floors,
    local_lending: LocalLending,
    /// Takes the last reading of each lent task.
    lending_report: Option<mpsc::Sender<Reading>>,
    /// Batches whose tasks the log does not name yet.
    unlogged: BTreeSet<u64>,
    place: Place,
    containerizer: Containerizer,
    docker_leftovers: headroom_agent_docker::Sweeper,
    remover: Remover,
    /// A container was forgotten since the last tick.
    has_forgotten: bool,
    /// Ticks for which documents of forgotten containers have waited.
    removal_waits: u32,
    journal: OrderJournal,
    gpus: GpuTable,
    ended: view::Ended,
    weight: Weight,
    outputs: Outputs,
    /// Events of containers are handled before orders, because an end frees resources.
    events: mpsc::Sender<Message>,
    event_queue: mpsc::Receiver<Message>,
}

impl TaskManager {
    /// Takes over the tasks that an earlier agent left in the state directory.
    ///
    /// # Errors
    /// The state directory can't be read, or the system refuses a thread.
    pub fn recover(
        config: &Config,
        containerizer: Containerizer,
        identity: &AgentIdentity,
        outputs: Outputs,
    ) -> Result<Self, ContainerError> {
        let (events, event_queue) = mpsc::channel(MAX_ORDERS);
        let AgentIdentity { agent_id, address } = identity.clone();
        let endpoint = address.map(|address| address.to_string()).unwrap_or_default();
        let port = address.map_or(0, |address| address.port());
        let timeout = Duration::from_secs(config.executor_registration_timeout_s);
        let (containers, ordered, sessions, gpus, ended, weight) = Default::default();
        let mut manager = Self {
            tasks: Tasks::new(timeout),
            containers,
            ordered,
            sessions,
            node: Node { agent_id: agent_id.clone(), hostname: node::hostname(config), port },
            pids_limit: config.pids_limit,
            results_kept_s: config
                .gc_delay_s
                .max(headroom_agent_core::retention::UNSENT_RESULTS.as_secs()),
            allocators: Default::default(),
            access: config.access(),
            access_of_running: config.access_by_settings(),
            isolation: IsolationPolicy::new(&config.isolation_settings()),
            image_refusal: config.image_refusal(),
            node_environment: node_environment::NodeEnvironment::new(config),
            has_package_cache: config.package_cache_mib > 0,
            docker_absence: None,
            disk_space: disk_space::DiskSpace::start(config, outputs.inbox.clone())?,
            floors: config.floors(),
            local_lending: LocalLending::default(),
            lending_report: None,
            unlogged: BTreeSet::new(),
            place: Place { endpoint, agent_id, ip: address.map(|address| address.ip()) },
            docker_leftovers: headroom_agent_docker::Sweeper::new(
                &config.docker_socket,
                containerizer.layout(),
            ),
            remover: containerizer.remover()?,
            has_forgotten: false,
            removal_waits: 0,
            journal: OrderJournal::open(containerizer.layout()),
            containerizer,
            gpus,
            ended,
            weight,
            outputs,
            events,
            event_queue,
        };
        manager.prepare_shared_times();
        manager.limit_lent_pids(config.lent_pids_limit);
        manager.take_over(config.recover)?;
        Ok(manager)
    }

    /// The orders that it has not carried out.
    #[must_use]
    pub const fn journal(&self) -> &OrderJournal {
        &self.journal
    }

    /// Gives tasks these GPUs.
    #[must_use]
    pub fn with_gpus(self, gpus: GpuTable) -> Self {
        Self { gpus, ..self }
    }

    /// Serves until all senders of the inbox are gone.
    pub async fn run(mut self, mut inbox: mpsc::Receiver<Message>) {
        self.docker_leftovers.start();
        self.go_on();
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut events, mut orders) = (Vec::new(), Vec::new());
        loop {
            // So that a stream of orders never delays the watch of containers.
            yield_now().await;
            tokio::select! {
                biased;
                _ = self.event_queue.recv_many(&mut events, batch::MAX_BATCH) => {
                    self.handle_all(&mut events);
                }
                _ = tick.tick() => {
                    self.apply(Input::Tick);
                    self.weigh();
                    self.note_full_disk();
                    self.log_running_batches();
                    self.remove_forgotten();
                    // After a slow one, the orders come first.
                    tick.reset();
                }
                count = inbox.recv_many(&mut orders, batch::MAX_BATCH) => match count {
                    0 => return,
                    _ => self.handle_all(&mut orders),
                },
            }
        }
    }

    fn handle(&mut self, message: Message) {
        match message {
            Message::DestroyVolume(order) => self.destroy_volume(order),
            Message::Peers(told) => self.tell_peers(&told),
            Message::ToExecutor(said) => {
                if let Some(session) = self.sessions.get_mut(&said.handle) {
                    session.message(said.data);
                }
            }
            Message::Credentials { framework, executor, answer } => {
                let _ = answer.send(self.credentials(&framework, &executor));
            }
            Message::Executor(call) => self.executor_calls(*call),
            Message::Warn(handle) => self.warn(handle),
            Message::Lease(expiry) => self.renew_lease(expiry),
            Message::Lending(lending) => self.obey_owner(lending),
            Message::Checkpointed { framework, task } => {
                let saved = self
                    .tasks
                    .iter()
                    .find(|it| it.framework == framework && it.name == task && !it.has_ended());
                saved.inspect(|it| {
                    _ = self.outputs.meter.try_send(meter::Message::Checkpointed(it.handle()))
                });
            }
            Message::GpuUsage(used) => self.observe_gpus(&used),
            Message::Allocators(allocators) => self.allocators = *allocators,
            Message::NodeIp(ip) => self.place.ip = Some(ip),
            Message::Inventory(answer) => {
                self.apply(Input::Unlinked);
                let _ = answer.send(self.inventory());
            }
            Message::Snapshot(answer) => {
                let _ = answer.send(self.view());
            }
            Message::Linked(agent_id) => {
                self.place.agent_id.clone_from(&agent_id);
                self.node.agent_id = agent_id;
                self.apply(Input::Linked);
            }
            message => {
                let input = self.input(message);
                input.into_iter().for_each(|input| self.apply(input));
            }
        }
    }

    /// Converts a message to inputs for the tasks.
    fn input(&mut self, message: Message) -> Option<Input> {
        Some(match message {
            Message::Launch(launch) => {
                let launch = order::DecodedOrder::from(*launch);
                let task = order::task(&launch);
                self.ordered.insert(launch.order.handle, launch);
                Input::Launch(Box::new(task))
            }
            Message::LaunchGroup(group) => {
                let launches: Vec<_> =
                    group.launches.into_iter().map(order::DecodedOrder::from).collect();
                let tasks = launches.iter().map(order::task).collect();
                self.ordered
                    .extend(launches.into_iter().map(|launch| (launch.order.handle, launch)));
                Input::LaunchGroup(tasks)
            }
            Message::Kill(kill) => Input::Kill(kill.handle, self.kill(&kill)),
            Message::KillIfLent(handle, kill) if self.tasks.get(handle)?.revocable => {
                Input::Kill(handle, kill)
            }
            Message::Acknowledge(wire::AcknowledgeStatus { handle, uuid }) => {
                Input::Acknowledged(handle, Uuid::from_slice(&uuid).ok()?)
            }
            Message::Promote(ordered) => Input::Promote(Box::new(order::promotion(ordered)?)),
            Message::Input(Input::Started(handle)) => {
                let _ = self.outputs.meter.try_send(meter::Message::Started(handle));
                Input::Started(handle)
            }
            Message::Input(input) => input,
            Message::Checked(handle) => {
                Input::Checked(handle, self.containers.get(&handle)?.checked()?)
            }
            Message::Ended(handle) => self.read_ends(&[handle]).pop()?,
            _ => return None,
        })
    }

    /// The order to end a task. The allocator can bound the task's own grace period.
    fn kill(&self, kill: &wire::KillTask) -> Kill {
        let task = self.tasks.get(kill.handle);
        let own_ms = task.and_then(|task| task.grace_ms);
        let most_ms = kill.max_grace_ms.filter(|most| own_ms.is_none_or(|own| own > *most));
        let plain =
            Kill { grace_ms: kill.grace_ms.or(most_ms), ..Kill::new(kill.reason.into(), "") };
        let spec = self.containers.get(&kill.handle).map(|it| it.spec());
        let warning = spec.and_then(|spec| spec.monitoring.warning);
        let has_checkpoint = spec.is_some_and(|spec| spec.checkpoint_directory().is_some());
        let kill = warning::added(plain, kill, warning, own_ms, has_checkpoint);
        task.iter().fold(kill, |kill, task| task.with_notice(kill))
    }

    fn apply(&mut self, input: Input) {
        self.apply_all(vec![input]);
    }

    /// Applies inputs that do not depend on each other, and carries out all that follows.
    fn apply_all(&mut self, mut inputs: Vec<Input>) {
        while !inputs.is_empty() {
            let (now, mut actions) = (Now { time: now(), unix_ms: unix_ms() }, Vec::new());
            for input in inputs {
                self.tasks.apply(now, input, &mut actions);
            }
            inputs = self.carry_out(actions);
        }
        // Those that are left were for tasks that the agent has already.
        self.ordered.clear();
    }
}
