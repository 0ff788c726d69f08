//! Up to format 8, only attempts named results. Up to format 7, results stayed on their nodes.

use crate::{
    attempt::Attempt,
    checkpoint::Checkpoints,
    job::Job,
    records::read_each,
    results::{ResultState, TaskResult},
    stored::Archive,
    task::Outcome,
};
use headroom_allocator_core::record::{NotRestored, Record};
use headroom_types::{ids::TaskHandle, task_status::TaskState};
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Deserialize)]
pub(super) enum OldResults {
    Due(Box<str>),
    Refused(Box<str>),
    In(Box<[Archive]>),
}

#[derive(Default, Deserialize)]
struct OldStored {
    results: Option<OldResults>,
}

#[derive(Deserialize)]
struct OldAttempt {
    task_id: String,
    handle: Option<TaskHandle>,
    #[serde(default)]
    stored: OldStored,
}

/// By the number of the job, the ID of the task and the handle of the attempt.
type ByAttempt = BTreeMap<(u64, String, Option<TaskHandle>), OldResults>;

pub(super) fn in_attempts(records: &[Record]) -> Result<ByAttempt, NotRestored> {
    let mut found = ByAttempt::new();
    read_each(records, "job_attempts", |(number, _), json| {
        for OldAttempt { task_id, handle, stored } in serde_json::from_str::<Vec<_>>(json)? {
            found.extend(stored.results.map(|results| ((number, task_id, handle), results)));
        }
        Ok(())
    })?;
    Ok(found)
}

pub(super) fn add(job: &mut Job, old: &ByAttempt, retention_ms: u64) {
    if job.summary().outputs.is_empty() {
        return;
    }
    let result = |attempt: &Attempt| {
        let old = old.get(&(job.number(), attempt.task_id.clone(), attempt.handle));
        result_of(job, attempt, old, retention_ms)
    };
    let results: Vec<_> = job.attempts.newest_first().rev().filter_map(result).collect();
    for result in results {
        job.results.add(result);
    }
}

fn result_of(
    job: &Job,
    attempt: &Attempt,
    old: Option<&OldResults>,
    retention_ms: u64,
) -> Option<TaskResult> {
    let outputs = &job.summary().outputs;
    let until_ms = match attempt.stored.until_ms {
        0 => attempt.finished_ms + retention_ms,
        until_ms => until_ms,
    };
    let mut result = TaskResult::due(attempt, outputs, until_ms)?;
    match old {
        None if attempt.state != TaskState::Finished => return None,
        None => {}
        Some(OldResults::Due(problem)) => result.problem.clone_from(problem),
        Some(OldResults::Refused(problem)) => result.give_up(ResultState::Refused, problem),
        Some(OldResults::In(archives)) => {
            for path in outputs {
                result.set_uploaded(path, archives.iter().find(|it| it.path == *path));
            }
        }
    }
    let has_succeeded = match job.spec().position(&attempt.task_id) {
        Some(position) => job.tasks.get(position).outcome() == Some(Outcome::Succeeded),
        None => job.attempts.last_of(&attempt.task_id)?.state == TaskState::Finished,
    };
    if !has_succeeded && !job.is_recurring() {
        result.replaced_in = Some(0);
    }
    Some(result)
}

/// Under format 8 the store deleted files at their expiry, which the records did not say. Those files are not lost. This
/// step has to wait until the store has been surveyed. Returns whether it has changed the job.
pub(crate) fn expire_missing(
    job: &mut Job,
    is_missing: impl Fn(&Archive) -> bool,
    wall_ms: u64,
    retention_ms: u64,
) -> bool {
    let results = job.results.numbers_where(|it| {
        it.sequence == 0 && it.until_ms <= wall_ms && it.archives().any(&is_missing)
    });
    let is_old = job.header().kept_since_ms == 0
        && job.result().is_some_and(|it| it.finished_ms + retention_ms <= wall_ms);
    let checkpoints = job.checkpoints().take_while(|_| is_old);
    let expired = checkpoints.filter(|(_, it)| it.saved.iter().any(|it| is_missing(&it.archive)));
    let positions: Vec<_> = expired.map(|(position, _)| position).collect();
    for number in &results {
        job.results.update(*number, TaskResult::expire);
        job.results.losses += 1;
    }
    for position in &positions {
        job.update_checkpoints(*position, Checkpoints::expire);
    }
    !results.is_empty() || !positions.is_empty()
}
