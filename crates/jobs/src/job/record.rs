//! What is stored of a job besides its specification, its tasks and their attempts.

use super::{Dependency, JobResult};
use crate::{sparse::is_default, spec::Kind};
use headroom_types::ids::FrameworkId;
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
    /// Those of `outputs` that a task need not write.
    #[serde(skip_serializing_if = "is_default")]
    pub optional_outputs: Vec<String>,
    /// A submission that is repeated with the same one gets the same job. 0: none.
    pub request_id: u64,
    /// The job whose token has submitted it.
    #[serde(skip_serializing_if = "is_default")]
    pub parent_job: Option<u64>,
    /// Whether its token opens all jobs of its owner.
    #[serde(skip_serializing_if = "is_default")]
    pub opens_all_jobs: bool,
    /// The names of its owner's secrets that its tasks get.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Status {
    #[default]
    Live,
    /// None of its tasks starts, and its name is free.
    Cancelling,
    Finished(Box<JobResult>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolClosure {
    /// With one, the job fails.
    pub problem: Option<String>,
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
    /// When it was last retried or changed.
    #[serde(skip_serializing_if = "is_default")]
    pub resubmitted_ms: u64,
    pub started_ms: Option<u64>,
    pub cancelled_by: String,
    /// What a client has said its result is.
    pub reported_exit_code: Option<u32>,
    pub is_paused: bool,
    /// The operator who has paused it so that its owner cannot resume it. It outlasts a retry.
    #[serde(skip_serializing_if = "is_default")]
    pub held_by: Option<String>,
    pub dependencies: Vec<Dependency>,
    /// Older launches ran by another specification or before a retry. They count only for tasks that name them.
    pub min_handle: u64,
    /// The input files that retries have added, each with the first handle that had it.
    #[serde(skip_serializing_if = "is_default")]
    pub added_inputs: BTreeMap<String, u64>,
    /// The node of a job on one node.
    pub hostname: String,
    /// The node that has each [`crate::spec::TaskSpec::data`].
    pub homes: BTreeMap<String, String>,
    /// Why its last change was rolled back.
    pub rolled_back: String,
    pub gang_restarts: u32,
    /// Not for an array of gangs.
    pub is_gang_launched: bool,
    /// This and the next field outlast the specification.
    #[serde(skip_serializing_if = "is_default")]
    pub is_gang_array: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub is_pool: bool,
    /// Of a pool: none of its later tasks has ever started.
    #[serde(skip_serializing_if = "is_default")]
    pub used_workers: usize,
    /// Of a closed pool whose workers have not all exited. Its executor is gone, so nobody would tell the next leader.
    #[serde(skip_serializing_if = "is_default")]
    pub pool_closure: Option<PoolClosure>,
    /// As in `JobRecord`.
    pub memory_kills: u32,
    /// Its specification was deleted to make space.
    pub is_spec_expired: bool,
    /// The registry has lost it, and its nodes have brought its tasks back.
    #[serde(skip_serializing_if = "is_default")]
    pub is_orphan: bool,
    /// It was unfinished in a backup that was restored. So a launch that its node does not know may have run.
    #[serde(skip_serializing_if = "is_default")]
    pub is_from_backup: bool,
    /// Why the engine has failed a task, if no attempt is to blame.
    #[serde(skip_serializing_if = "is_default")]
    pub problem: String,
    /// Of the last task that has finished after a start from an incomplete checkpoint.
    #[serde(skip_serializing_if = "is_default")]
    pub checkpoint_warning: Option<String>,
    /// How many failed tasks its last retry has left out. They do not count for `max_failures` again.
    #[serde(skip_serializing_if = "is_default")]
    pub earlier_failures: usize,
    /// When it has finished, by the clock of expiry.
    #[serde(skip_serializing_if = "is_default")]
    pub kept_since_ms: u64,
    /// No result expires before this time, which follows from that.
    #[serde(skip_serializing_if = "is_default")]
    pub results_until_ms: u64,
}
