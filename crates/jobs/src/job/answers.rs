//! The states of a job and of its tasks, as every command and API shows them.

use super::{Job, Launch, Status, result::outcome_of};
use crate::{
    attempt::Attempt,
    spec::Kind,
    task::{Outcome, Stop},
    verdict::Verdict,
};
use headroom_types::ids::TaskHandle;
use serde::{Deserialize, Serialize};

/// A crash loop runs for most of its time, so a task counts as failing for this long after it has crashed.
const FAILING_MS: u64 = 5 * 60_000;
/// How many of a job's latest attempts are searched for a failure.
const MAX_SEARCHED_ATTEMPTS: usize = 256;

/// Of a job, or of one of its tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    Waiting,
    Scheduled,
    Paused,
    Running,
    /// A task has failed, and its next attempt does not run yet.
    Failing,
    Cancelling,
    Finished(Outcome),
}

/// Numbers of tasks. The others wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub total: u32,
    pub running: u32,
    pub succeeded: u32,
    pub failed: u32,
    pub cancelled: u32,
}

#[derive(Debug)]
pub struct TaskView<'a> {
    pub id: String,
    /// `None`: the job has no specification.
    pub position: Option<usize>,
    pub state: JobState,
    pub launch: Option<(TaskHandle, &'a Launch)>,
    /// By its schedule, or after a failure.
    pub next_start_ms: Option<u64>,
}

impl Job {
    #[must_use]
    pub fn state(&self) -> JobState {
        match &self.header.status {
            Status::Finished(result) => JobState::Finished(result.outcome),
            Status::Cancelling => JobState::Cancelling,
            Status::Live if self.header.is_paused => JobState::Paused,
            Status::Live if self.single_tasks().any(|at| self.is_retrying(at)) => JobState::Failing,
            Status::Live if !self.launches.is_empty() => JobState::Running,
            Status::Live if self.next_start_ms().is_some() => JobState::Scheduled,
            Status::Live => JobState::Waiting,
        }
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        if let Some(result) = self.result() {
            return result.counts;
        }
        let counts = |launch: &&Launch| !self.has_spec() || !launch.positions.is_empty();
        let running = self.launches.values().filter(counts).count() as u32;
        let count = |outcome| self.tasks.count_of(outcome) as u32;
        Counts {
            total: (self.count_used() as u32).max(running).max(1),
            running,
            succeeded: count(Outcome::Succeeded),
            failed: count(Outcome::Failed),
            cancelled: count(Outcome::Cancelled),
        }
    }

    /// The positions of the tasks that are in no array.
    pub fn single_tasks(&self) -> impl Iterator<Item = usize> {
        self.spec.groups().filter(|(_, one)| one.indices.is_none()).map(|(first, _)| first)
    }

    /// It stays so until its next attempt runs: a start that fails each time would flicker between two states.
    fn is_retrying(&self, position: usize) -> bool {
        let task = self.tasks.get(position);
        task.failures.is_some()
            && task.outcome().is_none()
            && !self.awaits_schedule(position)
            && self
                .launch_of(position)
                .map_or(!task.is_active(), |(_, launch)| !launch.runs && !launch.is_killed())
            && self
                .attempts
                .last_of(&self.spec.task_id(position))
                .is_some_and(|last| last.verdict != Verdict::Succeeded)
    }

    #[must_use]
    pub fn next_start_of(&self, position: usize) -> Option<u64> {
        let task = self.tasks.get(position);
        match self.awaits_schedule(position) {
            true => task.cron?.next_ms.filter(|_| !self.header.is_paused),
            false if task.is_active() || !self.is_retrying(position) => None,
            false => self.controller.waits.get(&position)?.not_before_ms,
        }
    }

    #[must_use]
    pub fn next_start_ms(&self) -> Option<u64> {
        self.single_tasks().filter_map(|position| self.next_start_of(position)).min()
    }

