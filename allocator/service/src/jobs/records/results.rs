//! Results and checkpoints as the wire has them.

use super::attempt_out;
use headroom_jobs::{
    checkpoint::Checkpoints,
    job::Job,
    results::{Gap, OutputResult, ResultState, TaskResult},
    stored::Archive,
};
use headroom_proto::v1;
use std::collections::BTreeMap;

/// A task's results are listed until they have so many outputs together.
const MAX_LISTED_OUTPUTS: usize = 1_000;

fn state_out(state: ResultState) -> i32 {
    let wire = match state {
        ResultState::Due => v1::ResultState::Due,
        ResultState::Stored => v1::ResultState::Stored,
        ResultState::Absent => v1::ResultState::Absent,
        ResultState::Refused => v1::ResultState::Refused,
        ResultState::Lost => v1::ResultState::Lost,
        ResultState::Deleted => v1::ResultState::Deleted,
        ResultState::Expired => v1::ResultState::Expired,
    };
    wire.into()
}

fn file_out(archive: &Archive) -> v1::StoredFile {
    v1::StoredFile {
        id: archive.id.clone(),
        size_bytes: archive.bytes,
        output: archive.path.clone(),
    }
}

fn stored_file(output: &OutputResult) -> Option<v1::StoredFile> {
    output.archive().filter(|archive| archive.missing.is_none()).map(file_out)
}

/// `sees_all`: whether the caller may see the names of files.
pub(super) fn add_to_attempt(
    job: &Job,
    result: &TaskResult,
    sees_all: bool,
    attempt: &mut v1::TaskAttempt,
) {
    let has_nothing = result.outputs.iter().all(|output| output.state() == ResultState::Absent);
    let lost = result.outputs.iter().find(|output| output.state() == ResultState::Lost);
    attempt.has_stored_results = lost.is_none() && (has_nothing || result.has(ResultState::Stored));
    if attempt.has_stored_results || result.has(ResultState::Expired) {
        attempt.results_expire_ms = Some(job.expiry_ms(result));
    }
    if sees_all {
        attempt.stored_results = result.outputs.iter().filter_map(stored_file).collect();
        attempt.store_problem =
            lost.map_or_else(|| result.problem.to_string(), |it| result.describe(it));
    }
}

/// The attempt that has left a result, also if the job has forgotten it.
pub fn origin_out(job: &Job, result: &TaskResult, sees_all: bool) -> v1::TaskAttempt {
    match job.attempts.by_handle(&result.task_id, result.handle) {
        Some(attempt) => attempt_out(job, attempt, sees_all),
        None => attempt_out(job, &result.to_attempt(), sees_all),
    }
}

pub(super) fn of_task(job: &Job, task_id: &str) -> Vec<v1::TaskResults> {
    let Some(first) = job.results.find(task_id, None) else { return Vec::new() };
    let others = job.results.of_task(task_id).filter(|result| result.handle != first.handle);
    let output_out = |output: &OutputResult| v1::OutputResult {
        output: output.path().to_owned(),
        state: state_out(output.state()),
        file: stored_file(output),
    };
    let result_out = |result: &TaskResult| v1::TaskResults {
        attempt: Some(origin_out(job, result, true)),
        outputs: result.outputs.iter().map(output_out).collect(),
        warning: result.warning.to_string(),
    };
    let most = MAX_LISTED_OUTPUTS / first.outputs.len().max(1);
    [first].into_iter().chain(others).take(most).map(result_out).collect()
}

pub(super) fn checkpoint_out(checkpoints: &Checkpoints) -> v1::CheckpointState {
    let newest = checkpoints.newest_stored();
    let is_missing = checkpoints.saved.last().is_some_and(|it| it.archive.missing.is_some());
    v1::CheckpointState {
        saved_ms: newest.map(|it| it.saved_ms),
        size_bytes: newest.map_or(0, |it| it.archive.bytes),
        file: newest.map(|it| file_out(&it.archive)),
        problem: checkpoints.problem.clone(),
        fallback: match checkpoints.fallback {
            Some(fallback) => fallback.to_string(),
            None if is_missing => "the store has lost its newest checkpoint".to_owned(),
            None => checkpoints.warning.clone(),
        },
    }
}

pub fn manifest_out(job: &Job) -> v1::Manifest {
    let manifest = job.manifest();
    let mut wire = v1::Manifest::default();
    let mut counts = BTreeMap::<ResultState, (usize, Gap<'_>)>::new();
    for (result, output) in manifest.outputs() {
        let example = Gap::Output(result, output);
        let (count, shown) = counts.entry(output.state()).or_insert((0, example));
        *count += 1;
        if !result.problem.is_empty() {
            *shown = example;
        }
        if let Some(archive) = output.archive().filter(|archive| archive.missing.is_none()) {
            wire.stored_bytes += archive.bytes;
            wire.expire_ms = Some(wire.expire_ms.unwrap_or(u64::MAX).min(job.expiry_ms(result)));
        }
    }
    if manifest.forgotten > 0 {
        let example = Gap::Forgotten { tasks: manifest.forgotten };
        let (count, _) = counts.entry(ResultState::Expired).or_insert((0, example));
        *count += manifest.forgotten * job.summary().outputs.len();
    }
    for (state, (count, example)) in counts {
        let example = example.to_string();
        wire.counts.push(v1::ResultCount { state: state_out(state), count: count as u32, example });
    }
    wire
}
