//! The kinds of [`EventRecord`]s.

use crate::v1::EventRecord;

pub const JOB_STARTED: &str = "job.started";
pub const JOB_SUCCEEDED: &str = "job.succeeded";
pub const JOB_FAILED: &str = "job.failed";
pub const JOB_CANCELLED: &str = "job.cancelled";
pub const JOB_FAILING: &str = "job.failing";
pub const JOB_MISSED: &str = "job.missed";
pub const TASK_PREEMPTED: &str = "task.preempted";
pub const TASK_INTERRUPTED: &str = "task.interrupted";
pub const CHECKPOINT_FAILED: &str = "checkpoint.failed";
pub const CHECKPOINT_SKIPPED: &str = "checkpoint.skipped";
pub const RESULT_EXPIRED: &str = "result.expired";
pub const RESULT_REFUSED: &str = "result.refused";
pub const RESULT_LOST: &str = "result.lost";
pub const STORE_FAILING: &str = "store.failing";
pub const STORE_RECOVERED: &str = "store.recovered";
pub const NODE_JOINED: &str = "node.joined";
pub const NODE_DISCONNECTED: &str = "node.disconnected";
pub const NODE_RECONNECTED: &str = "node.reconnected";
pub const NODE_REMOVED: &str = "node.removed";
pub const NODE_SET_ASIDE: &str = "node.set_aside";
pub const GUARD_LIMITED: &str = "guard.limited";
pub const GUARD_LIFTED: &str = "guard.lifted";
pub const EVENTS_GAP: &str = "events.gap";

pub const KINDS: [&str; 23] = [
    JOB_STARTED,
    JOB_SUCCEEDED,
    JOB_FAILED,
    JOB_CANCELLED,
    JOB_FAILING,
    JOB_MISSED,
    TASK_PREEMPTED,
    TASK_INTERRUPTED,
    CHECKPOINT_FAILED,
    CHECKPOINT_SKIPPED,
    RESULT_REFUSED,
    RESULT_EXPIRED,
    RESULT_LOST,
    STORE_FAILING,
    STORE_RECOVERED,
    NODE_JOINED,
    NODE_DISCONNECTED,
    NODE_RECONNECTED,
    NODE_REMOVED,
    NODE_SET_ASIDE,
    GUARD_LIMITED,
    GUARD_LIFTED,
    EVENTS_GAP,
];

fn selects(filter: &str, kind: &str) -> bool {
    kind.strip_prefix(filter).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// # Errors
/// One of them is neither a kind nor the first word of one.
pub fn check_filters(filters: &[String]) -> Result<(), String> {
    match filters.iter().find(|filter| !KINDS.iter().any(|kind| selects(filter, kind))) {
        Some(unknown) => Err(format!("{unknown:?} is none of {}", KINDS.join(", "))),
        None => Ok(()),
    }
}

impl EventRecord {
    /// Without filters, every event matches.
    #[must_use]
    pub fn matches(&self, filters: &[String]) -> bool {
        filters.is_empty() || filters.iter().any(|filter| selects(filter, &self.kind))
    }

    /// Its text with its detail.
    #[must_use]
    pub fn line(&self) -> String {
        let colon = if self.detail.is_empty() { "" } else { ": " };
        format!("{}{colon}{}", self.text, self.detail)
    }
}