    /// How often its single tasks have failed, also those that have started again.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.single_tasks().filter_map(|at| Some(self.tasks.get(at).failures?.count)).sum()
    }

    #[must_use]
    pub fn last_failure(&self) -> Option<&Attempt> {
        let of_result = self.result().and_then(|result| result.attempt.as_ref());
        let latest = self.attempts.newest_first().take(MAX_SEARCHED_ATTEMPTS);
        of_result.into_iter().chain(latest).find(|attempt| attempt.is_failure())
    }

    /// Whether it is live, and a task has failed for good, keeps crashing, or has failed or missed its scheduled run.
    #[must_use]
    pub fn is_failing(&self, now_ms: u64) -> bool {
        let is_recent = |attempt: &Attempt| now_ms < attempt.finished_ms + FAILING_MS;
        let has_missed = |at| self.tasks.get(at).cron.is_some_and(|cron| cron.has_missed);
        self.is_live()
            && match self.summary().kind {
                Kind::Cron => {
                    self.attempts.last().is_some_and(Attempt::is_failure)
                        || self.single_tasks().any(has_missed)
                }
                _ => {
                    self.tasks.count_of(Outcome::Failed) > 0
                        || self.state() == JobState::Failing
                        || self.failures() > 0 && self.last_failure().is_some_and(is_recent)
                }
            }
    }

    #[must_use]
    pub fn task_at(&self, position: usize) -> TaskView<'_> {
        let (id, task) = (self.spec.task_id(position), self.tasks.get(position));
        let launch = self.launch_of(position).filter(|(_, launch)| launch.task_id == id);
        let next_start_ms = self.next_start_of(position);
        let state = match task.outcome() {
            Some(outcome) => JobState::Finished(outcome),
            None if !self.is_live() || task.stop == Some(Stop::Cancel) => JobState::Cancelling,
            None if self.is_retrying(position) => JobState::Failing,
            None if launch.is_some() => JobState::Running,
            None if next_start_ms.is_some() => JobState::Scheduled,
            None => JobState::Waiting,
        };
        TaskView { id, position: Some(position), state, launch, next_start_ms }
    }

    #[must_use]
    pub fn task(&self, id: &str) -> Option<TaskView<'_>> {
        if self.has_spec() {
            let task = self.task_at(self.spec.position(id)?);
            return (task.state != JobState::Finished(Outcome::Unused)).then_some(task);
        }
        let launch = self.launches.iter().rfind(|(_, launch)| launch.task_id == id);
        let launch = launch.map(|(handle, launch)| (*handle, launch));
        let last = self.attempts.last_of(id);
        let is_only = self.summary().kind == Kind::Task && self.summary().name == id;
        let state = match self.state() {
            _ if launch.is_none() && last.is_none() && !is_only => return None,
            JobState::Finished(_) if !is_only => {
                JobState::Finished(last.map_or(Outcome::Cancelled, outcome_of))
            }
            JobState::Running if launch.is_none() => JobState::Waiting,
            state => state,
        };
        Some(TaskView { id: id.to_owned(), position: None, state, launch, next_start_ms: None })
    }

    /// Its tasks in their order, without the first `skipped`.
    #[must_use]
    pub fn task_views(&self, skipped: usize) -> Box<dyn Iterator<Item = TaskView<'_>> + '_> {
        if self.has_spec() {
            // The ranks that a gang has started without are its last.
            return Box::new((skipped..self.count_used()).map(|position| self.task_at(position)));
        }
        let launched = self.launches.values().map(|launch| launch.task_id.as_str());
        let only = (self.summary().kind == Kind::Task).then_some(self.summary().name.as_str());
        let mut ids: Vec<_> = self.attempts.task_ids().chain(launched).chain(only).collect();
        // Rank 9 comes before rank 10.
        ids.sort_unstable_by_key(|id| (id.len(), *id));
        ids.dedup();
        Box::new(ids.into_iter().skip(skipped).filter_map(|id| self.task(id)))
    }

    /// Its only task.
    #[must_use]
    pub fn only_task(&self) -> Option<TaskView<'_>> {
        let mut tasks = (self.counts().total == 1).then(|| self.task_views(0))?;
        tasks.next().filter(|_| tasks.next().is_none())
    }
}
