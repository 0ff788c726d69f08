//! `FindTask`: one task by its full name, and its end if the caller waits for that.

use super::{
    cluster,
    task_lookup::{Found, find_task},
    waiting::find_waiting,
};
use headroom_allocator_core::machine::State;
use headroom_allocator_service::{
    convert::task::status_out,
    driver::Driver,
    state::history::{History, TaskHistory},
};
use headroom_proto::v1;
use headroom_types::{task_status::TaskStatus, time::Time};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

/// The longest wait of one call. Clients give a call up after 30 s.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// The pauses between two looks at a task: the first, and the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LAST_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn find(
    driver: &Driver,
    request: v1::FindTaskRequest,
) -> Result<v1::FindTaskResponse, Status> {
    let v1::FindTaskRequest { task_id, framework_id, wait_ms } = request;
    let until = Instant::now() + Duration::from_millis(wait_ms.into()).min(MAX_WAIT);
    let mut answer = poll(driver, task_id.clone(), framework_id).await?;
    let mut pause = FIRST_PAUSE;
    while answer.status.is_none() && Instant::now() + pause < until {
        sleep(pause).await;
        pause = LAST_PAUSE.min(pause * 2);
        // From now on it is this task, whoever else has its name.
        let framework = answer.task.iter().map(|task| task.framework_id.clone()).collect();
        match poll(driver, task_id.clone(), framework).await {
            // For a moment, a task that is being launched neither waits nor runs.
            Err(status) if status.code() == Code::NotFound => {}
            found => answer = found?,
        }
    }
    Ok(answer)
}

async fn poll(
    driver: &Driver,
    name: String,
    framework: String,
) -> Result<v1::FindTaskResponse, Status> {
    let answer = driver.query_with_history(move |machine, history, now| {
        describe(machine.state(), history, &name, &framework, now)
    });
    answer.await?
}

/// The task that runs, or else waits for resources, or else has ended last.
fn describe(
    state: &State,
    history: &History,
    name: &str,
    framework: &str,
    now: Time,
) -> Result<v1::FindTaskResponse, Status> {
    let found = find_task(state, history, name, framework);
    if found.as_ref().map_or_else(|error| error.code() == Code::NotFound, |found| found.ended)
        && let Some(waiting) = find_waiting(state, name, framework, now)?
    {
        return Ok(v1::FindTaskResponse { task: Some(instance(waiting)), status: None });
    }
    let Found { handle, ended, outcome, .. } = found?;
    if let Some(over) = outcome {
        let task = cluster::over(state, history, &over, &TaskHistory::default(), now);
        return Ok(v1::FindTaskResponse { task: Some(task), status: Some(told(&over.status)) });
    }
    let task = state.tasks.by_handle.get(&handle);
    let task = task.ok_or_else(|| Status::internal(format!("task {name:?} has vanished")))?;
    let last = task.unacknowledged.as_deref().filter(|_| ended);
    Ok(v1::FindTaskResponse {
        task: Some(cluster::active(state, history, task, now)),
        status: last.map(told),
    })
}

/// Operators acknowledge nothing.
fn told(status: &TaskStatus) -> v1::TaskStatus {
    status_out(TaskStatus { uuid: None, ..status.clone() })
}

/// A waiting task as one of all tasks.
fn instance(waiting: v1::WaitingTask) -> v1::TaskInstance {
    v1::TaskInstance {
        name: waiting.name.clone(),
        task_id: waiting.name,
        framework_id: waiting.framework_id,
        framework_name: waiting.framework_name,
        role: waiting.role,
        resources: waiting.resources,
        age_ms: waiting.waited_ms,
        ..v1::TaskInstance::default()
    }
}
