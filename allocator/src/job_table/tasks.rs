//! The tasks of a job, each with its state and attempts.

use super::{JobTable, entry::Entry, result};
use crate::{convert::task::state_out, jobs::array::Array, view::state_seen};
use headroom_allocator_core::{
    ids::{FrameworkId, TaskHandle},
    machine::State,
};
use headroom_proto::v1::{
    JobKind, JobRecord, JobState, JobTask, JobTaskEnd, ListJobTasksResponse, TaskAttempt,
    TaskRecord,
};

/// Maximum number of attempts that are listed of one task: the latest.
const MAX_LISTED_ATTEMPTS: usize = 20;
/// Maximum number of tasks that one page looks at for a filter.
const MAX_SCANNED: usize = 10_000;

/// Consecutive tasks of a job.
enum Part {
    Array(Box<Array>),
    One(Box<JobTask>),
    /// A task that its client launches.
    Launched(String),
}

/// All tasks of a job, in its order.
pub(super) struct Tasks<'a> {
    entry: &'a Entry,
    parts: Vec<Part>,
}

impl Part {
    fn count(&self) -> usize {
        if let Self::Array(array) = self { array.count() } else { 1 }
    }

    fn position(&self, task_id: &str) -> Option<usize> {
        match self {
            Self::Array(array) => array.position(task_id),
            Self::One(one) => one.task.as_ref().filter(|task| task.task_id == task_id).map(|_| 0),
            Self::Launched(id) => (id == task_id).then_some(0),
        }
    }

    /// The task as far as its description says, and its end; `None`: it has no description.
    fn task(&self, position: usize) -> (TaskRecord, Option<JobTaskEnd>) {
        let mut task = TaskRecord::default();
        let end = match self {
            Self::Array(array) => {
                (task.task_id, task.index) = (array.task_id(position), Some(array.index(position)));
                task.failures = array.failures(position);
                Some(array.end(position))
            }
            Self::One(one) => {
                task.task_id = one.task.as_ref().map(|it| it.task_id.clone()).unwrap_or_default();
                task.service.clone_from(&one.service);
                task.failures = one.recent_failures.map_or(0, |failures| failures.count);
                task.next_start_ms = one.next_ms.filter(|next_ms| *next_ms > 0);
                Some(one.end())
            }
            Self::Launched(id) => {
                task.task_id.clone_from(id);
                None
            }
        };
        (task, end)
    }
}

impl<'a> Tasks<'a> {
    pub(super) fn of(entry: &'a Entry, state: Option<&State>) -> Self {
        let part = |one: JobTask| match Array::of(&one) {
            Some(array) => Part::Array(array.into()),
            None => Part::One(one.into()),
        };
        let parts = match entry.job() {
            Some(job) => job.tasks.into_iter().map(part).collect(),
            None => launched_ids(entry, state).into_iter().map(Part::Launched).collect(),
        };
        Self { entry, parts }
    }

    fn count(&self) -> usize {
        self.parts.iter().map(Part::count).sum()
    }

    pub(super) fn contains(&self, task_id: &str) -> bool {
        self.parts.iter().any(|part| part.position(task_id).is_some())
    }

    fn record(&self, state: &State, part: &Part, position: usize) -> TaskRecord {
        let (entry, (mut task, end)) = (self.entry, part.task(position));
        let finished = entry.attempts.of_task(&task.task_id).rev().take(MAX_LISTED_ATTEMPTS);
        task.attempts = finished.collect();
        task.attempts.reverse();
        let last = task.attempts.last().cloned();
        let launch = entry.launch_of(state, &task.task_id);
        let retry = entry.retry_of(state, &task.task_id);
        let is_single = end.is_none() && entry.record().kind() == JobKind::Task;
        task.set_state(match end {
            Some(JobTaskEnd::Succeeded) => JobState::Succeeded,
            Some(JobTaskEnd::Failed) => JobState::Failed,
            Some(JobTaskEnd::Stopped) => JobState::Cancelled,
            None if entry.is_finished() && is_single => entry.record().state(),
            None if entry.is_finished() => {
                last.as_ref().map_or(JobState::Cancelled, result::state_after)
            }
            _ if !entry.holds_name() => JobState::Cancelling,
            _ if retry.is_some() => JobState::Failing,
            _ if launch.is_some() => JobState::Running,
            _ if task.next_start_ms.is_some() => JobState::Scheduled,
            _ => JobState::Waiting,
        });
        task.next_start_ms = retry.flatten().or(task.next_start_ms);
        if task.state().is_final() {
            let of_job = entry.record().result.clone().filter(|_| is_single);
            task.result = of_job.or_else(|| Some(result::of_task(task.state(), last)));
            task.next_start_ms = None;
        }
        task.attempts.extend(launch.and_then(|handle| active_attempt(entry, state, handle)));
        task
    }
}

