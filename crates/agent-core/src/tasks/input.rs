//! The inputs of the task manager.

use super::ExecutorUpdate;
use crate::{
    exit::Exit,
    order::StoredOrder,
    status_update::{Checked, Kill, StatusUpdate},
    task::Task,
};
use std::collections::BTreeSet;
use uuid::Uuid;

/// What has happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// The allocator orders a task.
    Launch(Box<Task>),
    /// The allocator orders tasks that start together, and perhaps their executor.
    LaunchGroup(Vec<Task>),
    /// A task is started, in this container. One in an executor is stored.
    Launched(u64, String),
    /// A task could not be started, as this update says.
    NotLaunched(u64, Box<StatusUpdate>),
    /// A task executes its own program.
    Started(u64),
    /// A task's checks have a new result.
    Checked(u64, Checked),
    /// A task's container has ended and is empty.
    Ended(u64, Box<End>),
    /// Somebody wants a task to end.
    Kill(u64, Kill),
    /// The allocator has dismissed this agent: all tasks must end.
    EndAll,
    /// The machine shuts down: all tasks must end, and are lost. Lent ones get at most this grace period.
    EndWithNode { lent_grace_ms: u64 },
    /// All tasks on lent resources must end at once, for this reason.
    EndLent(&'static str),
    /// The owner of lent resources needs them: this task must end.
    Preempt(u64, Kill),
    /// The request to end a container did not reach its supervisor.
    Undelivered(u64),
    /// An executor could not be asked to end.
    Unheard(u64),
    /// An executor has not ended by itself in its grace period.
    GraceOver(u64),
    /// A task on lent resources holds guaranteed ones from now on, by this order.
    Promote(Box<StoredOrder>),
    /// A promotion was tried. With a memory limit, the task is guaranteed its resources now. `is_done`:
    /// nothing of it is left to be repeated.
    Promoted {
        /// The task.
        handle: u64,
        /// The new memory limit.
        memory_bytes: Option<u64>,
        /// Whether all is done.
        is_done: bool,
    },
    /// An executor has registered. It names the tasks that it has received.
    Subscribed(u64, BTreeSet<String>),
    /// An executor reports one of its tasks.
    Update(u64, Box<ExecutorUpdate>),
    /// A framework has acknowledged an update of this task.
    Acknowledged(u64, Uuid),
    /// The disk has the updates of this task.
    Stored(u64),
    /// The oldest update of this task could not be sent.
    Unsent(u64),
    /// The stream to the allocator has ended.
    Unlinked,
    /// The allocator has welcomed the agent.
    Linked,
    /// An earlier agent left this task.
    Adopt(Box<Task>),
    /// All tasks of the earlier agent are adopted.
    Recovered,
    /// Some time has passed.
    Tick,
}

/// What the agent finds when a container has ended.
#[derive(Clone, Debug)]
pub struct End {
    /// What the supervisor wrote, or why it cannot be read.
    pub exit: Result<Option<Exit>, String>,
    /// The last results of the task's checks.
    pub checked: Option<Checked>,
    /// Whether the task has executed its own program.
    pub has_started: bool,
    /// Whether the node has restarted since the task was started.
    pub node_restarted: bool,
}
