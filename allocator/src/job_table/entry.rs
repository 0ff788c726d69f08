//! One job in the table: what is stored of it, and what follows from its description and its active launches.

use super::attempts::Attempts;
use crate::jobs::{array::Array, description};
use headroom_allocator_core::{
    command::FrameworkInfo,
    ids::{FrameworkId, TaskHandle},
    machine::State,
    tasks::TaskState,
};
use headroom_proto::{
    jobs::{COMPOSE_PREFIX, GANG_PREFIX},
    v1::{Job, JobCounts, JobKind, JobRecord, JobState, JobTask, JobTaskEnd},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const MAX_COMMAND_CHARS: usize = 200;
const MAX_LABELS_BYTES: usize = 4 << 10;
const MAX_NODES: usize = 10;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Stored {
    /// Its state is unspecified until it is cancelled or finished.
    #[prost(message, required, tag = "1")]
    pub(super) record: JobRecord,
    /// The numbers of its frameworks, the latest last.
    #[prost(uint64, repeated, tag = "2")]
    pub(super) frameworks: Vec<u64>,
    /// As in [`FrameworkInfo::job`]. While it has a framework, only that is stored with it.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) description: Vec<u8>,
    /// Grows with each submission and retry of any job.
    #[prost(uint64, tag = "4")]
    pub(super) sequence: u64,
    /// The URIs of its input files.
    #[prost(string, repeated, tag = "5")]
    pub(super) inputs: Vec<String>,
    #[prost(uint64, tag = "6")]
    pub(super) request_id: u64,
}

#[derive(Debug, Default)]
pub(super) struct Entry {
    pub(super) stored: Stored,
    /// Its framework, while the core has that.
    pub(super) framework: Option<FrameworkId>,
    /// Its launches that have not exited, each with the time when it began to run.
    pub(super) active: BTreeMap<TaskHandle, Option<u64>>,
    /// Of those that are batches: the task that runs.
    pub(super) batch_tasks: BTreeMap<TaskHandle, String>,
    pub(super) attempts: Attempts,
    pub(super) lines: Arc<[String]>,
    /// What its client has reported as its result.
    pub(super) reported_exit_code: Option<u32>,
    pub(super) restarts_for_ever: bool,
    /// When it had its last `job.failing` event.
    pub(super) reported_failing_ms: Option<u64>,
    is_paused: bool,
    /// Its tasks that have failed and start again, each with the time of that start.
    retrying: Vec<(String, Option<u64>)>,
}

impl Entry {
    pub(super) const fn record(&self) -> &JobRecord {
        &self.stored.record
    }

    pub(super) fn is_finished(&self) -> bool {
        self.record().state().is_final()
    }

    /// Whether it is neither finished nor cancelled.
    pub(super) fn holds_name(&self) -> bool {
        self.record().state() == JobState::Unspecified
    }

    pub(super) fn frameworks(&self) -> impl Iterator<Item = FrameworkId> {
        self.stored.frameworks.iter().copied().map(FrameworkId::from_number)
    }

    /// `None`: its client launches its tasks.
    pub(super) fn job(&self) -> Option<Job> {
        description::decode(&self.stored.description).ok().map(|(_, job)| job)
    }

    /// Takes over what its framework says now. Returns whether the record has to be stored.
    pub(super) fn describe(&mut self, info: &FrameworkInfo) -> bool {
        self.stored.description.clone_from(&info.job);
        let (framework, job) = description::decode(&info.job).ok().unzip();
        if let Some(job) = &job {
            self.stored.inputs = job.inputs().map(str::to_owned).collect();
        }
        let record = &mut self.stored.record;
        record.priority = framework.map_or(0, |framework| framework.priority);
        let before = (record.user.clone(), record.principal.clone());
        (record.user, record.principal) = (info.user.clone(), info.principal.clone());
        record.role = info.roles.join(", ");
        record.set_kind(kind(&info.name, job.as_ref()));
        if let Some(job) = job {
            self.summarise(job);
        }
        before != (info.user.clone(), info.principal.clone())
    }

    fn summarise(&mut self, job: Job) {
        let record = &mut self.stored.record;
        record.counts = Some(counts(&job));
        let open = job.tasks.iter().filter(|one| one.end() == JobTaskEnd::Unspecified);
        self.restarts_for_ever = open.clone().any(|one| one.always || !one.schedule.is_empty());
        let times = open.clone().filter_map(|one| one.next_ms.filter(|next_ms| *next_ms > 0));
        record.next_start_ms = times.min().filter(|_| !job.is_paused);
        let retrying = open.filter(|one| one.next_ms.is_none_or(|next_ms| next_ms == 0));
        let retrying = retrying.filter_map(|one| {
            Some((one.task.as_ref()?.task_id.clone(), one.recent_failures?.next_start_ms))
        });
        (self.retrying, self.is_paused) = (retrying.collect(), job.is_paused);
        record.failures = job.tasks.iter().filter_map(|one| Some(one.recent_failures?.count)).sum();
        if let [one] = &job.tasks[..] {
            record.command = command_line(one);
            record.labels = labels(one);
        }
        record.waits_for = job.earlier;
    }

    /// When a task starts again whose last attempt has failed. `None`: it is not in that state. It stays there until
    /// its next attempt runs, because a start that the node refuses each time would flicker between both states.
    pub(super) fn retry_of(&self, state: &State, task_id: &str) -> Option<Option<u64>> {
        let (_, next_ms) = self.retrying.iter().find(|(id, _)| id == task_id)?;
        let has_failed = self.attempts.of_task(task_id).next_back()?.exit_code != Some(0);
        match self.launch_of(state, task_id) {
            _ if !has_failed => None,
            Some(handle) => {
                (state.tasks.by_handle.get(&handle)?.state == TaskState::Staging).then_some(None)
            }
            None => Some(*next_ms),
        }
    }

    /// The launch of a task that has not exited. If it has several, the latest.
    pub(super) fn launch_of(&self, state: &State, task_id: &str) -> Option<TaskHandle> {
        let is_active = |handle: &TaskHandle| self.active.contains_key(handle);
        if let Some((handle, _)) = self.batch_tasks.iter().find(|(_, id)| *id == task_id) {
            return Some(*handle);
        }
        match self.framework.and_then(|id| state.frameworks.get(&id)) {
            Some(framework) => framework.tasks.get(task_id).copied().filter(is_active),
            None => self.active.keys().rev().copied().find(|handle| {
                state.tasks.by_handle.get(handle).is_some_and(|task| &*task.name == task_id)
            }),
        }
    }

    /// The record, with what only a live job has.
    pub(super) fn view(&self, state: &State) -> JobRecord {
        let mut record =
            JobRecord { last_attempt: self.attempts.last().map(Box::new), ..self.record().clone() };
        if self.is_finished() {
            return record;
        }
        let counts = record.counts.get_or_insert_default();
        counts.running = self.active.len() as u32;
        let over = counts.succeeded + counts.failed + counts.cancelled;
        if self.stored.description.is_empty() {
            counts.total = counts.running.max(1);
        }
        counts.waiting = counts.total.saturating_sub(over + counts.running);
        let agents = self.active.keys().filter_map(|it| Some(state.tasks.by_handle.get(it)?.agent));
        let agents: BTreeSet<_> = agents.collect();
        let nodes = agents.into_iter().filter_map(|agent| state.agents.get(agent)).take(MAX_NODES);
        record.nodes = nodes.map(|agent| agent.node.hostname.clone()).collect();
        record.next_start_ms = self.next_retry(state).flatten().or(record.next_start_ms);
        record.set_state(self.live_state(state));
        record
    }

    fn next_retry(&self, state: &State) -> Option<Option<u64>> {
        self.retrying.iter().filter_map(|(id, _)| self.retry_of(state, id)).min()
    }

    /// For a job that has not finished.
    pub(super) fn live_state(&self, state: &State) -> JobState {
        match () {
            () if !self.holds_name() => JobState::Cancelling,
            () if self.is_paused => JobState::Paused,
            () if self.next_retry(state).is_some() => JobState::Failing,
            () if !self.active.is_empty() => JobState::Running,
            () if self.record().next_start_ms.is_some() => JobState::Scheduled,
            () => JobState::Waiting,
        }
    }
}

fn kind(framework: &str, job: Option<&Job>) -> JobKind {
    let has = |is_so: fn(&JobTask) -> bool| job.is_some_and(|job| job.tasks.iter().any(is_so));
    match () {
        () if framework.starts_with(COMPOSE_PREFIX) => JobKind::Compose,
        () if framework.starts_with(GANG_PREFIX) => JobKind::Gang,
        () if job.is_some_and(|job| job.gang.is_some()) => JobKind::Gang,
        () if has(|one| !one.schedule.is_empty()) => JobKind::Cron,
        () if has(|one| one.first_index.is_some()) => JobKind::Array,
        () if has(|one| one.always) => JobKind::Service,
        () => JobKind::Task,
    }
}

/// Without those that run or wait.
pub(super) fn counts(job: &Job) -> JobCounts {
    let mut counts = JobCounts::default();
    for one in &job.tasks {
        let array = Array::of(one);
        let count_of = |end| {
            array.as_ref().map_or(usize::from(one.end() == end), |array| array.count_of(end)) as u32
        };
        counts.total += array.as_ref().map_or(1, Array::count) as u32;
        counts.succeeded += count_of(JobTaskEnd::Succeeded);
        counts.failed += count_of(JobTaskEnd::Failed);
        counts.cancelled += count_of(JobTaskEnd::Stopped);
    }
    counts
}

fn labels(one: &JobTask) -> BTreeMap<String, String> {
    let labels = one.task.as_ref().map(|task| &task.labels);
    let bytes: usize =
        labels.into_iter().flatten().map(|(key, value)| key.len() + value.len()).sum();
    labels.filter(|_| bytes <= MAX_LABELS_BYTES).cloned().unwrap_or_default()
}

fn command_line(one: &JobTask) -> String {
    let Some(command) = one.task.as_ref().and_then(|task| task.command.as_ref()) else {
        return String::new();
    };
    let line = if command.shell.is_empty() { &command.argv.join(" ") } else { &command.shell };
    line.chars().take(MAX_COMMAND_CHARS).collect()
}
