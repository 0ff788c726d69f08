//! `headroom job logs`: which tasks are meant, and in which order their output is printed.

mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::Args;
use headroom_proto::v1::{ListTaskStartsRequest, ListTaskStartsResponse, TaskStart, TaskState};
use tokio::time::sleep;
use tonic::Code;

use super::source::project_name;
use super::{ends, listing, past};
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::log::Stream;
use crate::output::{self, Output};
use crate::patience::Patience;
use start::{Format, StartLog};

/// Pause between two reads of all running tasks.
const POLL: Duration = Duration::from_millis(200);
/// Pause between two requests for new starts.
const LIST_POLL: Duration = Duration::from_secs(1);

/// Print the output of a job's tasks, also of their earlier starts
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job logs                   the project of this directory
  headroom job logs -f -n 20 web      one of its services: the last 20 lines, then all that comes
  headroom job logs shop db

The tasks' standard output goes to standard output, their standard error to standard error.")]
pub(super) struct LogsArgs {
    /// The job's name, or a service of the project in this directory [default: that project]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only this service, or this task
    #[arg(value_name = "SERVICE")]
    service: Option<String>,
    /// Follow the output, also of later starts, until the job has ended
    #[arg(short, long)]
    follow: bool,
    /// Print only standard error, on standard output
    #[arg(long)]
    stderr: bool,
    /// Leave out earlier starts
    #[arg(long)]
    latest: bool,
    /// Begin with the last N lines of each task and stream
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    tail: Option<u32>,
}

/// The tasks whose output is wanted.
struct Selection {
    job: String,
    framework_id: String,
    service: Option<String>,
    /// In the job's order.
    tasks: Vec<String>,
}

impl Selection {
    async fn of(args: &LogsArgs, client: &Client) -> Result<Self, Failure> {
        let job = args.job.clone().map_or_else(project_name, Ok)?;
        let found = Self::find(client, &job, args.service.as_deref()).await;
        let is_unknown = matches!(found, Err(Failure::NotFound { .. }));
        if is_unknown
            && args.service.is_none()
            && let Ok(project) = project_name()
            && let Ok(found) = Self::find(client, &project, Some(&job)).await
        {
            return Ok(found);
        }
        found
    }

    async fn find(client: &Client, job: &str, service: Option<&str>) -> Result<Self, Failure> {
        let (framework_id, mut tasks) = match listing::one(client, job).await {
            Ok(known) => {
                (known.framework_id, known.tasks.into_iter().map(|task| task.id).collect())
            }
            Err(unknown @ Failure::NotFound { .. }) => ended(client, job).await?.ok_or(unknown)?,
            Err(failure) => return Err(failure),
        };
        tasks.retain(|task| is_of(job, service, task));
        if let Some(name) = service.filter(|_| tasks.is_empty()) {
            let next = format!("`headroom job status {job}` lists its services").into();
            return Err(Failure::NotFound { kind: "service", name: name.to_owned(), next });
        }
        Ok(Self { job: job.to_owned(), framework_id, service: service.map(str::to_owned), tasks })
    }

    async fn starts(&self, client: &Client) -> Result<ListTaskStartsResponse, Failure> {
        let mut listed = list_starts(client, &self.framework_id).await?.unwrap_or_else(|| {
            // An older allocator reads the latest start of each task.
            let latest = |task: &String| TaskStart {
                task_id: task.clone(),
                has_output: true,
                ..TaskStart::default()
            };
            ListTaskStartsResponse {
                starts: self.tasks.iter().map(latest).collect(),
                has_ended: true,
            }
        });
        listed.starts.retain(|start| is_of(&self.job, self.service.as_deref(), &start.task_id));
        Ok(listed)
    }
}

/// Whether `service` names this task or its service. The history knows no services, and a change may have
/// removed the task from its job, but its ID is `JOB-SERVICE-N`.
fn is_of(job: &str, service: Option<&str>, task: &str) -> bool {
    let stem = task.rsplit_once('-').map_or(task, |(stem, _)| stem);
    service.is_none_or(|service| service == task || stem == format!("{job}-{service}"))
}

/// The framework and the tasks of a job's last run.
async fn ended(client: &Client, job: &str) -> Result<Option<(String, Vec<String>)>, Failure> {
    let ended = ends::of_name(client, job, "").await?;
    let mut tasks: Vec<_> = past::last_ends(&ended).map(|one| one.task_id.clone()).collect();
    // Index 9 comes before index 10.
    tasks.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
    Ok(ended.first().map(|one| (one.framework_id.clone(), tasks)))
}

