//! What a queue exchanges with its executor and its workers, and writes to its journal.

use super::Text;
use crate::{attempt::Attempt, sparse::is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const MAX_MESSAGE_CHARS: usize = 4_000;
/// As for a command that has failed because of Headroom, and not of its program.
const INTERRUPTED_EXIT_CODE: u32 = 125;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Call {
    /// From 1, in the order of submission.
    pub id: u64,
    /// The first ID and the number of the calls that were submitted with it.
    pub batch: (u64, u64),
    pub data: String,
    /// The URIs of the files in the store that it needs.
    #[serde(skip_serializing_if = "is_default")]
    pub objects: Vec<String>,
}

/// The files that earlier calls have written. A worker brings its sandbox up to date with them before its next call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SharedFiles {
    /// The executor counts them from 1.
    pub revision: u64,
    /// The URIs of the files in the store that describe and hold them.
    pub objects: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    #[default]
    Returned,
    Raised,
    /// Its worker has failed, it has exceeded its time limit, or it was interrupted too often.
    Failed,
    Cancelled,
}

/// What has stopped a call, or the start of a worker, through no fault of the user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallInterruption {
    /// The worker was preempted or killed, or its node was drained or lost.
    WorkerLost,
    /// The worker's own code has failed.
    WorkerError,
    DiskFull,
    /// A file could not be read from the store, or written to it.
    TransferFailed,
    /// The store has lost an argument. Only the executor can send it again.
    ArgumentLost,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    pub id: u64,
    pub ending: Ending,
    pub data: String,
    #[serde(skip_serializing_if = "is_default")]
    pub objects: Vec<String>,
    /// Whether the call starts again if it has retries left.
    #[serde(skip_serializing)]
    pub may_retry: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub failure: Option<Box<Failure>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    pub message: String,
    pub exit_code: u32,
    /// The attempt whose output may say more. Empty: none does.
    pub task_id: String,
    pub start_id: String,
    /// No worker could start, so it is not this call's fault.
    pub is_of_start: bool,
    /// `None`: the cause is the call's own, or that of the user's image, packages or options.
    #[serde(skip_serializing_if = "is_default")]
    pub interruption: Option<CallInterruption>,
}

/// One line of a queue's journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    Submit(Call),
    Finish(Outcome),
    Release(u64),
    Totals(Totals),
    Share(SharedFiles),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    pub last_id: u64,
    pub returned: u64,
    pub failed: u64,
}

/// What a worker says each time.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The calls that it runs or will run. It gives back all others that have no outcome.
    pub holding: BTreeSet<u64>,
    pub outcomes: Vec<Outcome>,
    pub output: Vec<Text>,
    pub max_calls: usize,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Orders {
    pub calls: Vec<Call>,
    /// What those calls must find.
    #[serde(skip_serializing_if = "is_default")]
    pub files: SharedFiles,
    /// Those of its calls that it has to drop.
    pub cancelled: Vec<u64>,
    /// The outcomes that it has to put into the store, and report again.
    pub refused: Vec<u64>,
    pub must_exit: bool,
}

pub(super) fn bytes_of(data: &str, objects: &[String]) -> usize {
    data.len() + objects.iter().map(|uri| uri.len() * 2).sum::<usize>()
}

impl Outcome {
    pub(super) fn bytes(&self) -> usize {
        bytes_of(&self.data, &self.objects) + self.failure.as_ref().map_or(0, |it| it.bytes())
    }

    pub(super) fn failed(id: u64, failure: Failure) -> Self {
        let failure = Some(Box::new(failure));
        Self { id, ending: Ending::Failed, may_retry: true, failure, ..Self::default() }
    }
}

impl Failure {
    pub(super) const fn bytes(&self) -> usize {
        self.message.len() + self.task_id.len() + self.start_id.len()
    }

    pub(super) fn of_lost_worker() -> Self {
        Self {
            message: "its worker was preempted, or its node was lost".to_owned(),
            exit_code: INTERRUPTED_EXIT_CODE,
            interruption: Some(CallInterruption::WorkerLost),
            ..Self::default()
        }
    }

    pub(super) fn of(
        attempt: &Attempt,
        exit_code: u32,
        interruption: Option<CallInterruption>,
    ) -> Self {
        let Attempt { task_id, hostname, .. } = attempt;
        let message = format!("{task_id} on {hostname} {}", attempt.explain());
        let handle = if attempt.has_sandbox() { attempt.handle } else { None };
        Self {
            message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
            exit_code,
            task_id: task_id.clone(),
            start_id: handle.map(|it| it.to_string()).unwrap_or_default(),
            is_of_start: false,
            interruption,
        }
    }
}
