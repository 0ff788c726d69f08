//! `headroom inspect`: a job's record, or that of one of its tasks.

mod files;

use clap::Args;
use headroom_proto::json;
use headroom_proto::v1::{
    GetJobRequest, JobRecord, JobState, JobTask, Manifest, TaskAttempt, TaskRecord,
};
use serde::Serialize;

use crate::client::Client;
use crate::commands::job::summary::{self, Attempt, Summary};
use crate::commands::job::time_use::{self, Shown};
use crate::commands::job::{logs, row};
use crate::commands::queue::position::{Position, PositionRecord};
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration, render::state, task_lookup};

/// Maximum number of failed tasks that are listed.
const MAX_FAILED: usize = 10;
const LAST_LINES: u32 = 5;

/// Show a job's state, result and attempts, also after it has finished
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom inspect crunch         your job of this name: the live one, else the newest
  headroom inspect crunch-7       one of its tasks
  headroom inspect ann/crunch     another user's
  headroom inspect 412 --json     by number, with its specification")]
pub(crate) struct InspectArgs {
    /// A job, by name or number, or one of its tasks
    #[arg(value_name = "JOB")]
    name: String,
}

#[derive(Serialize)]
struct Record<'a> {
    name: &'a str,
    owner: &'a str,
    framework_id: &'a str,
    role: &'a str,
    user: &'a str,
    command: &'a str,
    outputs: &'a [String],
    /// Of its successful tasks.
    results: Option<files::Results>,
    #[serde(flatten)]
    summary: Summary,
    /// The task that was named, or the only one, or else the first that have failed or lost a process for lack of memory.
    tasks: Vec<Task>,
    specification: Option<serde_json::Value>,
    /// Of the last attempts of several tasks.
    statistics: Option<time_use::Statistics>,
    /// While it requests resources.
    queue: Option<PositionRecord<'a>>,
}

#[derive(Serialize)]
struct Task {
    task_id: String,
    index: Option<u32>,
    line: Option<String>,
    /// Its cells, by column.
    row: Option<serde_json::Value>,
    state: String,
    exit_code: Option<u32>,
    attempts: Vec<Attempt>,
    /// The first is what `job fetch` copies.
    results: Vec<files::AttemptResults>,
    checkpoint: Option<Checkpoint>,
}

#[derive(Serialize)]
struct Checkpoint {
    /// Null: none is stored.
    saved_ms: Option<u64>,
    size_bytes: u64,
    /// Why the last try to save one has failed.
    problem: Option<String>,
    /// Why the task starts from less than it has written.
    fallback: Option<String>,
}

pub(crate) async fn inspect(
    args: &InspectArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let request = GetJobRequest {
        job: Some(job_client::named(&args.name)),
        with_specification: true,
        attach: false,
    };
    let found = client.jobs().get_job(request).await;
    let found = found.map_err(|status| {
        job_client::failure(client, "cannot find the job", &status, &args.name)
    })?;
    let mut found = found.into_inner();
    let mut specification = found.specification.take();
    // People paste this output into bug reports.
    let described =
        specification.iter_mut().flat_map(|it| &mut it.job).flat_map(|job| &mut job.tasks);
    described
        .filter_map(|one| one.task.as_mut()?.image_mut())
        .for_each(|image| image.login.clear());
    let manifest = found.manifest.take();
    let target = Target::from(found);
    let tasks = shown_tasks(&target, client).await?;
    let job = &target.job;
    let is_waiting =
        job.counts.is_some_and(|counts| counts.waiting > 0) && !target.state().is_final();
    let position = if is_waiting { Position::of_job(job.number, client).await? } else { None };
    if output.json {
        let JobRecord { name, owner, framework_id, role, user, command, outputs, .. } = job;
        let tasks = tasks.into_iter().map(|one| task(&job.columns, one)).collect();
        let summary = job.into();
        return output.json(&Record {
            name,
            owner,
            framework_id,
            role,
            user,
            command,
            outputs,
            results: manifest.as_ref().map(files::Results::from),
            summary,
            tasks,
            specification: specification.and_then(|it| json::to_value(&it, false).ok()),
            statistics: target.statistics.as_deref().map(Into::into),
            queue: position.as_ref().map(Position::record),
        });
    }
    let own = specification
        .and_then(|it| it.job)
        .filter(|job| job.tasks.len() == 1)
        .and_then(|mut job| job.tasks.pop());
    let image = own.as_ref().and_then(|it| it.task.as_ref()?.image());
    let more = [
        ("image", image.map(|image| image.reference.clone()).unwrap_or_default()),
        ("requested", requested(&target, own.as_ref()).unwrap_or_default()),
        ("ports", ports(&target, client).await.unwrap_or_default()),
        (
            "schedule",
            own.map(|it| format!("{} {}", it.schedule, it.time_zone).trim().to_owned())
                .unwrap_or_default(),
        ),
    ];
    let mut fields: Vec<_> = fields(&target, manifest.as_ref()).into_iter().chain(more).collect();
    fields.extend(position.iter().flat_map(Position::fields));
    if let Some(shown) = Shown::of(&target) {
        fields.extend(shown.amounts().into_iter().chain(shown.diagnosis()));
    }
    print(&target, &fields, &tasks, client, output).await
}

