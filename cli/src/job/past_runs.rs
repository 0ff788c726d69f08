//! What the last runs of a job say about the next one.

use std::collections::BTreeSet;

use headroom_jobs::sizing::Run;
use headroom_proto::v1::{EndedTask, GetEndedRequest, Reason, TaskState};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;

/// Maximum number of runs that count.
const LAST_RUNS: usize = 20;
/// The start of a shorter run hides what it uses.
const SHORTEST_MS: u64 = 1_000;

/// The ended tasks of the frameworks with this name, the newest first.
pub(crate) async fn of(client: &Client, framework: &str) -> Result<Vec<EndedTask>, Failure> {
    let request = GetEndedRequest { name: framework.to_owned(), ..GetEndedRequest::default() };
    let answer = client.operator().get_ended(request).await;
    let action = "cannot read the history";
    let answer = answer.map_err(|status| client.failure(action, &status, Subject::Nothing))?;
    let mut tasks = answer.into_inner().tasks;
    tasks.retain(|one| one.framework_name == framework);
    Ok(tasks)
}

/// The last end of each task.
pub(super) fn last_ends(ended: &[EndedTask]) -> impl Iterator<Item = &EndedTask> {
    let mut seen = BTreeSet::new();
    ended.iter().filter(move |one| seen.insert(&one.task_id))
}

/// The latest runs that have ended well, or for memory.
pub(crate) fn runs(ended: &[EndedTask]) -> Vec<Run> {
    let tells = |one: &&EndedTask| {
        one.state() == TaskState::Finished || one.reason() == Reason::MemoryLimit
    };
    let run = |one: &EndedTask| {
        let ran_ms = one.started_ms.map(|started| one.ended_ms.saturating_sub(started));
        let ran_ms = ran_ms.filter(|ms| *ms >= SHORTEST_MS);
        Run {
            memory_mib: one.memory_mib,
            peak_memory_mib: one.peak_memory_mib,
            lacked_memory: one.reason() == Reason::MemoryLimit,
            used_cpus: one.cpu_seconds.zip(ran_ms).map(|(seconds, ms)| seconds * 1e3 / ms as f64),
        }
    };
    ended.iter().filter(tells).take(LAST_RUNS).map(run).collect()
}
