//! `headroom wait` for a whole job, such as an array.

use std::time::Duration;

use headroom_proto::v1::{EndedTask, TaskState, TaskStatus};
use tokio::time::sleep;

use super::{listing, past};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::patience::Patience;
use crate::run::ending::{self, Ending};
use crate::run::plan::{GANG_PREFIX, PREFIX};

/// Pause between two looks.
const LOOK: Duration = Duration::from_millis(500);
/// The history is written behind the ends.
const WRITTEN: Duration = Duration::from_millis(100);

/// Waits for the end of all tasks. Returns the end of one that has failed, if any. `None`: no job had this name.
pub(crate) async fn wait(
    client: &Client,
    name: &str,
    output: Output,
) -> Result<Option<Ending>, Failure> {
    let (mut patience, mut id, mut was_over) = (Patience::default(), String::new(), false);
    loop {
        match listing::one(client, name).await {
            // A gang is over for a moment before it starts again.
            Ok(job) if job.is_over() && was_over => break,
            Ok(job) => {
                was_over = job.is_over();
                (patience, id) = (Patience::default(), job.framework_id);
            }
            Err(Failure::NotFound { .. }) => break,
            Err(failure) if failure.is_temporary() && patience.bears(output) => {}
            Err(failure) => return Err(failure),
        }
        sleep(LOOK).await;
    }
    sleep(WRITTEN).await;
    let ended = of_name(client, name, &id).await?;
    if ended.is_empty() {
        // It was stopped before a task had ended.
        return Ok((!id.is_empty()).then(Ending::stopped));
    }
    Ok(Some(failure(&ended).unwrap_or_else(Ending::finished)))
}

/// The ends of the job with this name and ID, or without an ID those of its last run.
pub(super) async fn of_name(
    client: &Client,
    name: &str,
    id: &str,
) -> Result<Vec<EndedTask>, Failure> {
    for framework in
        [listing::framework_name(name), format!("{PREFIX}{name}"), format!("{GANG_PREFIX}{name}")]
    {
        let ended = last_run(client, &framework, id).await?;
        if !ended.is_empty() {
            return Ok(ended);
        }
    }
    Ok(Vec::new())
}

/// The end of a task that has not ended well, in the framework with this name and ID.
pub(super) async fn failed(
    client: &Client,
    framework: &str,
    id: &str,
) -> Result<Option<Ending>, Failure> {
    sleep(WRITTEN).await;
    Ok(failure(&last_run(client, framework, id).await?))
}

/// The ends in the framework with this ID, or without one in the latest.
async fn last_run(client: &Client, framework: &str, id: &str) -> Result<Vec<EndedTask>, Failure> {
    let mut ended = past::of(client, framework).await?;
    let latest = ended.first().map(|one| one.framework_id.clone()).unwrap_or_default();
    ended.retain(|one| one.framework_id == if id.is_empty() { &latest } else { id });
    Ok(ended)
}

fn failure(ended: &[EndedTask]) -> Option<Ending> {
    let failed: Vec<_> =
        past::last_ends(ended).filter(|one| one.state() != TaskState::Finished).collect();
    // Others may have been killed for it.
    let first = failed.iter().min_by_key(|one| (one.state() != TaskState::Failed, one.ended_ms))?;
    let EndedTask { state, reason, exit_code, signal, .. } = **first;
    let ending =
        ending::of(&TaskStatus { state, reason, exit_code, signal, ..Default::default() }, false);
    let others = match failed.len() - 1 {
        0 => String::new(),
        count => format!(", and {count} more did not end well"),
    };
    let message =
        Some(format!("has a task that failed: {}{}{others}", first.task_id, ending.how()));
    Some(Ending {
        message,
        hint: Some("`headroom job history --failed` lists them".into()),
        ..ending
    })
}
