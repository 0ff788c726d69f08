//! `headroom job history`: ended tasks, with what they used.

use headroom_server::clock::since_1970;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{EndedTask, GetEndedRequest, JobKind, Reason, TaskState};
use serde::Serialize;

use super::{row, time_use::Record};
use crate::amount;
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::render::output::{self, Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{
    duration,
    render::{csv_output, state},
};

/// Show the finished tasks of the last 30 days, with node, result and usage
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job history                        what has finished since yesterday
  headroom job history crunch --failed        which numbers of an array have failed
  headroom job history --since 30d --csv > ended.csv")]
pub(super) struct HistoryArgs {
    /// A job, an array or a task [default: all]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only tasks that finished within this time
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::parse_positive)]
    since: Duration,
    /// Only tasks that did not succeed
    #[arg(long)]
    failed: bool,
    /// Show at most this many tasks, the newest
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    most: u32,
    /// Print CSV
    #[arg(long)]
    csv: bool,
}

/// A row of the CSV and an object of the JSON. Times are in milliseconds since 1970.
#[derive(Debug, Serialize)]
struct Ended {
    task_id: String,
    state: String,
    exit_code: Option<i32>,
    signal: Option<i32>,
    reason: Option<String>,
    hostname: String,
    started_ms: Option<u64>,
    ended_ms: u64,
    cpus: f64,
    cpu_seconds: Option<f64>,
    memory_mib: f64,
    peak_memory_mib: Option<f64>,
    lent: bool,
    role: String,
    user: String,
    framework: String,
    framework_id: String,
    /// Its line or row, if its job was named.
    line: Option<String>,
    /// When its job was submitted.
    submitted_ms: Option<u64>,
    queued_ms: Option<u64>,
    fetching_ms: Option<u64>,
    computing_ms: Option<u64>,
    cpu_wait_ms: Option<u64>,
    disk_wait_ms: Option<u64>,
    throttled_ms: Option<u64>,
    frozen_ms: Option<u64>,
    asleep_ms: Option<u64>,
    read_bytes: Option<u64>,
    write_bytes: Option<u64>,
    /// Why it was slow.
    slowed_by: Option<String>,
}

#[derive(Serialize)]
struct Listing {
    tasks: Vec<Ended>,
}

impl From<EndedTask> for Ended {
    fn from(task: EndedTask) -> Self {
        let time = task.time_use.as_deref().map(Record::from);
        let part = |of: fn(&Record) -> Option<u64>| time.as_ref().and_then(of);
        Self {
            queued_ms: part(|it| it.queued_ms),
            fetching_ms: part(|it| it.fetching_ms),
            computing_ms: part(|it| Some(it.computing_ms)),
            cpu_wait_ms: part(|it| it.cpu_wait_ms),
            disk_wait_ms: part(|it| it.disk_wait_ms),
            throttled_ms: part(|it| it.throttled_ms),
            frozen_ms: part(|it| it.frozen_ms),
            asleep_ms: part(|it| it.asleep_ms),
            read_bytes: part(|it| it.read_bytes),
            write_bytes: part(|it| it.write_bytes),
            slowed_by: time.and_then(|it| it.cause),
            state: if task.continues {
                "checkpointed".to_owned()
            } else {
                state::state_word(task.state)
            },
            reason: state::reason_word(task.reason),
            task_id: task.task_id,
            exit_code: task.exit_code,
            signal: task.signal,
            hostname: task.hostname,
            started_ms: task.started_ms,
            ended_ms: task.ended_ms,
            cpus: task.cpus,
            cpu_seconds: task.cpu_seconds,
            memory_mib: task.memory_mib,
            peak_memory_mib: task.peak_memory_mib,
            lent: task.revocable,
            role: task.role,
            user: task.user,
            framework: task.framework_name,
            framework_id: task.framework_id,
            line: None,
            submitted_ms: task.submitted_ms,
        }
    }
}

