//! Runs the core's state machine in its own thread.
//!
//! That thread owns the [`Machine`]. All others send commands and queries through a [`Driver`], and
//! wait while its queue is full. The thread decides on commands in batches, and passes the effects to
//! the streams of agents and frameworks. A stream whose reader is too slow is ended, so that it does
//! not delay the others. A second thread commits records to the registry. Meanwhile, effects and
//! answers that depend on these records wait in the [gate](headroom_allocator_core::gate).

mod cluster_size;
mod event_bus;
mod event_loop;
mod feed;
mod full_disk;
mod initial_config;
mod jobs;
pub mod metrics;
mod replies;
pub mod status;
mod streams;
mod term;
mod writer;

pub use cluster_size::on_large_cluster;
pub use event_bus::ClusterEvent;
pub use event_bus::MAX_QUEUED_CLUSTER_EVENTS;
pub use feed::{Ended, Feed};
pub use initial_config::{InitialConfig, InitialValue};

use crate::{
    convert::agent::ReturnedTasks,
    driver::metrics::DriverMetrics,
    jobs::{Core, Jobs, Request},
    state::{history::History, registry::Store, spare_space::SpareSpace, view::View},
};
use feed::Outlet;
use headroom_allocator_core::{
    access::Access,
    command::{AgentHello, Command, FrameworkInfo},
    effect::{AgentOrder, FrameworkEvent},
    frameworks::{MAX_FRAMEWORKS, MAX_TASKS},
    gate::Gate,
    machine::{Machine, Refusal, Reply},
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    time::Time,
};
use replies::{CallSender, Delivery, LinkSender};
use std::{collections::BTreeSet, io, sync::Arc, thread, time::Instant};
use thiserror::Error;
use tokio::sync::{broadcast, mpsc, oneshot, watch};

/// Maximum number of queued inputs. Senders wait while the queue is full.
pub const INPUT_QUEUE: usize = 8_192;
/// Maximum number of inputs in one batch.
pub const BATCH: usize = 1_024;
/// Maximum number of orders that wait for one agent's stream. One more ends the stream.
pub const AGENT_QUEUE: usize = 16_384;
/// Maximum number of events that wait for one framework's stream. One more ends the stream. The
/// updates for a reconciliation of all its tasks always fit.
pub const FRAMEWORK_QUEUE: usize = MAX_TASKS + 65_536;

/// The reason why a call to the driver failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CallError {
    /// The core refused the command.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The result depends on records that could not be committed.
    #[error("not durable: {0}")]
    NotDurable(String),
    /// The registry can't be read.
    #[error("the registry cannot be read: {0}")]
    Unreadable(String),
    /// The allocator is shutting down.
    #[error("the allocator is shutting down; try again in a few seconds")]
    Stopped,
}

/// Maximum number of changes of jobs that wait for one watcher. After more, it reads its job again.
const JOB_CHANGES: usize = 4_096;
/// Maximum number of the engine's requests that wait: one of each kind for each job.
const JOB_REQUESTS: usize = 2 * MAX_FRAMEWORKS;

type Tables<'a> = (&'a Machine, &'a History, &'a Jobs);
type Query = Box<dyn FnOnce(Tables<'_>, Time) -> Delivery + Send>;
type JobChange = Box<dyn FnOnce(&mut Jobs, &mut Core<'_>) -> Result<(), Refusal> + Send>;
/// A message to the core's thread.
enum Input {
    Command(Command, Option<CallSender>),
    Hello(Box<Hello>),
    Subscribe(Box<Subscribing>),
    FromAgent(AgentId, u64, Command),
    /// Reads the state. The answer waits until all records that the state rests on are durable.
    Read(Query),
    /// Reads the state. The answer does not wait for records.
    Peek(Query),
    ChangeJobs(JobChange, CallSender),
    View(ViewRequest),
    Copy(writer::CopySender),
    Stop,
}

/// Somebody who reads the whole state.
struct ViewRequest {
    answer: oneshot::Sender<Result<Arc<View>, CallError>>,
    /// Whether the answer waits until all records that the state rests on are durable.
    durable: bool,
}

struct Hello {
    hello: AgentHello,
    returned: ReturnedTasks,
    outlet: Outlet<AgentOrder>,
    answer: LinkSender,
}

struct Subscribing {
    framework: Option<FrameworkId>,
    info: FrameworkInfo,
    suppressed: Vec<String>,
    session: u64,
    outlet: Outlet<FrameworkEvent>,
    answer: CallSender,
}

/// The current epoch, and the state of the registry.
#[derive(Clone, Debug)]
struct Status {
    epoch: u32,
    /// The reason why records cannot be committed now. None if they can.
    trouble: Option<String>,
    /// Whether the last commit has failed. A slow one is trouble too.
    is_read_only: bool,
}

/// Identifies one stream of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgentLink {
    /// The agent's id.
    pub agent: AgentId,
    /// The number of the stream, which distinguishes it from older streams of the agent.
    pub number: u64,
    /// The epoch that all orders on this stream carry.
    pub epoch: u32,
}

/// A handle for commands to the core's thread and for queries. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Driver {
    inputs: mpsc::Sender<Input>,
    status: watch::Receiver<Status>,
    event_bus: event_bus::EventBus,
    access: watch::Receiver<Arc<Access>>,
    job_changes: broadcast::Sender<u64>,
    next_upload: watch::Receiver<Option<Instant>>,
    /// `None`: it has no state directory.
    spare_space: Option<SpareSpace>,
}

