//! `headroom kill`: kills tasks.

use std::time::Duration;

use clap::Args;
use headroom_proto::jobs::RUN_PREFIX;
use headroom_proto::v1::{OperatorKillRequest, TaskInstance, TaskState, TeardownFrameworkRequest};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::change;
use crate::failure::Failure;
use crate::job_client;
use crate::local_node::LocalFlag;
use crate::render::output::Output;
use crate::{duration, render::state, task_lookup};

/// Cancel jobs, or kill tasks: SIGTERM, then SIGKILL when the grace has elapsed
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom kill web-3f9a01 crunch
  headroom kill web-3f9a01 --grace 0s     at once
  sudo headroom kill --local crunch       on this machine; a queued lent task starts again on another node

It returns when the allocator has accepted the request; `headroom ps -a` shows the result.")]
pub(crate) struct KillArgs {
    /// Jobs, by name or number, or tasks
    #[arg(value_name = "TASK", required = true)]
    pub(crate) tasks: Vec<String>,
    /// Grace period between SIGTERM and SIGKILL [default: the task's own]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) grace: Option<Duration>,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    pub(crate) framework: Option<String>,
    #[command(flatten)]
    pub(crate) local: LocalFlag,
}

#[derive(Serialize)]
pub(crate) struct Ordered<'a> {
    pub(crate) task_id: &'a str,
    pub(crate) ordered: bool,
}

/// Kills all given tasks, and returns the first failure.
pub(crate) async fn kill(args: &KillArgs, client: &Client, output: Output) -> Result<(), Failure> {
    change::for_each(&args.tasks, output, async |task| {
        let text = match job_client::find(client, task, args.framework.as_deref()).await? {
            Some(target) => change::cancel_one(&target, args.grace, client).await?,
            None => kill_one(task, args, client).await.map(|()| format!("killing {task}"))?,
        };
        output.either(&Ordered { task_id: task, ordered: true }, || text)
    })
    .await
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
