//! `headroom job list` and `status`.

use std::collections::BTreeMap;

use clap::Args;
use headroom_proto::v1::{
    Cluster, FrameworkState, JobTaskEnd, JobTaskState, Milestone, TaskInstance, TaskState,
    WhyRequest,
};
use jiff::{Timestamp, tz::TimeZone};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::output::{self, Output, Tone};
use crate::run::plan;
use crate::state;
use crate::table::{self, Column, Item};

const PREFIX: &str = "job-";

/// Show the tasks of a job: where they run, and what they wait for
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// The job's name
    #[arg(value_name = "JOB")]
    job: String,
}

/// What a task does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It has no place.
    Waits,
    Has(TaskState),
    Over(JobTaskEnd),
}

#[derive(Debug, Serialize)]
pub(super) struct Task {
    pub(super) id: String,
    pub(super) service: String,
    #[serde(serialize_with = "as_word")]
    pub(super) state: State,
    pub(super) hostname: String,
    /// How often it has failed.
    failures: u32,
    /// What it waits for before it can start.
    after: Vec<String>,
    /// Its next start by its schedule, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_ms: Option<u64>,
    /// It still runs by an earlier description.
    pub(super) outdated: bool,
    /// Its new description has not proved to be well yet.
    pub(super) on_trial: bool,
    /// Whether its CPUs and its memory follow their use.
    #[serde(skip)]
    pub(super) follows_use: [bool; 2],
}

#[derive(Debug, Serialize)]
pub(crate) struct Known {
    pub(super) name: String,
    /// Of `headroom job run`, not of `headroom run`.
    #[serde(skip)]
    pub(super) is_project: bool,
    pub(crate) framework_id: String,
    /// The role that its resources count for.
    pub(super) role: String,
    #[serde(skip)]
    pub(super) is_spread: bool,
    /// Why it went back from its last change.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) undone: String,
    pub(super) tasks: Vec<Task>,
}

#[derive(Serialize)]
struct Listing {
    jobs: Vec<Known>,
}

