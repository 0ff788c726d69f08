//! Finds the task that a command names. Only its full name counts: `run` adds a random number to
//! most names, so that one name is often the beginning of another.

use std::time::Duration;

use headroom_proto::v1::{FindTaskRequest, TaskInstance, TaskStatus};
use tonic::Code;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job_client::{self, Lookup};
use crate::{duration, render::state, waiting};

/// Maximum number of tasks that a message suggests.
const MAX_NAMED: usize = 5;
/// Pause between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A task, with its last status if it has ended.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) task: TaskInstance,
    status: Option<TaskStatus>,
}

impl Found {
    /// How the task ended; `None` if it has not.
    pub(crate) fn end(self) -> Option<TaskStatus> {
        let Found { task, status } = self;
        if !state::is_terminal(task.state) {
            return None;
        }
        let status = status.filter(|status| state::is_terminal(status.state));
        Some(status.unwrap_or_else(|| TaskStatus {
            task_id: task.task_id,
            state: task.state,
            reason: task.reason,
            message: task.message,
            exit_code: task.exit_code,
            signal: task.signal,
            ..TaskStatus::default()
        }))
    }

    /// Whether the task has started, so that it can have output.
    pub(crate) fn has_started(&self) -> bool {
        use headroom_proto::v1::TaskState::{Staging, Unspecified};
        !matches!(self.task.state(), Unspecified | Staging)
    }
}

/// The task called `name`; `framework` is an ID, a name, or empty. If the task has not ended, the
/// allocator waits for that up to `wait`. One that has just started may know the task only when all
/// nodes have returned to it.
pub(crate) async fn find(
    client: &Client,
    name: &str,
    framework: &str,
    wait: Duration,
) -> Result<Option<Found>, Failure> {
    loop {
        let found = poll(client, name, framework, wait).await?;
        if found.is_some() || !may_return(client).await {
            return Ok(found);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// What the allocator knows of an active attempt besides its record, such as its health and its ports.
pub(crate) async fn instance(
    client: &Client,
    attempt: &headroom_proto::v1::TaskAttempt,
) -> Option<TaskInstance> {
    let found = poll(client, &attempt.task_id, &attempt.framework_id, Duration::ZERO).await;
    Some(found.ok()??.task).filter(|task| !state::is_terminal(task.state))
}

async fn poll(
    client: &Client,
    name: &str,
    framework: &str,
    wait: Duration,
) -> Result<Option<Found>, Failure> {
    let request = FindTaskRequest {
        task_id: name.to_owned(),
        framework_id: framework.to_owned(),
        wait_ms: u32::try_from(duration::millis(wait)).unwrap_or(u32::MAX),
    };
    match client.operator().find_task(request).await {
        Ok(answer) => {
            let answer = answer.into_inner();
            Ok(answer.task.map(|task| Found { task, status: answer.status }))
        }
        Err(error) if error.code() == Code::NotFound => Ok(None),
        Err(error) => Err(client.failure("cannot find the task", &error, Subject::Nothing)),
    }
}

/// Whether the allocator has just started and still waits for agents, which know more tasks.
async fn may_return(client: &Client) -> bool {
    const RETURN_MS: u64 = 10_000;
    let cluster = client.cluster(false).await;
    cluster.is_ok_and(|it| it.uptime_ms < RETURN_MS && it.agents.iter().any(|it| !it.connected))
}

/// The error for a name that no task has. It suggests those that begin like it.
pub(crate) async fn unknown(client: &Client, kind: &'static str, name: &str) -> Failure {
    if let Ok(Lookup::OfOther(failure)) = job_client::lookup(client, name).await {
        return failure;
    }
    let listed = client.cluster(true).await;
    let tasks: Vec<_> = listed.iter().flat_map(waiting::with_waiting).collect();
    let next = match suggestion(name, tasks.iter().map(|task| task.task_id.as_str())) {
        Some(likely) => format!("give a full name, such as {likely}"),
        None => "`headroom ps -a` lists tasks, including finished ones".to_owned(),
    };
    Failure::NotFound { kind, name: name.to_owned(), next: next.into() }
}

fn suggestion<'a>(begun: &str, names: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut likely: Vec<_> = names.filter(|name| name.starts_with(begun)).collect();
    likely.sort_unstable();
    likely.dedup();
    likely.truncate(MAX_NAMED);
    (!likely.is_empty()).then(|| likely.join(" or "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_like_it_are_suggested() {
        let names = ["prep2", "web", "prep-1", "prep2"];
        assert_eq!(suggestion("prep", names.into_iter()).as_deref(), Some("prep-1 or prep2"));
        assert_eq!(suggestion("x", names.into_iter()), None);
    }

    #[test]
    fn a_row_without_a_status_says_how_the_task_ended() {
        use headroom_proto::v1::TaskState::{Failed, Running};
        let found = |state| {
            let task = TaskInstance { exit_code: Some(5), ..Default::default() };
            Found { task: TaskInstance { state, ..task }, status: None }
        };
        let end = found(Failed.into()).end().expect("it has ended");
        assert_eq!((end.exit_code, end.state()), (Some(5), Failed));
        assert!(found(Running.into()).end().is_none());
    }
}