/// `None`: the allocator is too old for this call.
async fn list_starts(
    client: &Client,
    framework_id: &str,
) -> Result<Option<ListTaskStartsResponse>, Failure> {
    let (action, framework_id) = ("cannot read its output", framework_id.to_owned());
    match client.operator().list_task_starts(ListTaskStartsRequest { framework_id }).await {
        Ok(answer) => Ok(Some(answer.into_inner())),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) if status.code() == Code::NotFound => {
            let message = "the allocator no longer knows where the job ran; its sandboxes on the \
                           nodes may still have the output";
            Err(Failure::Call { action, message: message.to_owned() })
        }
        Err(status) => Err(client.failure(action, &status, Subject::Nothing)),
    }
}

pub(super) async fn logs(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let selection = Selection::of(args, client).await?;
    let starts = selection.starts(client).await?.starts;
    let has_many = selection.tasks.len() > 1;
    let format = Format { output, only_stderr: args.stderr, has_prefix: args.follow && has_many };
    let mut by_task: BTreeMap<&str, Vec<StartLog>> = BTreeMap::new();
    for start in &starts {
        let log = StartLog::new(client, &selection.framework_id, start, format);
        by_task.entry(&start.task_id).or_default().push(log);
    }
    let mut open = Vec::new();
    for task in &selection.tasks {
        if has_many && !args.follow && !output.json {
            output.line(format!("==> {task} <=="))?;
        }
        let mut logs = by_task.remove(task.as_str()).unwrap_or_default();
        if logs.is_empty() && !args.follow {
            output::note(format!("{task} has not started; `headroom why {task}` says why"));
        }
        if args.latest {
            logs.drain(..logs.len().saturating_sub(1));
        }
        open.extend(start::print_all(logs, args.tail, args.follow).await?);
    }
    if args.follow {
        let seen = starts.into_iter().map(|start| start.start_id).collect();
        follow(&selection, client, format, open, seen).await?;
    }
    Ok(())
}

/// Prints what `open` and later starts write. `seen`: the IDs of all starts so far.
async fn follow(
    selection: &Selection,
    client: &Client,
    format: Format,
    mut open: Vec<StartLog>,
    mut seen: BTreeSet<String>,
) -> Result<(), Failure> {
    let (mut patience, mut next_listing, mut has_ended) =
        (Patience::default(), Instant::now(), false);
    loop {
        if Instant::now() >= next_listing {
            next_listing = Instant::now() + LIST_POLL;
            match selection.starts(client).await {
                Ok(listed) => {
                    (patience, has_ended) = (Patience::default(), listed.has_ended);
                    // After a restart, the allocator does not know starts that ended meanwhile.
                    open.retain_mut(|log| log.update(&listed.starts) || !has_ended);
                    let new = listed.starts.iter().filter(|it| seen.insert(it.start_id.clone()));
                    let framework_id = &selection.framework_id;
                    open.extend(new.map(|it| StartLog::new(client, framework_id, it, format)));
                }
                Err(failure) if failure.is_temporary() && patience.bears(format.output) => {}
                Err(failure) => return Err(failure),
            }
        }
        for log in &mut open {
            log.follow().await?;
        }
        open.retain(|log| !log.is_done());
        if has_ended && open.is_empty() {
            return Ok(());
        }
        sleep(POLL).await;
    }
}

/// The last `lines` lines of each stream of the latest failed start of a task, even if the task runs again.
/// An empty `task_id`: of any task of the framework. If it wrote nothing, the reason why it failed.
pub(super) async fn last_failure(
    client: &Client,
    framework_id: &str,
    task_id: &str,
    lines: u32,
) -> Option<String> {
    let starts = list_starts(client, framework_id).await.ok()??.starts;
    let (start, end) = starts.iter().rev().find_map(|start| {
        let end = start.end.as_ref().filter(|_| task_id.is_empty() || start.task_id == task_id)?;
        matches!(end.state(), TaskState::Failed | TaskState::Error).then_some((start, end))
    })?;
    let mut text = String::new();
    for stream in [Stream::Stdout, Stream::Stderr].into_iter().filter(|_| start.has_output) {
        let mut reader = start::reader(client, framework_id, start, stream);
        let tail = start::read_tail(&mut reader, lines).await.unwrap_or_default();
        text.extend(String::from_utf8_lossy(&tail).lines().flat_map(|line| [line, "\n"]));
    }
    let text = if text.is_empty() { &end.message } else { text.trim_end() };
    (!text.is_empty()).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_has_only_its_own_tasks() {
        assert!(is_of("shop", None, "shop-web-1") && is_of("shop", Some("web"), "shop-web-12"));
        assert!(is_of("shop", Some("shop-web-1"), "shop-web-1"));
        assert!(!is_of("shop", Some("web"), "shop-web-2-1"), "of the service web-2");
    }
}
