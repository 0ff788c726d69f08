//! `headroom kill`: kills tasks.

use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{OperatorKillRequest, TaskInstance, TaskState, TeardownFrameworkRequest};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job::{listing, stop};
use crate::output::{self, Output};
use crate::run::plan;
use crate::{naming, span, state};

/// End tasks: SIGTERM, then SIGKILL when its grace has elapsed
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom kill web-3f9a01 crunch
  headroom kill web-3f9a01 --grace 0s     at once

It returns when the allocator has taken the order; `headroom ps -a` shows the end.")]
pub(crate) struct KillArgs {
    /// The tasks' ids, or names of jobs with several tasks
    #[arg(value_name = "TASK", required = true)]
    tasks: Vec<String>,
    /// From SIGTERM to SIGKILL [default: what the task was started with]
    #[arg(long, value_name = "SPAN", value_parser = span::parse)]
    grace: Option<Duration>,
    /// The framework's id, where several have a task of that name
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
        let one = kill_one(task, args, client).await.and_then(|()| {
            let record = Ordered { task_id: task, ordered: true };
            output.either(&record, || format!("ending {task}"))
        });
        if let (Err(failure), Err(_)) = (&one, &ended) {
            // The caller reports the first failure.
            output::report(failure, failure.code(), output);
            continue;
        }
        ended = ended.and(one);
    }
    ended
}

async fn kill_one(task: &str, args: &KillArgs, client: &Client) -> Result<(), Failure> {
    let request = OperatorKillRequest {
        task_id: task.to_owned(),
        framework_id: args.framework.clone().unwrap_or_default(),
        grace_ms: args.grace.map(span::millis),
    };
    let Err(fault) = client.operator().kill_task(request.clone()).await else { return Ok(()) };
    let failure = client.failure("cannot kill it", &fault, Subject::Task(task));
    if !matches!(failure, Failure::NotFound { .. }) {
        return Err(failure);
    }
    let framework = args.framework.as_deref().unwrap_or_default();
    match naming::find(client, task, framework, Duration::ZERO).await? {
        Some(found) if found.task.state() == TaskState::Unspecified => {
            withdraw(&found.task, client).await
        }
        Some(found) if state::is_terminal(found.task.state) => {
            let message = format!("{task} has ended already");
            Err(Failure::Call { action: "cannot kill it", message })
        }
        // Its node has returned only now.
        Some(_) => {
            let again = client.operator().kill_task(request).await;
            again.map(drop).map_err(|e| client.failure("cannot kill it", &e, Subject::Task(task)))
        }
        None => match listing::one(client, task).await {
            Ok(job) if framework.is_empty() => stop::remove(client, &job).await,
            _ => Err(naming::unknown(client, "task", task).await),
        },
    }
}

/// Withdraws a task that has no place yet. Only its framework can do that, but a framework of
/// `headroom run` has no other task and ends with it.
async fn withdraw(task: &TaskInstance, client: &Client) -> Result<(), Failure> {
    let framework_id = task.framework_id.clone();
    if task.framework_name != plan::framework_name(&task.task_id) {
        let message = format!(
            "{} has no place yet, and its framework asks for one; `headroom teardown {framework_id}` \
             ends the framework",
            task.task_id
        );
        return Err(Failure::Call { action: "cannot kill it", message });
    }
    let request = TeardownFrameworkRequest { framework_id: framework_id.clone() };
    let answer = client.operator().teardown_framework(request).await;
    let subject = Subject::Framework(&framework_id);
    answer.map(drop).map_err(|e| client.failure("cannot withdraw it", &e, subject))
}
