//! `headroom job logs`, `restart` and `stop`.

use clap::Args;
use headroom_proto::v1::{JobTaskEnd, TeardownFrameworkRequest};
use serde_json::json;

use super::listing::State;
use super::{ends, listing, past, start};
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::logs;
use crate::output::{self, Output};

/// Print the output of a job's tasks
#[derive(Debug, Args)]
pub(super) struct LogsArgs {
    /// The job's name
    #[arg(value_name = "JOB")]
    job: String,
    /// Only this service, or this task
    #[arg(value_name = "SERVICE")]
    service: Option<String>,
    /// Print standard error instead of standard output
    #[arg(long)]
    stderr: bool,
    /// Begin with the last N lines of each
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    tail: Option<u32>,
}

/// So many tasks are counted, and fewer are named.
const MANY: usize = 10;

/// Start the tasks of a job again
#[derive(Debug, Args)]
#[command(after_help = "\
Tasks of one service start again one after the other, each when the last one is well.")]
pub(super) struct RestartArgs {
    /// The job's name
    #[arg(value_name = "JOB")]
    job: String,
    /// Only these services, or these tasks [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Only tasks that have failed for good
    #[arg(long, conflicts_with = "services")]
    failed: bool,
}

/// End a job and all its tasks
#[derive(Debug, Args)]
pub(super) struct StopArgs {
    /// The jobs' names
    #[arg(value_name = "JOB", required = true)]
    jobs: Vec<String>,
}

/// The IDs of the tasks with this name, or of the service with it.
fn named(job: &listing::Known, name: &str) -> Result<Vec<String>, Failure> {
    let is_meant = |task: &&listing::Task| task.id == name || task.service == name;
    let tasks: Vec<_> = job.tasks.iter().filter(is_meant).map(|task| task.id.clone()).collect();
    if !tasks.is_empty() {
        return Ok(tasks);
    }
    let next = format!("`headroom job status {}` lists its services", job.name);
    Err(Failure::NotFound { kind: "service", name: name.to_owned(), next: next.into() })
}

pub(super) async fn logs(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let (framework_id, tasks) = match (listing::one(client, &args.job).await, &args.service) {
        (Ok(job), Some(service)) => (job.framework_id.clone(), named(&job, service)?),
        (Ok(job), None) => (job.framework_id, job.tasks.into_iter().map(|task| task.id).collect()),
        (Err(unknown @ Failure::NotFound { .. }), _) => {
            ended(args, client).await?.ok_or(unknown)?
        }
        (Err(failure), _) => return Err(failure),
    };
    for task in &tasks {
        if tasks.len() > 1 && !output.json {
            output.line(format!("==> {task} <=="))?;
        }
        let one = logs::LogsArgs::of(task, &framework_id, args.stderr, args.tail);
        // One that has not started has no output.
        if let Err(failure) = logs::logs(&one, client, output).await {
            output::note(failure);
        }
    }
    Ok(())
}

/// The framework and the tasks of a job's last run. The history knows no services, but a task's name has its service's.
async fn ended(args: &LogsArgs, client: &Client) -> Result<Option<(String, Vec<String>)>, Failure> {
    let ended = ends::of_name(client, &args.job, "").await?;
    let is_meant = |task: &&str| {
        let stem = task.rsplit_once('-').map_or(*task, |(stem, _)| stem);
        args.service.as_ref().is_none_or(|it| it == task || stem == format!("{}-{it}", args.job))
    };
    let tasks = past::last_ends(&ended).map(|one| one.task_id.as_str()).filter(is_meant);
    let mut tasks: Vec<_> = tasks.map(str::to_owned).collect();
    // Index 9 comes before index 10.
    tasks.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
    Ok(ended.first().filter(|_| !tasks.is_empty()).map(|one| (one.framework_id.clone(), tasks)))
}

pub(super) async fn restart(
    args: &RestartArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let job = listing::one(client, &args.job).await?;
    let mut again = Vec::new();
    for service in &args.services {
        again.extend(named(&job, service)?);
    }
    if again.is_empty() {
        let has_failed = |task: &&listing::Task| task.state == State::Over(JobTaskEnd::Failed);
        let tasks = job.tasks.iter().filter(|task| !args.failed || has_failed(task));
        again = tasks.map(|task| task.id.clone()).collect();
    }
    if again.is_empty() {
        return Err(Failure::Usage(format!("no task of {} has failed", job.name)));
    }
    let record = json!({ "job": job.name, "restarts": again });
    let text = match again.len() {
        many @ MANY.. => format!("starting {many} tasks again"),
        _ => format!("starting {} again", again.join(", ")),
    };
    start::again(client, &job, again).await?;
    output.either(&record, || text)
}

pub(crate) async fn end(client: &Client, job: &listing::Known) -> Result<(), Failure> {
    let request = TeardownFrameworkRequest { framework_id: job.framework_id.clone() };
    let answer = client.operator().teardown_framework(request).await;
    let subject = Subject::Framework(&job.framework_id);
    answer.map(drop).map_err(|fault| client.failure("cannot stop it", &fault, subject))
}

pub(super) async fn stop(args: &StopArgs, client: &Client, output: Output) -> Result<(), Failure> {
    for name in &args.jobs {
        let job = listing::one(client, name).await?;
        end(client, &job).await?;
        let record = json!({ "job": name, "stopped": true });
        output.either(&record, || match job.tasks.len() {
            1 => format!("{name} ends"),
            count => format!("{name} ends, with {count} tasks"),
        })?;
    }
    Ok(())
}
