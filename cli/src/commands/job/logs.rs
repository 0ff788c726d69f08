//! `headroom job logs`, and `headroom logs` for jobs: which attempts are meant, and in which order their output is
//! printed.

mod attempt;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use clap::Args;
use headroom_proto::jobs::MAX_LOG_READS;
use headroom_proto::v1::{JobState, TaskAttempt, TaskRecord, TaskState};
use tokio::{task::JoinError, time::sleep};

use super::change::with_services;
use super::row;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::log_reader::Stream;
use crate::render::output::{self, Output};
use crate::retry::RetryWindow;
use attempt::{AttemptLog, Format};

/// Pause between two reads of all running tasks.
const POLL: Duration = Duration::from_millis(100);
/// Tasks are read in groups, and printed in their order. One call has both streams of each.
const GROUP_TASKS: usize = MAX_LOG_READS / 2;
const GROUPS_AHEAD: usize = 2;
/// Each task of a job adds this to the pause between two requests for new attempts.
const LISTING_PAUSE_PER_TASK: Duration = Duration::from_micros(200);

/// Print the output of a job's tasks, including earlier attempts
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job logs                   the project of this directory
  headroom job logs -f -n 20 web      one of its services: the last 20 lines, then follow
  headroom job logs shop db

The tasks' standard output goes to standard output, their standard error to standard error. The exit code is 1 if
a part of the requested output is missing.")]
pub(super) struct LogsArgs {
    /// The job's name or number, or a service of the project in this directory [default: that project]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only this service, or this task
    #[arg(value_name = "SERVICE")]
    service: Option<String>,
    /// Follow the output across restarts until the job has finished
    #[arg(short, long)]
    follow: bool,
    /// Print only standard error, on standard output
    #[arg(long)]
    stderr: bool,
    /// Omit earlier attempts
    #[arg(long)]
    latest: bool,
    /// Prefix each line with its timestamp, in UTC
    #[arg(short, long)]
    timestamps: bool,
    /// Start with the last N lines of each task and stream
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    tail: Option<u32>,
}

/// The output that is wanted.
pub(crate) struct Selection {
    pub(crate) target: Target,
    pub(crate) service: Option<String>,
    /// `None`: both.
    pub(crate) stream: Option<Stream>,
    pub(crate) follow: bool,
    pub(crate) latest: bool,
    pub(crate) timestamps: bool,
    pub(crate) tail: Option<u32>,
}

impl Selection {
    async fn tasks(&self, client: &Client) -> Result<Vec<TaskRecord>, Failure> {
        let mut tasks = TaskPages::new(self.target.selector(), &[]).all(client).await?;
        let service = self.service.as_ref();
        tasks.retain(|task| {
            service.is_none_or(|name| task.service == *name || task.task_id == *name)
        });
        Ok(tasks)
    }
}

pub(super) async fn logs(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let (target, mut services) =
        with_services(client, args.job.as_ref(), args.service.as_slice()).await?;
    let LogsArgs { follow, latest, tail, timestamps, .. } = *args;
    let stream = args.stderr.then_some(Stream::Stderr);
    print(
        &Selection { target, service: services.pop(), stream, follow, latest, tail, timestamps },
        client,
        output,
    )
    .await
}

/// One that has not started has nothing to show yet.
fn is_shown(attempt: &TaskAttempt) -> bool {
    attempt.has_sandbox() || attempt.finished_ms.is_some()
}

fn key(attempt: &TaskAttempt) -> (String, String) {
    (attempt.task_id.clone(), attempt.start_id.clone())
}

pub(crate) async fn print(
    selection: &Selection,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let Selection { follow, latest, tail, stream, timestamps, .. } = *selection;
    let tasks = selection.tasks(client).await?;
    let has_many = tasks.len() > 1;
    let format = Format { output, stream, timestamps, has_prefix: follow && has_many };
    let (mut open, mut seen, mut unread) = (Vec::new(), BTreeSet::new(), 0);
    let logs_of = |task: &TaskRecord| {
        let attempts: Vec<_> = task.attempts.iter().filter(|attempt| is_shown(attempt)).collect();
        let attempts =
            attempts.iter().skip(if latest { attempts.len().saturating_sub(1) } else { 0 });
        attempts.map(|attempt| AttemptLog::new(client, attempt, format)).collect()
    };
    let mut groups = tasks
        .chunks(GROUP_TASKS)
        .map(|group| tokio::spawn(attempt::read_ahead(group.iter().map(logs_of).collect(), tail)));
    let mut ahead: VecDeque<_> = groups.by_ref().take(GROUPS_AHEAD).collect();
    let mut group = Vec::new().into_iter();
    let crashed =
        |error: JoinError| Failure::Io { action: "cannot read the output", source: error.into() };
    for task in &tasks {
        if let Some(next) = ahead.pop_front_if(|_| group.len() == 0) {
            group = next.await.map_err(crashed)?.into_iter();
            ahead.extend(groups.next());
        }
        let Some(logs) = group.next() else { break };
        if has_many && !follow && !output.json {
            output.line(format!("==> {} <==", row::label(&selection.target.job.columns, task)))?;
        }
        let attempts: Vec<_> = task.attempts.iter().filter(|attempt| is_shown(attempt)).collect();
        if attempts.is_empty() && !follow {
            output::note(not_started(task));
        }
        seen.extend(attempts.iter().filter(|_| follow).map(|attempt| key(attempt)));
        let logs = logs.await.map_err(crashed)?;
        open.extend(attempt::print_all(logs, follow).await?);
        unread += take_done(&mut open);
    }
    if follow {
        unread += follow_all(selection, client, format, open, seen).await?;
    }
    let message = format!(
        "that of {unread} {} missing or incomplete",
        if unread == 1 { "attempt is" } else { "attempts is" }
    );
    if unread == 0 {
        Ok(())
    } else {
        Err(Failure::Call { action: "cannot read all output", message })
    }
}

