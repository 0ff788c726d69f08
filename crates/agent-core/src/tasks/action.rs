//! What the task manager wants done.

use crate::{status_update::StatusUpdate, task::Task};
use uuid::Uuid;

/// An order in the agent's journal, by its first handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JournalEntry {
    /// The launch of one task.
    Launch(u64),
    /// The launch of a group.
    Group(u64),
}

/// What the agent does next.
#[derive(Clone, Debug)]
pub enum Action {
    /// Start a task, or store it for its executor. Answered by `Launched` or `NotLaunched`.
    Start(u64),
    /// Remove an order from the journal.
    Finish(JournalEntry),
    /// Report once that a task was not launched. The agent keeps nothing of it.
    Refuse(Box<Task>, Box<StatusUpdate>),
    /// Store a task's updates. Answered by `Stored`, if the disk has them.
    Store(u64),
    /// Store why the agent ends a task.
    StoreKill(u64),
    /// Delete the file with an executor's part of an update.
    RemovePayload(u64, String),
    /// Send the oldest update of a task. Answered by `Unsent`, if there is no room.
    Send(u64),
    /// Send a task's newest state, without an update.
    SendState(u64),
    /// Have a supervisor end its container, within this grace period in milliseconds. Answered by
    /// `Undelivered`, if it can't be asked.
    Kill(u64, Option<u64>),
    /// Kill all processes of a container without the help of its supervisor.
    Force(u64),
    /// Send a task its warning signal.
    Warn(u64),
    /// Ask an executor to end. Answered by `Unheard` at once, or by `GraceOver` after these milliseconds.
    ShutDown(u64, u64),
    /// Send an executor the launches of these tasks, which start together.
    HandOver(u64, Vec<u64>),
    /// Ask an executor to end a task.
    KillInside(u64, String, Option<u64>),
    /// Acknowledge an executor's update of a task.
    Confirm(u64, String, Uuid),
    /// Fit an executor's container to what it and its tasks hold together.
    Resize(u64),
    /// Remove the cgroup of a default executor.
    CleanUp(u64),
    /// Move a task to guaranteed resources. Answered by `Promoted`.
    Promote(u64),
    /// Delete a task's documents. It is not in the table any more.
    Forget(Box<Task>),
}
