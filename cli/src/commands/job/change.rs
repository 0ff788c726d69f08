//! `headroom job pause`, `hold`, `resume`, `cancel` and `delete`.

use std::time::Duration;

use clap::{Args, builder::NonEmptyStringValueParser};
use headroom_proto::v1::{
    CancelJobRequest, CancelJobsRequest, DeleteJobRequest, JobKind, JobRecord, PauseJobRequest,
};
use serde_json::json;

use super::source::project_name;
use super::{lookup, summary};
use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::render::output::{Output, note};
use crate::render::table::clean;
use crate::user::current_user;

#[derive(Debug, Args)]
pub(super) struct PauseArgs {
    /// The job's name or number
    #[arg(value_name = "JOB")]
    job: String,
}

/// Cancel jobs, or single tasks of them, without waiting for their exit
#[derive(Debug, Args)]
pub(super) struct CancelArgs {
    /// Jobs, by name or number, or tasks
    #[arg(value_name = "JOB", required_unless_present_any = ["all", "owner"], conflicts_with_all = ["all", "owner"])]
    jobs: Vec<String>,
    /// Cancel all of your own live jobs, services included
    #[arg(long)]
    all: bool,
    /// Cancel all live jobs of this owner; only operators may name somebody else
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    owner: Option<String>,
    /// Grace period between SIGTERM and SIGKILL [default: the task's own]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,
}

/// Delete the records and input files of finished jobs
#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// The jobs' names or numbers
    #[arg(value_name = "JOB", required = true)]
    jobs: Vec<String>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PauseKind {
    Pause,
    Hold,
    Resume,
}

pub(super) async fn pause(
    args: &PauseArgs,
    pause: PauseKind,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    const ACTION: &str = "cannot change the job";
    let paused = pause != PauseKind::Resume;
    let hold = pause == PauseKind::Hold;
    let request = PauseJobRequest { job: Some(job_client::named(&args.job)), paused, hold };
    let job = client.jobs().pause_job(request).await;
    let job =
        job.map_err(|status| job_client::failure(client, ACTION, &status, &args.job))?.into_inner();
    let JobRecord { name, number, owner, held_by, .. } = job;
    let is_held = !held_by.is_empty();
    let record = json!({ "job": name, "number": number, "paused": paused, "held": is_held });
    output.either(&record, || match pause {
        PauseKind::Pause => format!("paused {name}: no task starts, and running ones continue"),
        PauseKind::Hold => format!(
            "held {name}: no task starts until an operator resumes it, and running ones continue"
        ),
        PauseKind::Resume => format!("resumed {name}"),
    })?;
    if paused && !is_held && owner != current_user() && !output.json {
        note(format_args!(
            "{} can resume it; `headroom job hold {number}` leaves that to operators",
            clean(&owner)
        ));
    }
    Ok(())
}

/// Cancels all live jobs of an owner, and returns their numbers.
pub(crate) async fn cancel_all(
    request: CancelJobsRequest,
    client: &Client,
) -> Result<Vec<u64>, Failure> {
    let request = CancelJobsRequest { login: current_user(), ..request };
    let answer = client.jobs().cancel_jobs(request).await;
    let answer = answer.map_err(|status| client.error("cannot cancel the jobs", &status))?;
    Ok(answer.into_inner().numbers)
}

pub(super) async fn cancel(
    args: &CancelArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    if args.all || args.owner.is_some() {
        let request = CancelJobsRequest {
            owner: args.owner.clone().unwrap_or_default(),
            grace_ms: args.grace.map(duration::millis),
            ..CancelJobsRequest::default()
        };
        let numbers = cancel_all(request, client).await?;
        let whose = args.owner.as_deref().unwrap_or("yours");
        return output.either(&json!({ "numbers": numbers }), || match numbers.len() {
            0 => format!("no job of {whose} is live"),
            1 => format!("cancelling 1 job of {whose}"),
            count => format!("cancelling {count} jobs of {whose}"),
        });
    }
    for_each(&args.jobs, output, async |name| {
        let target = job_client::get(client, job_client::named(name)).await?;
        let text = cancel_one(&target, args.grace, client).await?;
        output.either(
            &json!({ "job": target.name(), "number": target.job.number, "cancelled": true }),
            || text,
        )
    })
    .await
}

/// Returns what it has done, in words.
pub(crate) async fn cancel_one(
    target: &Target,
    grace: Option<Duration>,
    client: &Client,
) -> Result<String, Failure> {
    let (name, counts) = (target.name(), target.job.counts.unwrap_or_default());
    if target.state().is_final() {
        let message = format!("{name} has finished already");
        return Err(Failure::Call { action: "cannot kill it", message });
    }
    let request = CancelJobRequest {
        job: Some(target.selector()),
        grace_ms: grace.map(duration::millis),
        exit_code: None,
    };
    let cancelled = client.jobs().cancel_job(request).await;
    cancelled.map_err(|status| job_client::failure(client, "cannot kill it", &status, name))?;
    Ok(match target.job.kind() {
        JobKind::Cron => format!("cancelling {name} and its schedule"),
        _ if target.task.is_none() => format!("cancelling {name}: {}", summary::counts(counts)),
        _ => format!("killing {name}"),
    })
}

pub(super) async fn delete(
    args: &DeleteArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    for_each(&args.jobs, output, async |name| {
        let job = lookup::record(client, Some(name)).await?;
        let deleted = client
            .jobs()
            .delete_job(DeleteJobRequest { job: Some(job_client::numbered(job.number)) })
            .await;
        deleted.map_err(|status| {
            job_client::failure(client, "cannot delete the job", &status, name)
        })?;
        let record = json!({ "job": job.name, "number": job.number, "deleted": true });
        output.either(&record, || format!("deleted {} (number {})", job.name, job.number))
    })
    .await
}

/// Goes on after a failure. Returns the first one, and reports the others.
pub(crate) async fn for_each(
    names: &[String],
    output: Output,
    action: impl AsyncFn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut result = Ok(());
    for name in names {
        match action(name).await {
            Err(failure) if result.is_err() => {
                crate::render::output::report(&failure, failure.code(), output)
            }
            one => result = result.and(one),
        }
    }
    result
}