async fn print(
    target: &Target,
    fields: &[(&'static str, String)],
    tasks: &[TaskRecord],
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    for (label, text) in fields.iter().filter(|(_, text)| !text.is_empty()) {
        output.line(format!(
            "{} {}",
            output.paint(format!("{label:10}"), Tone::Faint),
            table::clean(text)
        ))?;
    }
    let rows: Vec<_> = tasks.iter().flat_map(|task| &task.attempts).map(cells).collect();
    if !rows.is_empty() {
        output.line(format!("\n{}", table::print(&COLUMNS, rows, table::room(), output)))?;
    }
    for task in tasks {
        let Some(text) = row::text(&target.job.columns, task) else { continue };
        output.line(format!("{}: {}", task.task_id, table::clean(&text)))?;
    }
    for line in target.task.iter().flat_map(files::runs) {
        output.line(table::clean(&line))?;
    }
    let is_failure =
        |task: &&TaskRecord| matches!(task.state(), JobState::Failed | JobState::Failing);
    let Some(failed) = tasks.iter().find(is_failure) else { return Ok(()) };
    let Some(text) = logs::last_failure_of(client, &failed.attempts, LAST_LINES).await else {
        return Ok(());
    };
    output.line(output.paint(format!("\nlast lines of {}:", failed.task_id), Tone::Faint))?;
    text.lines().try_for_each(|line| output.line(format!("  {}", table::clean(line))))
}

async fn shown_tasks(target: &Target, client: &Client) -> Result<Vec<TaskRecord>, Failure> {
    let mut tasks = Vec::from_iter(target.task.clone());
    let wanted = (target.job.counts.unwrap_or_default().failed as usize).min(MAX_FAILED);
    let mut pages = TaskPages::new(target.selector(), &[JobState::Failed, JobState::Failing]);
    while target.task.is_none()
        && (tasks.len() < wanted || target.job.state() == JobState::Failing)
        && let Some(page) = pages.next(client).await?
    {
        tasks.extend(page);
    }
    tasks.truncate(MAX_FAILED);
    Ok(tasks)
}

fn task(columns: &[String], task: TaskRecord) -> Task {
    Task {
        row: row::object(columns, &task),
        state: task.state().word(),
        exit_code: task.result.map(|result| result.exit_code),
        task_id: task.task_id,
        index: task.index,
        line: task.line,
        checkpoint: task.checkpoint.map(|it| Checkpoint {
            saved_ms: it.saved_ms,
            size_bytes: it.size_bytes,
            problem: Some(it.problem).filter(|it| !it.is_empty()),
            fallback: Some(it.fallback).filter(|it| !it.is_empty()),
        }),
        results: task.results.iter().map(files::AttemptResults::from).collect(),
        attempts: task.attempts.into_iter().map(Attempt::from).collect(),
    }
}

fn fields(target: &Target, manifest: Option<&Manifest>) -> [(&'static str, String); 14] {
    let job = &target.job;
    let counts = job.counts.filter(|counts| counts.total > 1);
    let time = |at_ms: Option<u64>| at_ms.map(duration::local_time).unwrap_or_default();
    let state = [job.state().word(), summary::details(job)];
    let task = target.named_task().map(|task| format!("{}, {}", task.task_id, task.state().word()));
    [
        ("job", format!("{} (number {}, {})", job.name, job.number, summary::kind(job))),
        ("state", state.join(": ").trim_end_matches(": ").to_owned()),
        (
            "tasks",
            counts.map(|it| format!("{}: {}", it.total, summary::counts(it))).unwrap_or_default(),
        ),
        ("task", task.unwrap_or_default()),
        ("command", job.command.clone()),
        ("outputs", files::outputs(target, manifest)),
        ("checkpoint", files::checkpoint(target).unwrap_or_default()),
        ("owner", job.owner.clone()),
        ("runs as", if job.user == job.owner { String::new() } else { job.user.clone() }),
        ("role", if job.role == "*" { String::new() } else { job.role.clone() }),
        ("priority", if job.priority == 0 { String::new() } else { job.priority.to_string() }),
        ("submitted", time(Some(job.submitted_ms))),
        ("started", time(job.started_ms)),
        ("finished", time(job.finished_ms)),
    ]
}

/// What each task requests, or else what the last attempt has held.
fn requested(target: &Target, own: Option<&JobTask>) -> Option<String> {
    let Some(wanted) = own.and_then(|it| it.wanted.as_ref()) else {
        return Some(amount::both(target.task.as_ref()?.attempts.last()?.resources.as_ref()?));
    };
    let ports = match wanted.ports {
        0 => String::new(),
        1 => ", 1 port".to_owned(),
        count => format!(", {count} ports"),
    };
    Some(amount::both(wanted.resources.as_ref()?) + &ports)
}

/// Those of the task, while it runs.
async fn ports(target: &Target, client: &Client) -> Option<String> {
    let active = target.task.as_ref()?.attempts.last().filter(|it| it.finished_ms.is_none())?;
    let task = task_lookup::instance(client, active).await?;
    let ports = task.resources?.ports.into_iter().flat_map(|range| range.first..=range.last);
    ports.map(|port| port.to_string()).reduce(|all, one| format!("{all}, {one}"))
}

const COLUMNS: [Column; 8] = [
    Column::name("ATTEMPT OF", 12, 0),
    Column::word("STATE", 0),
    Column::name("NODE", 8, 3),
    Column::word("STARTED", 4),
    Column::number("RAN", 2),
    Column::number("CPU TIME", 5),
    Column::number("PEAK MEMORY", 2),
    Column::sentence("EXIT", 14, 0),
];

fn cells(attempt: &TaskAttempt) -> Vec<Item> {
    let plain = |text: Option<String>| (text.unwrap_or_default(), Tone::Plain);
    let ran_ms =
        attempt.finished_ms.zip(attempt.started_ms).map(|(to, from)| to.saturating_sub(from));
    let cells: [Item; COLUMNS.len()] = [
        (attempt.task_id.clone(), Tone::Strong),
        if attempt.continues {
            ("checkpointed".to_owned(), Tone::Faint)
        } else {
            (state::state_word(attempt.state), state::tone(attempt.state))
        },
        (attempt.hostname.clone(), Tone::Plain),
        plain(attempt.started_ms.map(duration::local_time)),
        plain(ran_ms.map(duration::print_millis)),
        plain(attempt.cpu_seconds.map(|seconds| duration::print_millis((seconds * 1e3) as u64))),
        plain(attempt.peak_memory_mib.map(amount::memory)),
        (summary::exit(attempt), Tone::Plain),
    ];
    cells.to_vec()
}
