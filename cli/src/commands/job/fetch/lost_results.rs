//! The cluster runs a task again whose node has left with its results. A fetch waits for that.

use std::time::{Duration, Instant};

use headroom_proto::v1::{
    JobKind, JobRecord, JobSelector, JobState, ResultState, TaskRecord, TaskState,
};

use super::source::is_recurring;
use crate::client::Client;
use crate::failure::Failure;
use crate::retry::Retries;
use crate::{job_client, render::output};

const POLL: Duration = Duration::from_millis(500);
/// A copy fails as soon as its node is removed. The allocator repeats the task in one of its next steps.
const DECISION_TIME: Duration = Duration::from_secs(3);

/// The start ID of the task's success, if the store lacks one of its results that a node has had.
fn unstored_success(task: &TaskRecord) -> Option<&str> {
    let results = task.results.first()?;
    let attempt = results.attempt.as_ref().filter(|it| it.state() == TaskState::Finished)?;
    let mut states = results.outputs.iter().map(|it| it.state());
    states.any(|it| matches!(it, ResultState::Due | ResultState::Lost)).then_some(&attempt.start_id)
}

pub(super) fn is_at_risk(task: &TaskRecord, kind: JobKind) -> bool {
    !is_recurring(kind) && unstored_success(task).is_some()
}

/// Waits for those of these tasks that run again. Returns whether any has done so, or has had its results stored.
pub(super) async fn await_repeats(
    client: &Client,
    job: &JobRecord,
    tasks: &[TaskRecord],
) -> Result<bool, Failure> {
    let retries = Retries::after_job();
    let decided_at = Instant::now() + DECISION_TIME;
    let mut has_repeated = false;
    for task in tasks {
        let selector = JobSelector {
            task_id: task.task_id.clone(),
            ..job_client::exactly(job.number, job.submitted_ms)
        };
        loop {
            let target = retries.call(|| job_client::get(client, selector.clone())).await?;
            let Some(current) = &target.task else { break };
            let last_start_id = current.attempts.last().map(|it| it.start_id.as_str());
            if !target.is_settled() {
                if !has_repeated {
                    output::note(format_args!(
                        "headroom: a node has left with the results of {}; waiting for its next attempt",
                        task.task_id
                    ));
                }
                has_repeated = true;
            } else if current.state() != JobState::Succeeded {
                break;
            } else if last_start_id != unstored_success(task) || unstored_success(current).is_none()
            {
                has_repeated = true;
                break;
            } else if Instant::now() >= decided_at {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(has_repeated)
}
