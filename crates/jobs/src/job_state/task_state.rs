//! One task on its way through a course.

use crate::restart::{End, Restarts, Rule};
use std::time::Duration;

/// What a task waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Milestone {
    /// The other task runs, or has run to its end.
    Started,
    /// Its check has succeeded.
    Healthy,
    /// It has ended well.
    Succeeded,
}

/// How a task ended that does not start again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over {
    Succeeded,
    Failed,
    Stopped,
}

/// What is known of a task when the course begins.
#[derive(Clone, Debug, Default)]
pub struct Task {
    pub rule: Rule,
    /// By their index, the tasks that it waits for.
    pub after: Vec<(usize, Milestone)>,
    /// Those of them whose failure also ends the wait.
    pub optional: Vec<usize>,
    /// Tasks of one service have the same number. They are replaced one after the other.
    pub service: usize,
    pub has_check: bool,
    /// How many failures the rule has counted.
    pub failures: u32,
    pub over: Option<Over>,
    /// It runs by an earlier description.
    pub is_outdated: bool,
    /// It starts at certain times ([`super::JobProgress::schedule`]).
    pub is_scheduled: bool,
    /// It waits for the next one.
    pub awaits_time: bool,
    /// No node can have it, so nobody has to be asked.
    pub never_launched: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Somebody has been asked what became of it.
    Unknown,
    Waiting {
        from: Duration,
    },
    /// `None`: nobody has said when.
    Scheduled {
        from: Option<Duration>,
    },
    Placed {
        /// `None`: longer than this course.
        since: Option<Duration>,
        runs: bool,
        is_healthy: bool,
        is_ending: bool,
    },
    Over(Over),
}

#[derive(Debug)]
pub(super) struct TaskProgress {
    pub(super) task: Task,
    pub(super) restarts: Restarts,
    pub(super) phase: Phase,
    /// Whether its agent calls this launch unhealthy. `None`: the agent gives no such verdicts.
    pub(super) is_unhealthy: Option<bool>,
    /// Whether its last launch has failed.
    pub(super) has_failed: bool,
}

impl TaskProgress {
    pub(super) const fn new(task: Task) -> Self {
        let phase = match task.over {
            Some(over) => Phase::Over(over),
            None if task.awaits_time => Phase::Scheduled { from: None },
            None if task.never_launched => Phase::Waiting { from: Duration::ZERO },
            None => Phase::Unknown,
        };
        let restarts = Restarts::new(task.rule, task.failures);
        Self { task, restarts, phase, is_unhealthy: None, has_failed: false }
    }

    pub(super) fn place(&mut self, since: Option<Duration>, now_runs: bool, healthy: Option<bool>) {
        let (was_healthy, is_ending) = match self.phase {
            Phase::Placed { is_healthy, is_ending, .. } => (is_healthy, is_ending),
            _ => (false, false),
        };
        let is_healthy = healthy.unwrap_or(was_healthy);
        self.phase = Phase::Placed { since, runs: now_runs, is_healthy, is_ending };
    }

    pub(super) const fn has_check(&self) -> bool {
        self.task.has_check || self.is_unhealthy.is_some()
    }

    pub(super) fn is_well(&self) -> bool {
        matches!(self.phase, Phase::Placed { runs: true, is_healthy, is_ending: false, .. }
            if is_healthy || !self.has_check())
    }

    pub(super) fn end(&mut self, now: Duration, end: End, ran: Duration) -> bool {
        (self.is_unhealthy, self.has_failed) = (None, end == End::Failed && !self.task.is_outdated);
        if std::mem::take(&mut self.task.is_outdated) {
            // Whatever its end: the new description counts from its own beginning.
            (self.restarts, self.task.failures) = (Restarts::new(self.task.rule, 0), 0);
            self.phase = match self.task.is_scheduled {
                true => Phase::Scheduled { from: None },
                false => Phase::Waiting { from: now },
            };
            self.task.awaits_time = self.task.is_scheduled;
            return true;
        }
        if let Some(pause) = self.restarts.after(end, ran) {
            self.phase = Phase::Waiting { from: now + pause };
        } else if self.task.is_scheduled {
            (self.restarts, self.task.failures) = (Restarts::new(self.task.rule, 0), 0);
            (self.phase, self.task.awaits_time) = (Phase::Scheduled { from: None }, true);
            return true;
        } else {
            let over = match end {
                End::Succeeded => Over::Succeeded,
                End::Failed | End::Displaced => Over::Failed,
                End::Stopped => Over::Stopped,
            };
            (self.phase, self.task.over) = (Phase::Over(over), Some(over));
        }
        let failures = std::mem::replace(&mut self.task.failures, self.restarts.failures());
        self.task.over.is_some() || failures != self.task.failures
    }
}