pub(crate) fn not_started(task: &TaskRecord) -> String {
    let name = &task.task_id;
    match task.state() {
        JobState::Cancelled => format!("{name} was cancelled before it started"),
        state if state.is_final() => format!("the record of {name} no longer says where it ran"),
        _ => format!("{name} has not started; `headroom why {name}` says why, and -f waits"),
    }
}

/// Removes the logs that are done, and returns how many of them could not be read.
fn take_done(open: &mut Vec<AttemptLog>) -> usize {
    open.extract_if(.., |log| log.is_done()).filter(AttemptLog::is_unread).count()
}

/// After a restart, the allocator knows a running attempt again only when its agent is back. So a log whose attempt is
/// not listed stays open until the job has finished.
fn update<'a>(
    open: &mut Vec<AttemptLog>,
    listed: impl Iterator<Item = &'a TaskAttempt>,
    has_finished: bool,
) {
    let listed: BTreeMap<_, _> = listed.map(|attempt| (key(attempt), attempt)).collect();
    open.retain_mut(|log| log.update(listed.get(&key(log.attempt())).copied()) || !has_finished);
}

/// Prints what `open` and later attempts write. Returns how many could not be read.
async fn follow_all(
    selection: &Selection,
    client: &Client,
    format: Format,
    mut open: Vec<AttemptLog>,
    mut seen: BTreeSet<(String, String)>,
) -> Result<usize, Failure> {
    let (mut retry_window, mut next_listing) = (RetryWindow::default(), Instant::now());
    let (mut has_finished, mut unread) = (false, 0);
    loop {
        if Instant::now() >= next_listing {
            match selection.tasks(client).await {
                Ok(tasks) => {
                    next_listing =
                        Instant::now() + POLL + LISTING_PAUSE_PER_TASK * tasks.len() as u32;
                    has_finished =
                        !tasks.is_empty() && tasks.iter().all(|task| task.state().is_final());
                    let attempts =
                        tasks.iter().flat_map(|task| &task.attempts).filter(|it| is_shown(it));
                    update(&mut open, attempts.clone(), has_finished);
                    let new = attempts.filter(|attempt| seen.insert(key(attempt)));
                    open.extend(new.map(|attempt| AttemptLog::new(client, attempt, format)));
                    retry_window = RetryWindow::default();
                }
                Err(failure)
                    if failure.is_temporary() && retry_window.should_retry(format.output) => {}
                Err(failure) => return Err(failure),
            }
        }
        for log in &mut open {
            log.follow().await?;
        }
        unread += take_done(&mut open);
        if has_finished && open.is_empty() {
            return Ok(unread);
        }
        sleep(POLL).await;
    }
}

/// As [`last_failure_of`], for a task of a framework's job. An empty `task_id`: any of its tasks.
pub(super) async fn last_failure(
    client: &Client,
    framework_id: &str,
    task_id: &str,
    lines: u32,
) -> Option<String> {
    let tasks =
        TaskPages::new(job_client::of_framework(framework_id), &[]).all(client).await.ok()?;
    let meant = tasks.into_iter().filter(|task| task_id.is_empty() || task.task_id == task_id);
    let mut attempts: Vec<_> = meant.flat_map(|task| task.attempts).collect();
    attempts.sort_by_key(|attempt| attempt.finished_ms);
    last_failure_of(client, &attempts, lines).await
}

/// The last `lines` lines of each stream of the latest failed attempt. If it wrote nothing, the reason why it failed.
pub(crate) async fn last_failure_of(
    client: &Client,
    attempts: &[TaskAttempt],
    lines: u32,
) -> Option<String> {
    let failed =
        attempts.iter().rfind(|it| matches!(it.state(), TaskState::Failed | TaskState::Error))?;
    let mut text = String::new();
    for stream in [Stream::Stdout, Stream::Stderr].into_iter().filter(|_| failed.has_sandbox()) {
        let mut reader = attempt::reader(client, failed, stream);
        let tail =
            attempt::read_tail(&mut reader, lines).await.map(|tail| tail.data).unwrap_or_default();
        text.extend(String::from_utf8_lossy(&tail).lines().flat_map(|line| [line, "\n"]));
    }
    let text = if text.is_empty() { &failed.message } else { text.trim_end() };
    (!text.is_empty()).then(|| text.to_owned())
}