/// The tasks that have not ended, by framework and ID.
type Places<'a> = BTreeMap<(&'a str, &'a str), &'a TaskInstance>;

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

    fn tone(self) -> Tone {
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

impl Known {
    fn of(framework: &FrameworkState, places: &Places<'_>) -> Self {
        let task = |one: &JobTaskState| {
            let place = places.get(&(framework.framework_id.as_str(), one.task_id.as_str()));
            let state = match (one.end(), place) {
                (JobTaskEnd::Unspecified, Some(task)) => State::Has(task.state()),
                (JobTaskEnd::Unspecified, None) => State::Waits,
                (end, _) => State::Over(end),
            };
            Task {
                id: one.task_id.clone(),
                service: one.service.clone(),
                state,
                hostname: place.map(|task| task.hostname.clone()).unwrap_or_default(),
                failures: one.failures,
                after: if state == State::Waits { after(one) } else { Vec::new() },
                next_ms: one.next_ms.filter(|next_ms| *next_ms > 0),
                outdated: one.outdated,
                on_trial: one.is_on_trial,
                follows_use: [one.cpus_follow_use, one.memory_follows_use],
            }
        };
        Self {
            name: name(&framework.name).to_owned(),
            is_project: framework.name.starts_with(PREFIX),
            framework_id: framework.framework_id.clone(),
            role: framework.role.clone(),
            is_spread: framework.job_is_spread,
            undone: framework.job_undone.clone(),
            tasks: framework.job_tasks.iter().map(task).collect(),
        }
    }

    /// Whether no task starts again.
    pub(super) fn is_over(&self) -> bool {
        self.tasks.iter().all(|task| matches!(task.state, State::Over(_)))
    }

    /// Whether each task runs or has ended.
    pub(super) fn is_up(&self) -> bool {
        let is_up = |state| matches!(state, State::Has(TaskState::Running) | State::Over(_));
        self.tasks.iter().all(|task| is_up(task.state) && !task.outdated)
    }
}

fn after(one: &JobTaskState) -> Vec<String> {
    let word = |after: &headroom_proto::v1::After| match after.milestone() {
        Milestone::Healthy => format!("{} is healthy", after.task_id),
        Milestone::Succeeded => format!("{} has ended", after.task_id),
        Milestone::Unspecified | Milestone::Started => after.task_id.clone(),
    };
    let home = (!one.home.is_empty()).then(|| format!("room on {}", one.home));
    one.after.iter().map(word).chain(home).collect()
}

pub(super) fn framework_name(job: &str) -> String {
    format!("{PREFIX}{job}")
}

/// Frameworks of `headroom run` and `gang` are named after their tasks.
fn name(framework: &str) -> &str {
    let mut prefixes = [PREFIX, plan::PREFIX, plan::GANG_PREFIX].into_iter();
    prefixes.find_map(|prefix| framework.strip_prefix(prefix)).unwrap_or(framework)
}

fn id_of(task: &TaskInstance) -> (&str, &str) {
    (&task.framework_id, &task.task_id)
}

/// All jobs, by name.
pub(super) async fn all(client: &Client) -> Result<Vec<Known>, Failure> {
    Ok(all_in(&client.cluster_and_jobs().await?))
}

pub(super) fn all_in(cluster: &Cluster) -> Vec<Known> {
    let place = |task| (id_of(task), task);
    let places = cluster.tasks.iter().map(place).collect();
    let with_job = cluster.frameworks.iter().filter(|framework| framework.has_job);
    let mut jobs: Vec<_> = with_job.map(|framework| Known::of(framework, &places)).collect();
    jobs.sort_by(|a, b| a.name.cmp(&b.name));
    jobs
}

/// The project with this name.
pub(super) fn project_in(cluster: &Cluster, name: &str) -> Option<Known> {
    all_in(cluster).into_iter().find(|known| known.is_project && known.name == name)
}

/// The job with this name.
pub(crate) async fn one(client: &Client, name: &str) -> Result<Known, Failure> {
    one_in(&client.cluster_and_jobs().await?, name)
}

pub(super) fn one_in(cluster: &Cluster, name: &str) -> Result<Known, Failure> {
    let found = all_in(cluster).into_iter().find(|known| known.name == name);
    found.ok_or_else(|| Failure::NotFound {
        kind: "job",
        name: name.to_owned(),
        next: "`headroom job list` has all that run, `headroom ps -a` the tasks of ended ones"
            .into(),
    })
}

/// The highest rank leaves a narrow terminal first.
const JOBS: [Column; 4] = [
    Column::name("JOB", 12, 0),
    Column::figure("RUNNING", 0),
    Column::figure("TASKS", 1),
    Column::name("NODE", 8, 2),
];

pub(super) async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let jobs = all(client).await?;
    if jobs.is_empty() && !output.json {
        return output.line("no jobs; `headroom job run` starts a compose.yaml");
    }
    let row = |job: &Known| {
        let runs = |task: &&Task| task.state == State::Has(TaskState::Running);
        let running = job.tasks.iter().filter(runs).count();
        let mut nodes: Vec<_> = job.tasks.iter().map(|task| task.hostname.as_str()).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| !node.is_empty());
        let tone = if job.is_up() { Tone::Good } else { Tone::Attention };
        let plain = |text: String| (text, Tone::Plain);
        let cells: [Item; JOBS.len()] = [
            (job.name.clone(), Tone::Strong),
            (running.to_string(), tone),
            plain(job.tasks.len().to_string()),
            plain(nodes.join(", ")),
        ];
        cells.to_vec()
    };
    let rows = jobs.iter().map(row).collect();
    let text = || table::print(&JOBS, rows, table::room(), output);
    output.either(&Listing { jobs }, text)
}

const TASKS: [Column; 5] = [
    Column::name("TASK", 12, 0),
    Column::word("STATE", 0),
    Column::name("NODE", 8, 2),
    Column::figure("FAILURES", 3),
    Column::sentence("AFTER", 12, 1),
];

pub(super) async fn status(
    args: &StatusArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let job = one(client, &args.job).await?;
    let row = |task: &Task| {
        let plain = |text: String| (text, Tone::Plain);
        let failures = if task.failures > 0 { task.failures.to_string() } else { String::new() };
        let cells: [Item; TASKS.len()] = [
            (task.id.clone(), Tone::Strong),
            (task.state.word(), task.state.tone()),
            plain(task.hostname.clone()),
            plain(failures),
            plain(task.next_ms.map_or_else(|| task.after.join(", "), time)),
        ];
        cells.to_vec()
    };
    output.either(&job, || {
        let table =
            table::print(&TASKS, job.tasks.iter().map(row).collect(), table::room(), output);
        match job.undone.as_str() {
            "" => table,
            why => format!("{table}\n\nThe last change was undone: {why}."),
        }
    })
}

/// In this machine's time zone.
pub(super) fn time(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = time.map(|time| time.to_zoned_datetime(TimeZone::system()));
    time.map(|time| time.strftime("%Y-%m-%d %H:%M").to_string()).unwrap_or_default()
}

/// Says what the first task without a place waits for.
pub(super) async fn explain(job: &Known, client: &Client) {
    let request = WhyRequest { subject: job.framework_id.clone() };
    if let Ok(answer) = client.operator().why(request).await {
        output::note(answer.into_inner().summary);
    }
}
