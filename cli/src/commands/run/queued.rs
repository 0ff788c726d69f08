//! `--queue`, `--array`, `--cron` and `--after`: this command leaves before the tasks start.

use serde_json::json;

use super::args::TaskArgs;
use super::plan::Plan;
use crate::client::Client;
use crate::commands::job::print;
use crate::commands::job::submit::submit;
use crate::failure::Failure;
use crate::job_client::Target;
use crate::render::output::{self, Output};
use crate::{commands::wait, exit};

pub(super) async fn run(
    plan: &Plan,
    args: &TaskArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let job = submit(client, plan.submission(), output).await?;
    let record =
        json!({ "task_id": plan.task_id, "framework_id": job.framework_id, "number": job.number });
    // Alone, the ID is what scripts want to read.
    output.either(&record, || plan.task_id.clone())?;
    if let Some(remark) = plan.remark.as_ref().filter(|_| !output.json) {
        output::note(format_args!("{} {remark}", plan.task_id));
    }
    if args.wait {
        return wait::to_finish(Target { job, ..Target::default() }, client, output).await;
    }
    print::warn_if_it_never_starts(client, &job, output).await;
    Ok(exit::OK)
}
