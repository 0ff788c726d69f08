//! The jobs of a cluster, and what their tasks do.

use std::collections::{BTreeMap, BTreeSet};

use headroom_proto::jobs::{COMPOSE_PREFIX as PREFIX, job_name};
use headroom_proto::v1::{
    Cluster, FrameworkState, Health, JobKind, JobRecord, JobState, JobTaskEnd, JobTaskState,
    Milestone, RecentFailures, TaskInstance, TaskRecord, TaskState, WhyRequest,
};
use serde::Serialize;

use crate::client::Client;
use crate::output::{self, Tone};
use crate::state;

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
    /// The launch that it replaces has not exited.
    #[serde(skip)]
    pub(super) has_predecessor: bool,
    #[serde(skip)]
    pub(super) recent_failures: Option<RecentFailures>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Known {
    pub(super) name: String,
    /// Of `headroom job run`, not of `headroom run`.
    #[serde(skip)]
    pub(super) is_project: bool,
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

/// The launches that have not ended, by framework and task ID, the newest last.
type Places<'a> = BTreeMap<(&'a str, &'a str), Vec<&'a TaskInstance>>;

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
    fn of(one: &JobTaskState, launches: &[&TaskInstance], is_optional: bool) -> Self {
        let place = launches.last();
        let state = match (one.end(), place) {
            (JobTaskEnd::Unspecified, Some(task)) => State::Has(task.state()),
            (JobTaskEnd::Unspecified, None) => State::Waits,
            (end, _) => State::Over(end),
        };
        Self {
            id: one.task_id.clone(),
            service: one.service.clone(),
            state,
            hostname: place.map(|task| task.hostname.clone()).unwrap_or_default(),
            line: None,
            failures: one.failures,
            after: if state == State::Waits { after(one) } else { Vec::new() },
            next_ms: one.next_ms.filter(|next_ms| *next_ms > 0),
            outdated: one.outdated,
            on_trial: one.is_on_trial,
            follows_use: [one.cpus_follow_use, one.memory_follows_use],
            health: place.map(|task| task.health()).unwrap_or_default(),
            home: one.home.clone(),
            needs: one.after.iter().map(|after| after.task_id.clone()).collect(),
            is_optional,
            has_predecessor: launches.len() > 1,
            recent_failures: one.recent_failures,
        }
    }

    /// Whether it runs by its present description, or has ended.
    pub(super) const fn is_up(&self) -> bool {
        matches!(self.state, State::Has(TaskState::Running) | State::Over(_)) && !self.outdated
    }
}

impl From<TaskRecord> for Task {
    fn from(mut task: TaskRecord) -> Self {
        let last = task.attempts.pop();
        let state = match (task.state(), &last) {
            (JobState::Succeeded, _) => State::Over(JobTaskEnd::Succeeded),
            (JobState::Failed, _) => State::Over(JobTaskEnd::Failed),
            (JobState::Cancelled, _) => State::Over(JobTaskEnd::Stopped),
            (_, Some(last)) if last.finished_ms.is_none() => State::Has(last.state()),
            _ => State::Waits,
        };
        let (hostname, failures) =
            (last.map(|last| last.hostname).unwrap_or_default(), task.failures);
        Self {
            id: task.task_id,
            service: task.service,
            state,
            hostname,
            failures,
            ..Self::default()
        }
    }
}

impl Known {
    /// `live`: what the cluster says of its framework.
    pub(super) fn of_record(job: &JobRecord, live: Option<Self>) -> Self {
        let JobRecord { name, framework_id, role, owner, .. } = job.clone();
        let is_project = job.kind() == JobKind::Compose;
        Self { name, is_project, framework_id, role, owner, ..live.unwrap_or_default() }
    }

    fn of(framework: &FrameworkState, places: &Places<'_>) -> Self {
        let needed = |is_optional| -> BTreeSet<_> {
            let all = framework.job_tasks.iter().flat_map(|one| &one.after);
            all.filter(|after| after.is_optional == is_optional)
                .map(|after| &after.task_id)
                .collect()
        };
        let (optional, required) = (needed(true), needed(false));
        let task = |one: &JobTaskState| {
            let launches = places.get(&(framework.framework_id.as_str(), one.task_id.as_str()));
            let is_optional = optional.contains(&one.task_id) && !required.contains(&one.task_id);
            Task::of(one, launches.map_or(&[], Vec::as_slice), is_optional)
        };
        Self {
            name: job_name(&framework.name).unwrap_or(&framework.name).to_owned(),
            is_project: framework.name.starts_with(PREFIX),
            framework_id: framework.framework_id.clone(),
            role: framework.role.clone(),
            owner: framework.job_owner.clone(),
            is_spread: framework.job_is_spread,
            undone: framework.job_undone.clone(),
            tasks: framework.job_tasks.iter().map(task).collect(),
        }
    }

    /// The node that a job on one node is on, or waits for.
    pub(super) fn node(&self) -> Option<&str> {
        let names = self.tasks.iter().flat_map(|task| [&task.home, &task.hostname]);
        names.map(String::as_str).find(|name| !name.is_empty() && !self.is_spread)
    }
}

fn after(one: &JobTaskState) -> Vec<String> {
    let word = |after: &headroom_proto::v1::After| match after.milestone() {
        Milestone::Healthy => format!("{} is healthy", after.task_id),
        Milestone::Succeeded => format!("{} has ended", after.task_id),
        Milestone::Unspecified | Milestone::Started => after.task_id.clone(),
    };
    let home = (!one.home.is_empty()).then(|| format!("capacity on {}", one.home));
    one.after.iter().map(word).chain(home).collect()
}

pub(super) fn framework_name(job: &str) -> String {
    format!("{PREFIX}{job}")
}

fn id_of(task: &TaskInstance) -> (&str, &str) {
    (&task.framework_id, &task.task_id)
}

/// The jobs whose tasks the allocator starts, by name.
pub(super) fn all_in(cluster: &Cluster) -> Vec<Known> {
    let mut places = Places::new();
    cluster.tasks.iter().for_each(|task| places.entry(id_of(task)).or_default().push(task));
    let with_job = cluster.frameworks.iter().filter(|framework| framework.has_job);
    let mut jobs: Vec<_> = with_job.map(|framework| Known::of(framework, &places)).collect();
    jobs.sort_by(|a, b| a.name.cmp(&b.name));
    jobs
}

pub(super) fn by_framework(cluster: &Cluster) -> BTreeMap<String, Known> {
    all_in(cluster).into_iter().map(|known| (known.framework_id.clone(), known)).collect()
}

/// The project with this name, of whichever user.
pub(super) fn project_in(cluster: &Cluster, name: &str) -> Option<Known> {
    all_in(cluster).into_iter().find(|known| known.is_project && known.name == name)
}

/// Says what the first task without a place waits for.
pub(super) async fn explain(job: &Known, client: &Client) {
    let request = WhyRequest { subject: job.framework_id.clone() };
    if let Ok(answer) = client.operator().why(request).await {
        output::note(answer.into_inner().summary);
    }
}
