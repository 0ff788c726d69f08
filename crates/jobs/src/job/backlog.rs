//! All waiting tasks of a job. The core knows only the next ones.

use super::Job;
use crate::context::Now;
use headroom_types::resources::Amounts;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub tasks: usize,
    /// The sum of their requests.
    pub total: Amounts,
    /// What the first of them requests.
    pub next: Amounts,
    /// For how long the job has had waiting tasks.
    pub waited: Duration,
}

impl Job {
    /// `None`: no task waits, or only for the time of its schedule.
    #[must_use]
    pub fn backlog(&self, now: Now) -> Option<Backlog> {
        let first = self.backlog_positions().next()?;
        let next = self.request(first);
        let (tasks, total) = if self.spec.array().is_some() {
            let tasks = self.count_wanted();
            (tasks, next.times(tasks))
        } else {
            let requests = self.backlog_positions().map(|position| self.request(position));
            requests.fold((0, Amounts::ZERO), |(tasks, sum), one| (tasks + 1, sum.plus(one)))
        };
        // A preempted task is the first again, but those after it have waited for longer.
        let fresh = self.backlog_positions().find(|position| self.tasks.is_fresh(*position));
        let waited = self.waited_at(now, first).max(self.waited_at(now, fresh.unwrap_or(first)));
        Some(Backlog { tasks, total, next, waited })
    }

    pub(crate) fn backlog_positions(&self) -> impl Iterator<Item = usize> {
        let has_backlog = self.is_live() && self.has_spec();
        let waiting = self.tasks.waiting().take(if has_backlog { self.count_wanted() } else { 0 });
        waiting.filter(|position| !self.awaits_schedule(*position))
    }

    /// A task that has never run has waited since the submission, also under earlier leaders.
    fn waited_at(&self, now: Now, position: usize) -> Duration {
        let has_run = self.header.started_ms.is_some()
            && self.attempts.last_of(&self.spec.task_id(position)).is_some();
        if has_run || self.spec.task(position).is_scheduled() {
            return self.has_waited(now.time, position);
        }
        Duration::from_millis(now.unix_ms.saturating_sub(self.header.submitted_ms))
    }
}
