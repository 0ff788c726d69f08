//! What is stored of a job besides its specification, its tasks and their attempts.

use super::JobResult;
use crate::{sparse::is_default, spec::Kind};
use headroom_allocator_core::ids::FrameworkId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What lists show of a job, and whose it is. It outlasts the specification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    pub name: String,
    pub kind: Kind,
    /// Who has submitted it.
    pub owner: String,
    /// As in its framework.
    pub framework_name: String,
    pub user: String,
    pub principal: String,
    pub role: String,
    pub priority: i32,
    /// The beginning of its command line.
    pub command: String,
    pub labels: BTreeMap<String, String>,
    pub outputs: Vec<String>,
    /// The URIs of the files that its client launches tasks with.
    pub inputs: Vec<String>,
    /// A submission that is repeated with the same one gets the same job. 0: none.
    pub request_id: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Status {
    #[default]
    Live,
    /// None of its tasks starts, and its name is free.
    Cancelling,
    Finished(Box<JobResult>),
}

/// Another job, or one of its tasks, that tasks wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependency {
    /// 0: it is a framework and no job.
    pub number: u64,
    pub framework: Option<FrameworkId>,
    pub name: String,
    /// The wait is also over when that job has failed or was cancelled.
    pub any_result: bool,
    /// With `any_result`: but not when it has succeeded.
    pub except_success: bool,
    /// With `any_result`: and already when it has started.
    pub or_started: bool,
    /// Only the task of that array with this index counts.
    #[serde(skip_serializing_if = "is_default")]
    pub index: Option<u32>,
    /// Each task of an array waits only for the one with its own index.
    #[serde(skip_serializing_if = "is_default")]
    pub same_index: bool,
    /// What waits is cancelled when the result is another one.
    #[serde(skip_serializing_if = "is_default")]
    pub or_cancel: bool,
    /// The result is another one. Each turn finds that out again.
    #[serde(skip)]
    pub is_unsatisfiable: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    pub number: u64,
    pub summary: Summary,
    pub status: Status,
    /// Grows with each submission and retry of any job.
    pub sequence: u64,
    /// The latest last. A finished job gets a new one when it is retried.
    pub frameworks: Vec<FrameworkId>,
    pub submitted_ms: u64,
    pub started_ms: Option<u64>,
    pub cancelled_by: String,
    /// What a client has said its result is.
    pub reported_exit_code: Option<u32>,
    pub is_paused: bool,
    /// The dependencies that are not met yet.
    pub waits_for: Vec<Dependency>,
    /// Older launches ran by another specification or before a retry. They count only for tasks that name them.
    pub min_handle: u64,
    /// The node of a job on one node.
    pub hostname: String,
    /// The node that has each [`crate::spec::TaskSpec::data`].
    pub homes: BTreeMap<String, String>,
    /// Why its last change was rolled back.
    pub rolled_back: String,
    pub gang_restarts: u32,
    pub is_gang_launched: bool,
    /// How many successful attempts had a process killed for lack of memory.
    pub memory_kills: u32,
    /// Its specification was deleted to make space.
    pub is_spec_expired: bool,
    /// The registry has lost it, and its nodes have brought its tasks back.
    #[serde(skip_serializing_if = "is_default")]
    pub is_orphan: bool,
}
