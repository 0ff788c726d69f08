//! `headroom kill`: kills tasks.

use std::time::Duration;

use clap::Args;
use headroom_proto::jobs::RUN_PREFIX;
use headroom_proto::v1::{
    CancelJobRequest, JobKind, OperatorKillRequest, TaskInstance, TaskState,
    TeardownFrameworkRequest,
};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job::summary;
use crate::job_client::{self, Target};
use crate::output::{self, Output};
use crate::{duration, state, task_lookup};

/// Cancel jobs, or kill tasks: SIGTERM, then SIGKILL when the grace has elapsed
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom kill web-3f9a01 crunch
  headroom kill web-3f9a01 --grace 0s     at once

It returns when the allocator has accepted the request; `headroom ps -a` shows the result.")]
pub(crate) struct KillArgs {
    /// Jobs, by name or number, or tasks
    #[arg(value_name = "TASK", required = true)]
    tasks: Vec<String>,
    /// Grace period between SIGTERM and SIGKILL [default: the task's own]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

#[derive(Serialize)]
struct Ordered<'a> {
    task_id: &'a str,
    ordered: bool,
}

/// Kills all given tasks, and returns the first failure.
pub(crate) async fn kill(args: &KillArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let mut ended = Ok(());
    for task in &args.tasks {
        let text = match job_client::find(client, task, args.framework.as_deref()).await {
            Ok(Some(target)) => cancel(&target, args, client).await,
            Ok(None) => kill_one(task, args, client).await.map(|()| format!("killing {task}")),
            Err(failure) => Err(failure),
        };
        let one =
            text.and_then(|text| output.either(&Ordered { task_id: task, ordered: true }, || text));
        if let (Err(failure), Err(_)) = (&one, &ended) {
            // The caller reports the first failure.
            output::report(failure, failure.code(), output);
            continue;
        }
        ended = ended.and(one);
    }
    ended
}

/// Returns what it has done, in words.
async fn cancel(target: &Target, args: &KillArgs, client: &Client) -> Result<String, Failure> {
    let (name, counts) = (target.name(), target.job.counts.unwrap_or_default());
    if target.state().is_final() {
        let message = format!("{name} has finished already");
        return Err(Failure::Call { action: "cannot kill it", message });
    }
    let request = CancelJobRequest {
        job: Some(target.selector()),
        grace_ms: args.grace.map(duration::millis),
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

async fn kill_one(task: &str, args: &KillArgs, client: &Client) -> Result<(), Failure> {
    let request = OperatorKillRequest {
        task_id: task.to_owned(),
        framework_id: args.framework.clone().unwrap_or_default(),
        grace_ms: args.grace.map(duration::millis),
    };
    let Err(error) = client.operator().kill_task(request.clone()).await else { return Ok(()) };
    let failure = client.failure("cannot kill it", &error, Subject::Task(task));
    if !matches!(failure, Failure::NotFound { .. }) {
        return Err(failure);
    }
    let framework = args.framework.as_deref().unwrap_or_default();
    match task_lookup::find(client, task, framework, Duration::ZERO).await? {
        Some(found) if found.task.state() == TaskState::Unspecified => {
            withdraw(&found.task, client).await
        }
        Some(found) if state::is_terminal(found.task.state) => {
            let message = format!("{task} has finished already");
            Err(Failure::Call { action: "cannot kill it", message })
        }
        // Its node has returned only now.
        Some(_) => {
            let again = client.operator().kill_task(request).await;
            again.map(drop).map_err(|e| client.failure("cannot kill it", &e, Subject::Task(task)))
        }
        None => Err(task_lookup::unknown(client, "task", task).await),
    }
}

/// Withdraws a task that has no place yet. Only its framework can do that, but a framework of
/// `headroom run` has no other task and ends with it.
async fn withdraw(task: &TaskInstance, client: &Client) -> Result<(), Failure> {
    let framework_id = task.framework_id.clone();
    if task.framework_name.strip_prefix(RUN_PREFIX) != Some(&task.task_id) {
        let message = format!(
            "{} is pending, and its framework still requests it; `headroom teardown {framework_id}` \
             removes the framework",
            task.task_id
        );
        return Err(Failure::Call { action: "cannot kill it", message });
    }
    let request = TeardownFrameworkRequest { framework_id: framework_id.clone() };
    let answer = client.operator().teardown_framework(request).await;
    let subject = Subject::Framework(&framework_id);
    answer.map(drop).map_err(|e| client.failure("cannot withdraw it", &e, subject))
}