fn launched_ids(entry: &Entry, state: Option<&State>) -> Vec<String> {
    let active = entry.active.keys().filter_map(|handle| state?.tasks.by_handle.get(handle));
    let mut ids: Vec<_> = entry.attempts.task_ids().map(str::to_owned).collect();
    ids.extend(active.map(|task| task.name.to_string()));
    ids.extend((entry.record().kind() == JobKind::Task).then(|| entry.record().name.clone()));
    // Rank 9 comes before rank 10.
    ids.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
    ids.dedup();
    ids
}

fn active_attempt(entry: &Entry, state: &State, handle: TaskHandle) -> Option<TaskAttempt> {
    let task = state.tasks.by_handle.get(&handle)?;
    Some(TaskAttempt {
        task_id: entry.batch_tasks.get(&handle).map_or(&*task.name, |id| id).to_owned(),
        framework_id: task.framework.to_string(),
        start_id: handle.to_string(),
        agent_id: task.agent.to_string(),
        hostname: state.agents.get(task.agent)?.node.hostname.clone(),
        started_ms: *entry.active.get(&handle)?,
        state: state_out(state_seen(state, task)).into(),
        ..TaskAttempt::default()
    })
}

impl JobTable {
    /// Empty if there is no such job.
    #[must_use]
    pub fn record(&self, state: &State, number: u64) -> JobRecord {
        self.jobs.get(&number).map(|entry| entry.view(state)).unwrap_or_default()
    }

    /// The task with this ID, or without one the job's only task.
    #[must_use]
    pub fn task(&self, state: &State, number: u64, task_id: Option<&str>) -> Option<TaskRecord> {
        let entry = self.jobs.get(&number)?;
        if task_id.is_none() && entry.record().counts.is_some_and(|counts| counts.total > 1) {
            return None;
        }
        let tasks = Tasks::of(entry, Some(state));
        let (part, position) = match task_id {
            Some(id) => tasks.parts.iter().find_map(|part| Some((part, part.position(id)?)))?,
            None => (tasks.parts.first().filter(|_| tasks.count() == 1)?, 0),
        };
        Some(tasks.record(state, part, position))
    }

    /// At most `most` tasks from the position `page` on, in one of `states` unless that is empty.
    #[must_use]
    pub fn tasks(
        &self,
        state: &State,
        number: u64,
        states: &[i32],
        (page, most): (usize, usize),
    ) -> ListJobTasksResponse {
        let mut listed = ListJobTasksResponse::default();
        let Some(entry) = self.jobs.get(&number) else { return listed };
        let tasks = Tasks::of(entry, Some(state));
        let all = tasks.parts.iter().flat_map(|part| (0..part.count()).map(move |at| (part, at)));
        for (at, (part, position)) in all.enumerate().skip(page) {
            if listed.tasks.len() == most || at - page == MAX_SCANNED {
                listed.next_page = at as u64;
                break;
            }
            let task = tasks.record(state, part, position);
            listed
                .tasks
                .extend((states.is_empty() || states.contains(&task.state)).then_some(task));
        }
        listed
    }

    /// A finished attempt in a framework: the one with this start, or else the task's last.
    #[must_use]
    pub fn attempt(&self, id: FrameworkId, task_id: &str, start_id: &str) -> Option<TaskAttempt> {
        let attempts = self.jobs.get(&self.of_framework(id)?)?.attempts.of_task(task_id);
        let id = id.to_string();
        let mut launched =
            attempts.rev().filter(|it| it.framework_id == id && !it.start_id.is_empty());
        launched.find(|attempt| start_id.is_empty() || attempt.start_id == start_id)
    }

    /// The launch of a task in a framework's job that has not exited, also if the framework is gone.
    #[must_use]
    pub fn launch(&self, state: &State, id: FrameworkId, task_id: &str) -> Option<TaskHandle> {
        self.jobs.get(&self.of_framework(id)?)?.launch_of(state, task_id)
    }

    /// The user and the principal that a framework's job belongs to.
    #[must_use]
    pub fn ownership(&self, id: FrameworkId) -> Option<(String, String)> {
        let record = self.jobs.get(&self.of_framework(id)?)?.record();
        Some((record.user.clone(), record.principal.clone()))
    }
}
