//! The jobs of a cluster, and what their tasks do.

use std::collections::BTreeSet;

use headroom_proto::jobs::COMPOSE_PREFIX as PREFIX;
use headroom_proto::v1::{
    Health, JobKind, JobRecord, JobState, JobTaskEnd, JobTaskState, ListJobsRequest,
    ListTaskStartsRequest, Milestone, RecentFailures, TaskInstance, TaskRecord, TaskState,
    WhyRequest,
};
use serde::Serialize;
use tokio::task::JoinSet;

use super::row;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client::{self, TaskPages};
use crate::render::output::{self, Tone};
use crate::{render::state, task_lookup};

/// Of a live array, only so many tasks are listed.
const MAX_LIVE_TASKS: usize = 10_000;
const JOBS_AT_ONCE: usize = 32;

/// What a task does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// It has no place.
    #[default]
    Waits,
    Has(TaskState),
    Over(JobTaskEnd),
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Task {
    pub(super) id: String,
    pub(super) service: String,
    #[serde(serialize_with = "as_word")]
    pub(super) state: State,
    pub(super) hostname: String,
    /// Its line or row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) line: Option<String>,
    /// How often it has failed.
    pub(super) failures: u32,
    /// What it waits for before it can start.
    pub(super) after: Vec<String>,
    /// Its next start by its schedule, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next_ms: Option<u64>,
    /// It still runs by an earlier description.
    pub(super) outdated: bool,
    /// Its new description has not proved to be well yet.
    pub(super) on_trial: bool,
    /// Whether its CPUs and its memory follow their use.
    #[serde(skip)]
    pub(super) follows_use: [bool; 2],
    #[serde(serialize_with = "health_as_word")]
    pub(super) health: Health,
    /// The only node where it can run.
    #[serde(skip)]
    pub(super) home: String,
    /// The IDs of its dependencies.
    #[serde(skip)]
    pub(super) needs: Vec<String>,
    /// Others depend on it, and none requires it.
    #[serde(skip)]
    pub(super) is_optional: bool,
    /// The launch that it replaces has not exited, or its own has exited while it was read.
    #[serde(skip)]
    pub(super) is_changing: bool,
    #[serde(skip)]
    pub(super) recent_failures: Option<RecentFailures>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Known {
    pub(super) name: String,
    pub(crate) framework_id: String,
    /// The role that its resources count for.
    pub(super) role: String,
    pub(super) owner: String,
    #[serde(skip)]
    pub(super) is_spread: bool,
    /// Why it went back from its last change.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) undone: String,
    pub(super) tasks: Vec<Task>,
}

impl State {
    pub(super) fn word(self) -> String {
        match self {
            State::Waits => "waits".to_owned(),
            State::Has(state) => state::state_word(state.into()),
            State::Over(JobTaskEnd::Succeeded) => "finished".to_owned(),
            State::Over(JobTaskEnd::Stopped) => "stopped".to_owned(),
            State::Over(_) => "failed".to_owned(),
        }
    }

    pub(super) fn tone(self) -> Tone {
        match self {
            State::Has(state) => state::tone(state.into()),
            State::Waits | State::Over(JobTaskEnd::Failed) => Tone::Attention,
            State::Over(_) => Tone::Faint,
        }
    }
}

fn as_word<S: serde::Serializer>(state: &State, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&state.word())
}

pub(super) const fn health_word(health: Health) -> Option<&'static str> {
    match health {
        Health::Unspecified => None,
        Health::Starting => Some("starting"),
        Health::Healthy => Some("healthy"),
        Health::Unhealthy => Some("unhealthy"),
    }
}

fn health_as_word<S: serde::Serializer>(health: &Health, serializer: S) -> Result<S::Ok, S::Error> {
    health_word(*health).serialize(serializer)
}

impl Task {
    /// `instance`: what the allocator knows of its active attempt, if that was asked.
    fn of(job: &JobRecord, mut task: TaskRecord, instance: Option<&TaskInstance>) -> Self {
        let (line, last, details) =
            (row::text(&job.columns, &task), task.attempts.pop(), task.details.take());
        let state = match (task.state(), &last) {
            (JobState::Succeeded, _) => State::Over(JobTaskEnd::Succeeded),
            (JobState::Failed, _) => State::Over(JobTaskEnd::Failed),
            (JobState::Cancelled, _) => State::Over(JobTaskEnd::Stopped),
            (_, Some(last)) if last.finished_ms.is_none() => State::Has(last.state()),
            _ => State::Waits,
        };
        let has_node = matches!(state, State::Has(_)) || job.state().is_final();
        let one = details.unwrap_or(JobTaskState { failures: task.failures, ..Default::default() });
        Self {
            id: task.task_id,
            service: task.service,
            state,
            hostname: last.filter(|_| has_node).map(|last| last.hostname).unwrap_or_default(),
            line,
            failures: one.failures,
            after: if state == State::Waits { after(job, &one) } else { Vec::new() },
            next_ms: one.next_ms.filter(|next_ms| *next_ms > 0),
            outdated: one.outdated,
            on_trial: one.is_on_trial,
            follows_use: [one.cpus_follow_use, one.memory_follows_use],
            health: instance.map(TaskInstance::health).unwrap_or_default(),
            needs: one.after.into_iter().map(|after| after.task_id).collect(),
            home: one.home,
            is_optional: false,
            is_changing: false,
            recent_failures: one.recent_failures,
        }
    }

