//! `headroom job restart`, `pause` and `resume`.

use clap::Args;
use headroom_proto::v1::{JobState, PauseJobRequest, RetryJobRequest};
use serde_json::json;

use super::source::project_name;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::output::Output;

/// So many tasks are counted, and fewer are named.
const MANY: usize = 10;

/// Restart a job's tasks, or run a cron job now
#[derive(Debug, Args)]
#[command(after_help = "\
Tasks of one service start again one after the other, each when the last one is healthy. A job that has finished keeps
its number, and the results of its other tasks.")]
pub(super) struct RestartArgs {
    /// The job's name or number, or a service of the project in this directory [default: that project]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only these services, or these tasks [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Only tasks that have failed or were cancelled
    #[arg(long, conflicts_with = "services")]
    failed: bool,
}

#[derive(Debug, Args)]
pub(super) struct PauseArgs {
    /// The job's name or number
    #[arg(value_name = "JOB")]
    job: String,
}

/// The job, and the services that are named. In a project's directory, the first name may be a service's.
pub(super) async fn with_services(
    client: &Client,
    job: Option<&String>,
    services: &[String],
) -> Result<(Target, Vec<String>), Failure> {
    let name = job.cloned().map_or_else(project_name, Ok)?;
    let unknown = match job_client::get(client, job_client::named(&name)).await {
        Err(unknown @ Failure::NotFound { .. }) => unknown,
        found => return check_services(client, found?, services.to_vec()).await,
    };
    let Ok(project) = project_name() else { return Err(unknown) };
    let Ok(target) = job_client::get(client, job_client::named(&project)).await else {
        return Err(unknown);
    };
    let services = [name].into_iter().chain(services.iter().cloned()).collect();
    check_services(client, target, services).await.map_err(|_| unknown)
}

async fn check_services(
    client: &Client,
    target: Target,
    services: Vec<String>,
) -> Result<(Target, Vec<String>), Failure> {
    if services.is_empty() {
        return Ok((target, services));
    }
    let tasks = TaskPages::new(target.selector(), &[]).all(client).await?;
    let is_known =
        |name: &String| tasks.iter().any(|task| task.task_id == *name || task.service == *name);
    let Some(name) = services.iter().find(|name| !is_known(name)) else {
        return Ok((target, services));
    };
    let next = format!("`headroom job status {}` lists its services", target.job.name);
    Err(Failure::NotFound { kind: "service", name: name.clone(), next: next.into() })
}

pub(super) async fn restart(
    args: &RestartArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (target, names) = with_services(client, args.job.as_ref(), &args.services).await?;
    let (name, counts) = (&target.job.name, target.job.counts.unwrap_or_default());
    if args.failed && counts.failed + counts.cancelled == 0 {
        return Err(Failure::Usage(format!("no task of {name} has failed")));
    }
    let request = RetryJobRequest {
        job: Some(target.selector()),
        only_failed: args.failed,
        names,
        specification: None,
    };
    let retried = client.jobs().retry_job(request).await;
    let retried = retried
        .map_err(|status| job_client::failure(client, "cannot restart the job", &status, name))?;
    let again = retried.into_inner().task_ids;
    output.either(
        &json!({ "job": name, "number": target.job.number, "restarts": again }),
        || match (target.job.state(), again.len()) {
            (JobState::Paused, _) => {
                format!("{name} is paused; `headroom job resume {name}` lets it start")
            }
            (JobState::Scheduled, _) => format!("running {name} now; its schedule stays"),
            (_, many @ MANY..) => format!("starting {many} tasks again"),
            _ => format!("starting {} again", again.join(", ")),
        },
    )
}

pub(super) async fn pause(
    args: &PauseArgs,
    paused: bool,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let request = PauseJobRequest { job: Some(job_client::named(&args.job)), paused };
    let job = client.jobs().pause_job(request).await;
    let job = job
        .map_err(|status| job_client::failure(client, "cannot change the job", &status, &args.job))?
        .into_inner();
    output.either(&json!({ "job": job.name, "number": job.number, "paused": paused }), || {
        match paused {
            true => format!("paused {}: no task starts, and running ones continue", job.name),
            false => format!("resumed {}", job.name),
        }
    })
}
