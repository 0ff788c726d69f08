//! `headroom job update`.

use clap::{ArgGroup, Args};
use headroom_proto::v1::UpdateJobRequest;
use serde_json::json;

use crate::client::Client;
use crate::failure::Failure;
use crate::job_client;
use crate::render::output::Output;

/// Change the priority or the number of running tasks of a live job; no task is restarted
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
#[command(after_help = "\
Examples:
  headroom job update report --priority 10        before your other jobs
  headroom job update ann/sweep --max-running 4   as an operator")]
pub(super) struct UpdateArgs {
    /// The job's name or number
    #[arg(value_name = "JOB")]
    job: String,
    /// Priority among its owner's pending jobs; higher starts first
    #[arg(long, value_name = "N", allow_negative_numbers = true, group = "change")]
    priority: Option<i16>,
    /// For an array: start no task while N are running; 0 removes the limit
    #[arg(long, value_name = "N", group = "change")]
    max_running: Option<u32>,
}

pub(super) async fn update(
    args: &UpdateArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let request = UpdateJobRequest {
        job: Some(job_client::named(&args.job)),
        priority: args.priority.map(i32::from),
        max_running: args.max_running,
    };
    let job = client.jobs().update_job(request).await;
    let job = job
        .map_err(|status| job_client::failure(client, "cannot change the job", &status, &args.job))?
        .into_inner();
    let max_running = job.max_running.filter(|count| *count > 0);
    let record = json!({ "job": job.name, "number": job.number, "priority": job.priority, "max_running": max_running });
    output.either(&record, || {
        let limit = match max_running {
            Some(count) => format!(", and no task starts while {count} are running"),
            None => String::new(),
        };
        format!("{} has priority {}{limit}", job.name, job.priority)
    })
}