pub(super) async fn history(
    args: &HistoryArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let now = since_1970();
    let name = args.job.as_deref().unwrap_or_default();
    let target = if name.is_empty() { None } else { job_client::find(client, name, None).await? };
    // A number or OWNER/NAME means one job, and a name all that have had it.
    let only = target.as_ref().filter(|it| it.name() != name);
    let request = GetEndedRequest {
        name: only.map_or(name, Target::name).to_owned(),
        since_ms: duration::millis(now.saturating_sub(args.since)),
        failed: args.failed,
        most: args.most,
    };
    let answer = client.operator().get_ended(request).await;
    let action = "cannot read the history";
    let answer = answer.map_err(|status| client.failure(action, &status, Subject::Nothing))?;
    let mut tasks: Vec<Ended> = answer.into_inner().tasks.into_iter().map(Ended::from).collect();
    if let Some(only) = only {
        tasks.retain(|task| task.submitted_ms.is_none_or(|ms| ms == only.job.submitted_ms));
    }
    if args.job.is_some() {
        add_lines(&mut tasks, target, client).await?;
        let jobs: BTreeSet<_> = tasks.iter().filter_map(|task| task.submitted_ms).collect();
        if jobs.len() > 1 {
            output::note(format!(
                "these tasks are of {} jobs named {name}; a shorter --since narrows it",
                jobs.len()
            ));
        }
    }
    if tasks.len() == args.most as usize {
        let more = "-n takes up to 10000, and a job's name or a shorter --since narrows it";
        output::note(format!(
            "these are the latest {} tasks, and there may be more: {more}",
            args.most
        ));
    }
    if args.csv {
        return write(tasks);
    }
    if tasks.is_empty() && !output.json {
        let what = if args.failed { "failed" } else { "ended" };
        return output.line(format!(
            "nothing has {what} in the last {}",
            duration::print(args.since).replace("1day", "1 day")
        ));
    }
    let rows = tasks.iter().map(|task| cells(task).to_vec()).collect();
    let text = || table::print(&COLUMNS, rows, table::room(), output);
    output.either(&Listing { tasks }, text)
}

/// Gives the tasks of an array their lines or rows.
async fn add_lines(
    ended: &mut [Ended],
    target: Option<Target>,
    client: &Client,
) -> Result<(), Failure> {
    let Some(target) = target.filter(|it| it.job.kind() == JobKind::Array) else { return Ok(()) };
    let (mut pages, mut lines) = (TaskPages::new(target.selector(), &[]), BTreeMap::new());
    while let Some(page) = pages
        .next(client)
        .await?
        .filter(|page| page.iter().any(|it| row::text(&target.job.columns, it).is_some()))
    {
        for task in page {
            let text = row::text(&target.job.columns, &task);
            lines.extend(
                task.attempts.into_iter().map(|it| ((it.framework_id, it.task_id), text.clone())),
            );
        }
    }
    for one in ended {
        one.line = lines.get(&(one.framework_id.clone(), one.task_id.clone())).cloned().flatten();
    }
    Ok(())
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 11] = [
    Column::name("TASK", 12, 0),
    Column::word("STATE", 0),
    Column::number("CODE", 1),
    Column::name("NODE", 8, 4),
    Column::word("ENDED", 3),
    Column::number("RAN", 2),
    Column::number("CPU TIME", 2),
    Column::number("MEMORY", 1),
    Column::sentence("CAUSE", 8, 1),
    Column::sentence("LINE", 12, 2),
    Column::word("SLOWED BY", 2),
];

fn cells(task: &Ended) -> [Item; COLUMNS.len()] {
    let plain = |text: String| (text, Tone::Plain);
    let is_well = task.state == state::state_word(TaskState::Finished.into());
    let code = task.exit_code.map(|code| code.to_string());
    let ran = task.started_ms.map(|started| duration::short(task.ended_ms.saturating_sub(started)));
    let cpu = task.cpu_seconds.map(|seconds| match seconds {
        ..10.0 => format!("{seconds:.1}s"),
        _ => duration::short((seconds * 1_000.0) as u64),
    });
    let memory = amount::measured(task.peak_memory_mib, amount::memory_short);
    [
        (task.task_id.clone(), Tone::Strong),
        (task.state.clone(), if is_well { Tone::Faint } else { Tone::Attention }),
        plain(code.unwrap_or_default()),
        plain(task.hostname.clone()),
        plain(duration::local_time(task.ended_ms)),
        plain(ran.unwrap_or_default()),
        plain(cpu.unwrap_or_default()),
        plain(format!("{memory}/{}", amount::memory_short(task.memory_mib))),
        plain(cause(task).unwrap_or_default()),
        plain(task.line.clone().unwrap_or_default()),
        plain(task.slowed_by.clone().unwrap_or_default()),
    ]
}

/// What the exit code does not say.
fn cause(task: &Ended) -> Option<String> {
    let is_obvious =
        |word: &&String| state::reason_word(Reason::CommandFailed.into()).as_ref() == Some(word);
    let reason = task
        .reason
        .as_ref()
        .filter(|word| !is_obvious(word))
        .map(|word| word.replace(['_', '-'], " "));
    if task.reason == state::reason_word(Reason::KilledByOperator.into()) {
        return Some("killed by a user".to_owned());
    }
    reason.or_else(|| Some(format!("signal {}", task.signal?)))
}

fn write(mut tasks: Vec<Ended>) -> Result<(), Failure> {
    for task in &mut tasks {
        let texts = [
            &mut task.task_id,
            &mut task.framework,
            &mut task.role,
            &mut task.user,
            &mut task.hostname,
        ];
        texts.into_iter().chain(&mut task.line).for_each(row::stay_text);
    }
    csv_output::print(tasks)
}