/// A handle that tells when the core's thread has ended.
#[derive(Debug)]
pub struct CoreThread {
    ended: oneshot::Receiver<()>,
}

impl CoreThread {
    fn spawn(run: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let (ender, ended) = oneshot::channel();
        thread::Builder::new().name("headroom-core".to_owned()).spawn(move || {
            runtime.block_on(run);
            drop(ender);
        })?;
        Ok(Self { ended })
    }

    /// Returns when the thread has ended and the registry is closed.
    pub async fn ended(&mut self) {
        // The sender is only ever dropped, so the result is always an error.
        let _ = (&mut self.ended).await;
    }
}

impl Driver {
    /// Starts the threads of `machine` and of the registry.
    ///
    /// # Errors
    /// The system cannot start another thread.
    pub fn start(
        machine: Machine,
        seeds: InitialConfig,
        (history, jobs): (History, Jobs),
        store: Box<dyn Store>,
        metrics: Arc<DriverMetrics>,
    ) -> io::Result<(Self, CoreThread, mpsc::Receiver<Request>)> {
        let (inputs, queue) = mpsc::channel(INPUT_QUEUE);
        let (told, status) =
            watch::channel(Status { epoch: machine.epoch(), trouble: None, is_read_only: false });
        let event_bus = event_bus::EventBus::new();
        let (writer, outcomes) = writer::Writer::start(store, Arc::clone(&metrics))?;
        let (shown, access) = watch::channel(Arc::clone(&machine.state().access));
        let job_changes = broadcast::Sender::new(JOB_CHANGES);
        let (upload_sender, next_upload) = watch::channel(None);
        let (job_requests, requested) = mpsc::channel(JOB_REQUESTS);
        let owner = event_loop::Loop {
            start: Instant::now(),
            machine,
            seeds,
            history,
            jobs,
            job_changes: job_changes.clone(),
            next_upload: upload_sender,
            job_requests,
            streams: streams::Streams::new(Arc::clone(&metrics), event_bus.clone()),
            gate: Gate::default(),
            writer,
            readers: Vec::new(),
            status: told,
            access: shown,
            metrics,
            heard: None,
            heard_from: BTreeSet::new(),
            copying: None,
            is_read_only: false,
            stopping: false,
            effects: Vec::new(),
            leaving: Vec::new(),
        };
        let core_thread = CoreThread::spawn(owner.run(queue, outcomes))?;
        Ok((
            Self { inputs, status, event_bus, access, job_changes, next_upload, spare_space: None },
            core_thread,
            requested,
        ))
    }

    /// Sends a command and waits for its result.
    ///
    /// # Errors
    /// The command was refused, its records could not be committed, or the allocator is stopping.
    pub async fn call(&self, command: Command) -> Result<Reply, CallError> {
        let (answer, answered) = oneshot::channel();
        self.send(Input::Command(command, Some(answer))).await?;
        answered.await.map_err(|_| CallError::Stopped)?
    }

    /// Sends a command without waiting for its result.
    pub async fn tell(&self, command: Command) {
        // After the core's thread has ended, the command has no meaning.
        let _ = self.send(Input::Command(command, None)).await;
    }

    /// The cluster as it is when the next batch has been decided. Returns when the records of all
    /// decisions up to then are durable.
    ///
    /// # Errors
    /// The allocator is stopping, or the commit of one of these records has failed.
    pub async fn view(&self) -> Result<Arc<View>, CallError> {
        self.ask_for_view(true).await
    }

    /// Like [`Driver::view`], without waiting for pending records. The view may include decisions
    /// that are lost in a crash.
    ///
    /// # Errors
    /// The allocator is stopping.
    pub async fn undurable_view(&self) -> Result<Arc<View>, CallError> {
        self.ask_for_view(false).await
    }

    async fn ask_for_view(&self, durable: bool) -> Result<Arc<View>, CallError> {
        let (answer, answered) = oneshot::channel();
        self.send(Input::View(ViewRequest { answer, durable })).await?;
        answered.await.map_err(|_| CallError::Stopped)?
    }