    /// Whether it runs by its present description, or has ended.
    pub(super) const fn is_up(&self) -> bool {
        matches!(self.state, State::Has(TaskState::Running) | State::Over(_)) && !self.outdated
    }
}

impl Known {
    /// Without its tasks.
    pub(super) fn of_record(job: &JobRecord) -> Self {
        let JobRecord { name, framework_id, role, owner, is_spread, rolled_back, .. } = job.clone();
        Self { name, framework_id, role, owner, is_spread, undone: rolled_back, tasks: Vec::new() }
    }

    pub(super) async fn read(client: &Client, job: &JobRecord) -> Result<Self, Failure> {
        let (mut pages, mut records) =
            (TaskPages::new(job_client::numbered(job.number), &[]), Vec::new());
        while (job.state().is_final() || records.len() < MAX_LIVE_TASKS)
            && let Some(page) = pages.next(client).await?
        {
            records.extend(page);
        }
        let needed = |is_optional| -> BTreeSet<_> {
            let all = records.iter().flat_map(|task| &task.details).flat_map(|one| &one.after);
            all.filter(|after| after.is_optional == is_optional)
                .map(|after| after.task_id.clone())
                .collect()
        };
        let (optional, mut known) = (&needed(true) - &needed(false), Self::of_record(job));
        let doubled = if job.kind() == JobKind::Compose {
            doubled(client, job).await
        } else {
            BTreeSet::new()
        };
        for task in records {
            // The tasks of arrays and gangs have no health.
            let active = task
                .attempts
                .last()
                .filter(|it| it.finished_ms.is_none() && task.details.is_some());
            let instance = match active {
                Some(active) => task_lookup::instance(client, active).await,
                None => None,
            };
            let is_changing =
                doubled.contains(&task.task_id) || active.is_some() && instance.is_none();
            let is_optional = optional.contains(&task.task_id);
            known.tasks.push(Task {
                is_optional,
                is_changing,
                ..Task::of(job, task, instance.as_ref())
            });
        }
        Ok(known)
    }

    /// The same for many jobs, in their order. Finished ones get no tasks.
    pub(super) async fn read_live(
        client: &Client,
        jobs: &[JobRecord],
    ) -> Result<Vec<Self>, Failure> {
        let mut all = Vec::new();
        for some in jobs.chunks(JOBS_AT_ONCE) {
            let mut reads = JoinSet::new();
            for (at, job) in
                some.iter().cloned().enumerate().filter(|(_, job)| !job.state().is_final())
            {
                let (at, client) = (all.len() + at, client.clone());
                reads.spawn(async move { (at, Self::read(&client, &job).await) });
            }
            all.extend(some.iter().map(Self::of_record));
            for (at, known) in reads.join_all().await {
                all[at] = known?;
            }
        }
        Ok(all)
    }

    /// The node that a job on one node is on, or waits for.
    pub(super) fn node(&self) -> Option<&str> {
        let names = self.tasks.iter().flat_map(|task| [&task.home, &task.hostname]);
        names.map(String::as_str).find(|name| !name.is_empty() && !self.is_spread)
    }
}

/// The tasks that run twice, because the launch that one replaces has not exited.
async fn doubled(client: &Client, job: &JobRecord) -> BTreeSet<String> {
    let request = ListTaskStartsRequest { framework_id: job.framework_id.clone() };
    let starts = client.operator().list_task_starts(request).await.map(|it| it.into_inner().starts);
    let active =
        starts.into_iter().flatten().filter(|start| start.end.is_none()).map(|start| start.task_id);
    let mut seen = BTreeSet::new();
    active.filter(|task_id| !seen.insert(task_id.clone())).collect()
}

fn after(job: &JobRecord, one: &JobTaskState) -> Vec<String> {
    let word = |after: &headroom_proto::v1::After| match after.milestone() {
        Milestone::Healthy => format!("{} is healthy", after.task_id),
        Milestone::Succeeded => format!("{} has ended", after.task_id),
        Milestone::Unspecified | Milestone::Started => after.task_id.clone(),
    };
    let home = (!one.home.is_empty()).then(|| format!("capacity on {}", one.home));
    let is_named = |name: &String| one.after.iter().any(|after| after.task_id == *name);
    let earlier = job
        .waits_for
        .iter()
        .filter(|it| !is_named(&it.name))
        .map(|it| format!("{} has ended", it.name));
    one.after.iter().map(word).chain(earlier).chain(home).collect()
}

pub(super) fn framework_name(job: &str) -> String {
    format!("{PREFIX}{job}")
}

/// The live project with this name, of whichever user.
pub(super) async fn project(client: &Client, name: &str) -> Result<Option<Known>, Failure> {
    let request = ListJobsRequest {
        name: name.to_owned(),
        kinds: vec![JobKind::Compose.into()],
        ..Default::default()
    };
    let (mut jobs, _) = job_client::list(client, request, 1).await?;
    jobs.retain(|job| job.state() != JobState::Cancelling);
    Ok(Known::read_live(client, &jobs).await?.pop())
}

/// Says what the first task without a place waits for.
pub(super) async fn explain(job: &Known, client: &Client) {
    let request = WhyRequest { subject: job.framework_id.clone() };
    if let Ok(answer) = client.operator().why(request).await {
        output::note(answer.into_inner().summary);
    }
}
