//! What became of a gang's tasks, and what follows from that.

use std::collections::BTreeMap;

use headroom_proto::v1::{Reason, TaskState, TaskStatus};

use super::pmi::Abort;
use crate::run::outcome::{self, Ending};
use crate::state;

/// One start of the gang, from its launch to the end of its last task.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The ranks of tasks that have not ended, by task id.
    active: BTreeMap<String, usize>,
    /// The rank that failed first, and how. The others are killed for it.
    failed: Option<(usize, Ending)>,
    /// Whether any task has run.
    started: bool,
    /// Whether a launch never arrived or came too late for its offer, before any task ran.
    misplaced: bool,
}

/// What an update means for the gang.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// The others go on.
    GoesOn,
    /// This task is the first that failed: the others must end.
    Failed,
    /// No task is left.
    Over,
}

impl Progress {
    pub(super) fn new(task_ids: impl IntoIterator<Item = String>) -> Self {
        let active = task_ids.into_iter().enumerate().map(|(rank, id)| (id, rank)).collect();
        Progress { active, ..Progress::default() }
    }

    pub(super) fn rank(&self, task_id: &str) -> Option<usize> {
        self.active.get(task_id).copied()
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &String> {
        self.active.keys()
    }

    /// Takes in an update. `stopping`: this command has told the tasks to end.
    pub(super) fn note(&mut self, status: &TaskStatus, stopping: bool) -> Turn {
        if !state::is_terminal(status.state) {
            self.started |= status.state == TaskState::Running as i32;
            return Turn::GoesOn;
        }
        let Some(rank) = self.active.remove(&status.task_id) else { return Turn::GoesOn };
        let ending = outcome::of(status, stopping);
        let is_first = ending.code != crate::exit::OK && self.failed.is_none();
        if is_first {
            let never_ran = [Reason::InvalidOffers, Reason::Reconciliation].map(|why| why as i32);
            self.misplaced = !self.started && never_ran.contains(&status.reason);
            self.failed = Some((rank, ending));
        }
        match (self.active.is_empty(), is_first) {
            (true, _) => Turn::Over,
            (false, true) => Turn::Failed,
            (false, false) => Turn::GoesOn,
        }
    }

    /// A task has aborted the whole program. Returns whether that is its first failure.
    pub(super) fn abort(&mut self, abort: Abort) -> bool {
        let is_first = self.failed.is_none();
        self.failed.get_or_insert_with(|| (abort.rank, Ending::aborted(abort.exit_code)));
        is_first
    }

    pub(super) const fn failed(&self) -> Option<&(usize, Ending)> {
        self.failed.as_ref()
    }

    pub(super) const fn is_misplaced(&self) -> bool {
        self.misplaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(id: &str, state: TaskState, exit_code: i32) -> TaskStatus {
        let exit_code = Some(exit_code);
        TaskStatus { task_id: id.into(), state: state as i32, exit_code, ..Default::default() }
    }

    #[test]
    fn the_first_failure_counts() {
        let mut gang = Progress::new(["a", "b", "c"].map(str::to_owned));
        assert_eq!(gang.note(&status("a", TaskState::Running, 0), false), Turn::GoesOn);
        assert_eq!(gang.note(&status("a", TaskState::Finished, 0), false), Turn::GoesOn);
        assert_eq!(gang.note(&status("b", TaskState::Failed, 3), false), Turn::Failed);
        assert_eq!(gang.note(&status("b", TaskState::Failed, 3), false), Turn::GoesOn);
        assert_eq!(gang.note(&status("c", TaskState::Killed, 4), true), Turn::Over);
        let (rank, ending) = gang.failed().expect("a failure");
        assert_eq!((*rank, ending.code), (1, 3));
    }

    #[test]
    fn an_abort_counts_before_the_ends_that_it_causes() {
        let mut gang = Progress::new(["a", "b"].map(str::to_owned));
        assert!(gang.abort(Abort { rank: 1, exit_code: 5 }));
        assert!(!gang.abort(Abort { rank: 0, exit_code: 6 }));
        assert_eq!(gang.note(&status("b", TaskState::Killed, 139), false), Turn::GoesOn);
        assert_eq!(gang.failed().map(|(rank, ending)| (*rank, ending.code)), Some((1, 5)));
    }
}
