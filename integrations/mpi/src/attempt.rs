//! One start of a gang, from its launch to the exit of its last task.

use std::collections::BTreeMap;

use headroom_proto::v1::{Reason, TaskState, TaskStatus};

/// `F` describes the failure of a rank.
#[derive(Debug)]
pub struct Attempt<F> {
    /// The ranks of the tasks that have not exited, by task id.
    active: BTreeMap<String, usize>,
    /// The rank that failed first. The others are killed for it.
    failed: Option<(usize, F)>,
    has_started: bool,
    /// A launch never arrived or came too late for its offer, before any task ran.
    is_misplaced: bool,
}

/// What an update means for the gang.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn {
    Continue,
    /// This task is the first that failed: kill the others.
    Failed,
    /// No task is left.
    Over,
}

impl<F> Attempt<F> {
    pub(crate) fn new(task_ids: impl IntoIterator<Item = String>) -> Self {
        let active = task_ids.into_iter().enumerate().map(|(rank, id)| (id, rank)).collect();
        Self { active, failed: None, has_started: false, is_misplaced: false }
    }

    pub fn rank(&self, task_id: &str) -> Option<usize> {
        self.active.get(task_id).copied()
    }

    pub fn active(&self) -> impl Iterator<Item = &String> {
        self.active.keys()
    }

    /// Takes an update that is not terminal.
    pub fn progressed(&mut self, status: &TaskStatus) {
        self.has_started |= status.state() == TaskState::Running;
    }

    /// Takes a terminal update. `failure` is `None` if the task has succeeded.
    pub fn exited(&mut self, status: &TaskStatus, failure: Option<F>) -> Turn {
        let Some(rank) = self.active.remove(&status.task_id) else { return Turn::Continue };
        let is_first = failure.is_some_and(|failure| self.fail(rank, failure));
        if is_first {
            let never_ran = [Reason::InvalidOffers, Reason::Reconciliation];
            self.is_misplaced = !self.has_started && never_ran.contains(&status.reason());
        }
        match (self.active.is_empty(), is_first) {
            (true, _) => Turn::Over,
            (false, true) => Turn::Failed,
            (false, false) => Turn::Continue,
        }
    }

    /// Fails the attempt, as `MPI_Abort` does. Returns whether that is its first failure.
    pub fn fail(&mut self, rank: usize, failure: F) -> bool {
        let is_first = self.failed.is_none();
        self.failed.get_or_insert((rank, failure));
        is_first
    }

    pub const fn failed(&self) -> Option<&(usize, F)> {
        self.failed.as_ref()
    }

    pub(crate) const fn is_misplaced(&self) -> bool {
        self.is_misplaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(task_id: &str) -> TaskStatus {
        TaskStatus { task_id: task_id.into(), ..TaskStatus::default() }
    }

    #[test]
    fn the_first_failure_counts() {
        let mut attempt = Attempt::new(["a", "b", "c"].map(str::to_owned));
        assert_eq!(attempt.exited(&of("a"), None), Turn::Continue);
        assert_eq!(attempt.exited(&of("b"), Some(3)), Turn::Failed);
        assert_eq!(attempt.exited(&of("b"), Some(3)), Turn::Continue);
        assert_eq!(attempt.exited(&of("c"), Some(4)), Turn::Over);
        assert_eq!(attempt.failed(), Some(&(1, 3)));
    }

    #[test]
    fn an_abort_counts_before_the_exits_that_it_causes() {
        let mut attempt = Attempt::new(["a", "b"].map(str::to_owned));
        assert!(attempt.fail(1, 5));
        assert!(!attempt.fail(0, 6));
        assert_eq!(attempt.exited(&of("b"), Some(139)), Turn::Continue);
        assert_eq!(attempt.failed(), Some(&(1, 5)));
    }
}
