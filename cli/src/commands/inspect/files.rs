//! Where a job's results and checkpoints are, in words and as JSON.

use std::collections::BTreeMap;

use headroom_proto::v1::{
    JobRecord, Manifest, ResultCount, ResultState, TaskAttempt, TaskRecord, TaskResults,
};
use serde::Serialize;

use crate::job_client::Target;
use crate::{amount, duration, render::state};

/// The JSON has more.
const MAX_LISTED_RUNS: usize = 20;

#[derive(Serialize)]
pub(super) struct Results {
    /// By state.
    counts: BTreeMap<String, u32>,
    stored_bytes: u64,
    /// When the first one expires.
    expire_ms: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct AttemptResults {
    start_id: String,
    finished_ms: Option<u64>,
    outputs: Vec<OutputState>,
    warning: Option<String>,
}

#[derive(Serialize)]
struct OutputState {
    path: String,
    state: String,
}

fn word(state: ResultState) -> String {
    state.as_str_name().trim_start_matches("RESULT_STATE_").to_ascii_lowercase()
}

impl From<&Manifest> for Results {
    fn from(manifest: &Manifest) -> Self {
        Self {
            counts: manifest.counts.iter().map(|it| (word(it.state()), it.count)).collect(),
            stored_bytes: manifest.stored_bytes,
            expire_ms: manifest.expire_ms,
        }
    }
}

impl From<&TaskResults> for AttemptResults {
    fn from(results: &TaskResults) -> Self {
        let TaskAttempt { start_id, finished_ms, .. } = results.attempt.clone().unwrap_or_default();
        let outputs = results
            .outputs
            .iter()
            .map(|it| OutputState { path: it.output.clone(), state: word(it.state()) });
        let warning = Some(results.warning.clone()).filter(|it| !it.is_empty());
        Self { start_id, finished_ms, outputs: outputs.collect(), warning }
    }
}

/// The job's outputs, with where their results are. It says "in the store" only if nothing is missing there.
pub(super) fn outputs(target: &Target, manifest: Option<&Manifest>) -> String {
    let of_task = target.task.as_ref().and_then(|task| task.results.first());
    let place = match (of_task, manifest) {
        (Some(results), _) => of_results(results),
        (None, Some(manifest)) if !target.is_task => of_manifest(manifest, &target.job),
        (None, _) => String::new(),
    };
    let paths = target.job.outputs.join(", ");
    if place.is_empty() { paths } else { format!("{paths} ({place})") }
}

fn of_attempt(attempt: &TaskAttempt) -> Option<String> {
    let place = match &*attempt.store_problem {
        "" if attempt.has_stored_results => " in the store".to_owned(),
        "" => String::new(),
        problem => format!(", but only on {}: {problem}", attempt.hostname),
    };
    Some(format!("kept until {}{place}", duration::local_time(attempt.results_expire_ms?)))
}

fn of_results(results: &TaskResults) -> String {
    let mut parts = Vec::new();
    for output in &results.outputs {
        let what = match output.state() {
            ResultState::Absent => "was not written",
            ResultState::Lost => "is lost",
            ResultState::Deleted => "was deleted",
            ResultState::Expired => "has expired",
            _ => continue,
        };
        parts.push(format!("{} {what}", output.output));
    }
    let is_lost = results.outputs.iter().any(|output| output.state() == ResultState::Lost);
    if parts.len() < results.outputs.len()
        && !is_lost
        && let Some(place) = results.attempt.as_ref().and_then(of_attempt)
    {
        parts.insert(0, place);
    }
    if !results.warning.is_empty() {
        parts.push(results.warning.clone());
    }
    parts.join("; ")
}

/// Until when the nodes keep a job's results. No task has exited before the job's start.
fn node_expiry_ms(job: &JobRecord) -> Option<u64> {
    let last = job.last_attempt.as_deref()?;
    Some(job.started_ms? + last.results_expire_ms?.saturating_sub(last.finished_ms?))
}

fn of_manifest(manifest: &Manifest, job: &JobRecord) -> String {
    let until = manifest.expire_ms.map(duration::local_time).unwrap_or_default();
    let is_complete = manifest
        .counts
        .iter()
        .all(|it| matches!(it.state(), ResultState::Stored | ResultState::Absent));
    let part = |it: &ResultCount| match (it.state(), it.count) {
        (ResultState::Stored, _) if is_complete => format!("kept until {until} in the store"),
        (ResultState::Stored, count) => format!("{count} stored, and kept until {until}"),
        (_, 1) => it.example.clone(),
        (state, count) => format!("{count} {}, for example: {}", word(state), it.example),
    };
    let mut parts: Vec<_> = manifest.counts.iter().map(part).collect();
    let is_on_nodes = manifest
        .counts
        .iter()
        .any(|it| matches!(it.state(), ResultState::Due | ResultState::Refused));
    if is_on_nodes
        && manifest.expire_ms.is_none()
        && let Some(until_ms) = node_expiry_ms(job)
    {
        parts.insert(0, format!("kept until {}", duration::local_time(until_ms)));
    }
    parts.join("; ")
}

/// A line for each attempt with results, if there is a choice.
pub(super) fn runs(task: &TaskRecord) -> Vec<String> {
    if task.results.len() < 2 {
        return Vec::new();
    }
    let mut lines =
        vec![String::new(), "results, for `headroom job fetch --attempt ID`:".to_owned()];
    for results in task.results.iter().take(MAX_LISTED_RUNS) {
        let Some(attempt) = &results.attempt else { continue };
        let time = attempt.finished_ms.map(duration::local_time).unwrap_or_default();
        let state = state::state_word(attempt.state);
        lines.push(format!("  {}  {state} {time}: {}", attempt.start_id, of_results(results)));
    }
    lines
}

pub(super) fn checkpoint(target: &Target) -> Option<String> {
    let state = target.task.as_ref()?.checkpoint.as_ref()?;
    let size = amount::memory(state.size_bytes as f64 / f64::from(1 << 20));
    let mut text = match state.saved_ms {
        Some(saved_ms) => format!("{size}, saved {}", duration::local_time(saved_ms)),
        None => "none is stored".to_owned(),
    };
    if !state.problem.is_empty() {
        text += &format!("; the last try has failed: {}", state.problem);
    }
    if !state.fallback.is_empty() {
        text += &format!("; {}", state.fallback);
    }
    Some(text)
}
