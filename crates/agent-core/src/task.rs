//! One task, wherever it runs.

use crate::{
    order::StoredOrder,
    status_update::{Checked, Kill, StatusUpdate},
    update_queue::UpdateQueue,
};
use headroom_types::{task_status::TaskState, time::Time};
use uuid::Uuid;

/// Owners still get everything back within a second.
const PREEMPTION_NOTICE_MS: u64 = 750;

/// Where a task runs. Executors are named by their handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In its own container.
    Alone,
    /// A framework's executor, in its own container.
    Executor,
    /// In an executor of its framework, which starts and ends it.
    InExecutor(u64),
    /// It is Mesos' default executor. The agent plays it: its container has no process, but holds others.
    DefaultExecutor,
    /// In a container within that of a default executor.
    InDefaultExecutor(u64),
}

impl Place {
    /// The executor that the task runs in.
    #[must_use]
    pub const fn executor(self) -> Option<u64> {
        match self {
            Self::InExecutor(executor) | Self::InDefaultExecutor(executor) => Some(executor),
            Self::Alone | Self::Executor | Self::DefaultExecutor => None,
        }
    }
}

/// A request to end a container. The agent insists on it until the container has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KillRequest {
    /// The end of the grace period.
    pub(crate) deadline: Time,
    /// Whether the supervisor has received it.
    pub(crate) is_delivered: bool,
}

/// A task, from its launch order until the last update is acknowledged.
#[derive(Clone, Debug)]
pub struct Task {
    /// What the allocator ordered.
    pub order: StoredOrder,
    /// The framework's id.
    pub framework: String,
    /// The framework's name for the task.
    pub name: String,
    /// Where it runs.
    pub place: Place,
    /// Whether it runs on lent resources.
    pub revocable: bool,
    /// The memory that it may use at most.
    pub memory_bytes: u64,
    /// Time from the request to end until the agent kills it.
    pub grace_ms: Option<u64>,
    /// The id of its container, or of its executor's. Empty until it is started.
    pub container: String,
    /// The newest state, reported or not.
    pub state: TaskState,
    /// Why the agent ends it.
    pub kill: Option<Kill>,
    /// What its framework has not acknowledged.
    pub updates: UpdateQueue,
    /// The results of its checks that were reported last.
    pub(crate) checked: Option<Checked>,
    /// What it will hold on guaranteed resources. The promotion is ordered, and not carried out yet.
    pub promotion: Option<StoredOrder>,
    /// Whether the disk has the newest updates.
    pub(crate) is_stored: bool,
    /// Whether its executor may have received its launch.
    pub(crate) is_handed_over: bool,
    /// The request to end its container.
    pub(crate) request: Option<KillRequest>,
    /// It has got its warning signal, and is asked to end at this time.
    pub(crate) warned_until: Option<Time>,
    /// Updates that its executor repeats until the agent has stored them.
    pub(crate) unconfirmed: Vec<Uuid>,
}

impl Task {
    /// A task before its start.
    #[must_use]
    pub fn new(order: StoredOrder, framework: String, name: String, place: Place) -> Self {
        Self {
            order,
            framework,
            name,
            place,
            revocable: false,
            memory_bytes: 0,
            grace_ms: None,
            container: String::new(),
            state: TaskState::Staging,
            kill: None,
            updates: UpdateQueue::default(),
            checked: None,
            promotion: None,
            is_stored: true,
            is_handed_over: false,
            request: None,
            warned_until: None,
            unconfirmed: Vec::new(),
        }
    }

    /// The kill for a switch that has turned lending off. Unlike one for memory, it can wait a moment.
    #[must_use]
    pub fn with_notice(&self, kill: Kill) -> Kill {
        let is_owed = self.order.preemption_notice && kill.is_immediate_preemption();
        if is_owed { Kill { grace_ms: Some(PREEMPTION_NOTICE_MS), ..kill } } else { kill }
    }

    /// The task as an earlier agent left it. `updates`: `None` if the document is damaged. Then the task
    /// is reported again.
    #[must_use]
    pub fn recovered(
        self,
        container: String,
        updates: Option<UpdateQueue>,
        kill: Option<Kill>,
    ) -> Self {
        // An executor must not start it a second time.
        let is_running = updates.is_none() && matches!(self.place, Place::InExecutor(_));
        let unreported = if is_running { TaskState::Running } else { TaskState::Staging };
        let updates = updates.unwrap_or_default();
        let state = updates.newest().map_or(unreported, |update| update.state);
        // An executor that has never received the task will not report its end.
        let is_unreported =
            state == TaskState::Staging && matches!(self.place, Place::InExecutor(_));
        let is_killed = kill.is_some() && !state.is_terminal() && !is_unreported;
        let state = if is_killed { TaskState::Killing } else { state };
        Self { container, updates, kill, state, is_handed_over: true, ..self }
    }

    /// The allocator's number for the launch.
    #[must_use]
    pub const fn handle(&self) -> u64 {
        self.order.handle
    }

    /// Whether it has ended. Its last updates may still wait.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.state.is_terminal()
    }

    /// Whether the agent has started it, or stored it for its executor.
    #[must_use]
    pub const fn is_started(&self) -> bool {
        !self.container.is_empty()
    }

    /// Whether its executor has never reported it.
    pub(crate) fn is_unreported(&self) -> bool {
        self.state == TaskState::Staging && self.updates.newest().is_none()
    }

    /// Whether nobody needs its documents any more.
    pub(crate) fn is_over(&self) -> bool {
        self.has_ended() && self.updates.is_empty()
    }

    /// The uuid of an update that the agent itself makes. It is the same after a restart of the agent, so
    /// that one report is never two updates.
    pub(crate) fn uuid_of(&self, update: &StatusUpdate) -> Uuid {
        let container = Uuid::parse_str(&self.container).unwrap_or_default();
        let number = match &self.checked {
            _ if update.is_terminal() => 0,
            Some(checked) => 1 + checked.sequence,
            None => 1,
        };
        Uuid::from_u128(container.as_u128() ^ u128::from(self.handle()) ^ u128::from(number) << 80)
    }
}
