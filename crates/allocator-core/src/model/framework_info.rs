//! What a framework says of itself when it subscribes.

use crate::model::{
    capability::Capabilities, constraint::Constraints, minimum::Minimum, reply::Refusal,
};
use std::{collections::BTreeMap, time::Duration};

/// Maximum size of a framework's description. It is one record, which every registry can store.
pub const MAX_FRAMEWORK_INFO_BYTES: usize = 64 << 10;

/// What the scheduler may know of all tasks of a framework.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskTerms {
    /// No task runs for longer.
    pub time_limit: Option<Duration>,
    /// How long before its kill a task gets a signal.
    pub signal_lead: Duration,
    /// A preempted task fails, and does not start again.
    pub runs_once: bool,
    /// When one task is preempted, all are stopped.
    pub is_gang: bool,
}

/// A framework's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrameworkInfo {
    /// For people.
    pub name: String,
    /// The id that the framework chose itself; empty: it has none but the allocator's.
    pub given_id: String,
    /// The roles its resources count for: at least one.
    pub roles: Vec<String>,
    /// The user its tasks run as; empty: the agent's user.
    pub user: String,
    /// The person or framework that subscribed it, as it has proved. Empty: a user of the allocator's
    /// machine, or the cluster is open.
    pub principal: String,
    /// The job whose token has subscribed or submitted it.
    pub parent_job: Option<u64>,
    /// How long its tasks survive a disconnected framework.
    pub failover_timeout: Duration,
    /// It accepts lent (revocable) resources.
    pub accepts_revocable: bool,
    /// It wants no other resources.
    pub only_revocable: bool,
    /// Nobody acknowledges its updates while it is disconnected, and it ends with its last task.
    pub detached: bool,
    /// It names its wants, and gets no offers before.
    pub says_wants: bool,
    /// The optional features that it supports.
    pub capabilities: Capabilities,
    /// Constraints on agents, by role; a role without any takes all agents.
    pub constraints: BTreeMap<String, Constraints>,
    /// The least it wants to be offered at a time, by role; roles without:
    /// [`crate::model::minimum::SMALLEST`].
    pub minimums: BTreeMap<String, Minimum>,
    /// Whose share it counts for. Empty: that of its principal, or else of its user.
    pub person: String,
    /// A person's batch jobs are served by this, the highest first, and among equals the oldest. `None`: it has a part of
    /// the person's share to itself.
    pub queue_priority: Option<i32>,
    pub terms: TaskTerms,
    /// The rest of its description, which the core stores unread.
    pub payload: Vec<u8>,
    /// The allocator's job engine launches its tasks.
    pub is_job: bool,
    /// It starts its tasks elsewhere before they are killed on a drained node, so a drain waits for that for a while.
    pub hands_over: bool,
}

impl FrameworkInfo {
    /// Whose share it counts for.
    #[must_use]
    pub fn person(&self) -> &str {
        [&self.person, &self.principal].into_iter().find(|it| !it.is_empty()).unwrap_or(&self.user)
    }

    /// What ended tasks remember of their framework: its name, user and principal, and its parent job.
    pub(crate) fn ownership(&self) -> ([String; 3], Option<u64>) {
        ([&self.name, &self.user, &self.principal].map(String::clone), self.parent_job)
    }

    pub(crate) fn check_size(&self) -> Result<(), Refusal> {
        let texts =
            self.roles.iter().chain([&self.name, &self.given_id, &self.user, &self.principal]);
        let bytes = texts.map(String::len).sum::<usize>() + self.payload.len();
        if bytes <= MAX_FRAMEWORK_INFO_BYTES {
            return Ok(());
        }
        Err(Refusal::Invalid(format!(
            "the framework's description has {bytes} bytes; the maximum is {MAX_FRAMEWORK_INFO_BYTES}"
        )))
    }
}
