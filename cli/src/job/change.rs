//! `headroom job restart`.

use clap::Args;
use headroom_proto::v1::JobTaskEnd;
use serde_json::json;

use super::listing::State;
use super::{listing, start};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;

/// So many tasks are counted, and fewer are named.
const MANY: usize = 10;

/// Start the tasks of a job again
#[derive(Debug, Args)]
#[command(after_help = "\
Tasks of one service start again one after the other, each when the last one is well.")]
pub(super) struct RestartArgs {
    /// The job's name, or a service of the project in this directory [default: that project]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only these services, or these tasks [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Only tasks that have failed for good
    #[arg(long, conflicts_with = "services")]
    failed: bool,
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

/// The job, and the services that are named. In a project's directory, the first name may be a service's.
async fn subject<'a>(
    args: &'a RestartArgs,
    client: &Client,
) -> Result<(listing::Known, Vec<&'a String>), Failure> {
    match listing::named_or_here(client, args.job.as_deref()).await {
        Err(unknown @ Failure::NotFound { .. }) => {
            match (listing::named_or_here(client, None).await, &args.job) {
                (Ok(job), Some(first)) if named(&job, first).is_ok() => {
                    Ok((job, args.job.iter().chain(&args.services).collect()))
                }
                _ => Err(unknown),
            }
        }
        found => Ok((found?, args.services.iter().collect())),
    }
}

pub(super) async fn restart(
    args: &RestartArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (job, services) = subject(args, client).await?;
    let mut again = Vec::new();
    for service in services {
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