    /// Reads a few entries of the machine between two batches, without waiting for pending records.
    /// The result may include decisions that are lost in a crash, so it must not be passed to clients.
    ///
    /// # Errors
    /// The allocator is stopping.
    pub async fn peek<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Machine, Time) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Peek, move |(machine, ..), now| read(machine, now)).await
    }

    /// Reads a few entries of the machine between two batches. Who needs many takes a
    /// [view](Self::view). Returns when the records of all decisions up to then are durable.
    ///
    /// # Errors
    /// The allocator is stopping, or the commit of one of these records has failed.
    pub async fn query<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Machine, Time) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.query_with_history(move |machine, _, now| read(machine, now)).await
    }

    /// Like [`Driver::query`], but also reads the history.
    pub async fn query_with_history<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Machine, &History, Time) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Read, move |(machine, history, _), now| read(machine, history, now)).await
    }

    async fn read<R: Send + 'static>(
        &self,
        input: fn(Query) -> Input,
        read: impl FnOnce(Tables<'_>, Time) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        let (answer, answered) = oneshot::channel();
        let query: Query = Box::new(move |tables, now| {
            let found = read(tables, now);
            Box::new(move |durable: Result<(), CallError>| {
                // The caller may have stopped waiting.
                let _ = answer.send(durable.map(|()| found));
            })
        });
        self.send(input(query)).await?;
        answered.await.map_err(|_| CallError::Stopped)?
    }

    /// A copy of the registry, as a file for `headroom registry`. Commits wait meanwhile.
    ///
    /// # Errors
    /// Another copy is under way, the registry can't be read, or the allocator is stopping.
    pub async fn copy_registry(&self) -> Result<Vec<u8>, CallError> {
        let (answer, answered) = oneshot::channel();
        self.send(Input::Copy(answer)).await?;
        answered.await.map_err(|_| CallError::Stopped)?
    }

    /// Registers an agent and opens its stream.
    ///
    /// # Errors
    /// The core refused the agent, or the record of a new agent could not be committed.
    pub async fn connect_agent(
        &self,
        hello: AgentHello,
        returned: ReturnedTasks,
    ) -> Result<(AgentLink, Feed<AgentOrder>), CallError> {
        let (outlet, feed) = feed::channel(AGENT_QUEUE);
        let (answer, answered) = oneshot::channel();
        let hello = Hello { hello, returned, outlet, answer };
        self.send(Input::Hello(Box::new(hello))).await?;
        let link = answered.await.map_err(|_| CallError::Stopped)??;
        Ok((link, feed))
    }

    /// Sends a command that came from an agent's stream. It is dropped if the agent has a newer
    /// stream.
    pub async fn from_agent(&self, link: AgentLink, command: Command) {
        let _ = self.send(Input::FromAgent(link.agent, link.number, command)).await;
    }

    /// Subscribes a framework and opens its stream. It gets no offers for the roles in `suppressed`.
    /// `session` must be unique.
    ///
    /// # Errors
    /// The core refused the framework, or the record of a new framework could not be committed.
    pub async fn subscribe(
        &self,
        framework: Option<FrameworkId>,
        info: FrameworkInfo,
        suppressed: Vec<String>,
        session: u64,
    ) -> Result<(FrameworkId, Feed<FrameworkEvent>), CallError> {
        let (outlet, feed) = feed::channel(FRAMEWORK_QUEUE);
        let (answer, answered) = oneshot::channel();
        let subscribing = Subscribing { framework, info, suppressed, session, outlet, answer };
        self.send(Input::Subscribe(Box::new(subscribing))).await?;
        match answered.await.map_err(|_| CallError::Stopped)?? {
            Reply::Framework(id) => Ok((id, feed)),
            other => Err(event_loop::unexpected("a subscription", &other)),
        }
    }

    /// The reason why records cannot be committed now. None if they can.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.status.borrow().trouble.clone()
    }

    /// The current epoch.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.status.borrow().epoch
    }

    /// Who is let in, and what they may do.
    pub fn access(&self) -> Arc<Access> {
        Arc::clone(&self.access.borrow())
    }

    /// Tells when that changes.
    pub fn access_changes(&self) -> watch::Receiver<Arc<Access>> {
        self.access.clone()
    }

    /// Subscribes to the cluster events from now on.
    pub fn cluster_events(&self) -> broadcast::Receiver<ClusterEvent> {
        self.event_bus.0.subscribe()
    }

    /// Returns when the core's thread accepts no more inputs.
    pub async fn stopped(&self) {
        self.inputs.closed().await;
    }

    /// Whether the core's thread accepts inputs.
    #[must_use]
    pub fn runs(&self) -> bool {
        !self.inputs.is_closed()
    }

    /// Asks the core's thread to end all streams and then itself.
    pub async fn stop(&self) {
        let _ = self.send(Input::Stop).await;
    }

    async fn send(&self, input: Input) -> Result<(), CallError> {
        self.inputs.send(input).await.map_err(|_| CallError::Stopped)
    }
}
