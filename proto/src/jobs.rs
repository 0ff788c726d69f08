//! What both sides of the job API need to know about its messages.

use crate::v1::{AgentState, ContainerStatus, Job, JobState, TaskAttempt, TaskState, TaskStatus};
use std::time::Duration;

/// Frameworks of jobs are named after the job, behind one of these.
pub const RUN_PREFIX: &str = "run-";
pub const GANG_PREFIX: &str = "gang-";
pub const COMPOSE_PREFIX: &str = "job-";

/// Begins the URI of a file that the allocator stores.
pub const INPUT_SCHEME: &str = "input:";
pub const MAX_INPUT_BYTES: u64 = 16 << 30;

/// No task of a batch starts later than this after the first.
pub const BATCH_TIME: Duration = Duration::from_secs(2);
pub const MAX_BATCH_TASKS: usize = 128;

/// The limits of `Operator.ReadLogs`.
pub const MAX_LOG_READS: usize = 64;
pub const MAX_LOG_READ_BYTES: u32 = 8 << 10;

/// The variables of `JobTask.with_job_variables`, the number of an attempt, and the index of an array's task.
pub const JOB_VARIABLE: &str = "HEADROOM_JOB";
pub const NODE_VARIABLE: &str = "HEADROOM_NODE";
pub const RESTARTS_VARIABLE: &str = "HEADROOM_RESTARTS";
pub const ATTEMPT_VARIABLE: &str = "HEADROOM_ATTEMPT";
pub const INDEX_VARIABLE: &str = "HEADROOM_INDEX";
/// See `DirectoryAccess.grant`.
pub const GRANTS_VARIABLE: &str = "HEADROOM_DIRECTORY_GRANTS";
pub const HOME_GRANTS_VARIABLE: &str = "HEADROOM_HOME_GRANTS";
/// Where a job's task reaches the allocators.
pub const JOB_ADDRESS_VARIABLE: &str = "HEADROOM_JOB_ADDRESS";
/// The fingerprint of the cluster's key, a dot, and `JobContext.secret`.
pub const JOB_TOKEN_VARIABLE: &str = "HEADROOM_JOB_TOKEN";
/// The names of a job's secrets, with commas. Clients take it for the default, so a job passes them on to its children.
pub const SECRETS_VARIABLE: &str = "HEADROOM_SECRETS";
/// Clients take it for the default of `Job.opens_all_jobs`.
pub const MANAGE_JOBS_VARIABLE: &str = "HEADROOM_MANAGE_JOBS";
/// Maximum number of nodes that a job names because they have its directories.
pub const MAX_DIRECTORY_NODES: usize = 1_000;
/// Maximum length of `ListJobNodesRequest.other_directories`.
pub const MAX_OTHER_DIRECTORIES: usize = 4;
/// See `ClientDirectory.marker`.
pub const MARKER_PREFIX: &str = ".headroom-probe-";

/// As a task's memory limit: more than any node has.
pub const NO_LIMIT_MIB: f64 = 1e9;
/// The attribute of nodes that can run Docker containers.
pub const DOCKER_ATTRIBUTE: &str = "docker";
/// The attribute that names a node's processor as `uname -m` does.
pub const ARCH_ATTRIBUTE: &str = "arch";
/// The `signal` of the absence by which an agent reports that tasks cannot use their sandboxes.
pub const SANDBOX_ACCESS: &str = "access to sandboxes";

/// Adds a node's grant, if it has given one, to the value of [`GRANTS_VARIABLE`] or [`HOME_GRANTS_VARIABLE`].
pub fn add_grant(lines: &mut String, access: &crate::v1::DirectoryAccess) {
    if access.grant.is_empty() {
        return;
    }
    let ending = format!(":{}\n", access.real_path);
    match lines.find(&ending) {
        Some(at) => lines.insert_str(at, &format!(",{}", access.grant)),
        None => lines.extend([access.grant.as_str(), &ending]),
    }
}

/// The words before a command that runs in this directory.
#[must_use]
pub fn in_directory(directory: String) -> [String; 4] {
    ["/bin/sh".to_owned(), "-c".to_owned(), "cd \"$0\" && exec \"$@\"".to_owned(), directory]
}

/// The job's name in the name of a framework. `None`: it has none of the prefixes.
#[must_use]
pub fn job_name(framework: &str) -> Option<&str> {
    [RUN_PREFIX, GANG_PREFIX, COMPOSE_PREFIX].into_iter().find_map(|it| framework.strip_prefix(it))
}

impl AgentState {
    #[must_use]
    pub fn has_docker(&self) -> bool {
        self.attributes.contains_key(DOCKER_ATTRIBUTE)
    }
}

impl Job {
    /// Whether a Docker container of it publishes a port. Docker binds that, so the node would take it for an owner's.
    #[must_use]
    pub fn needs_guaranteed_ports(&self) -> bool {
        let publishes = |one: &crate::v1::JobTask| {
            let docker = one.task.as_ref().and_then(crate::v1::TaskInfo::docker);
            one.wanted.as_ref().is_some_and(|wanted| wanted.ports > 0)
                && docker.is_some_and(|it| !it.port_mappings.is_empty() || it.names.is_some())
        };
        self.gang.is_none() && self.tasks.iter().any(publishes)
    }

    /// The URIs of its tasks' files that the allocator stores.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        self.tasks.iter().flat_map(|one| &one.task).flat_map(crate::v1::TaskInfo::inputs)
    }
}

impl JobState {
    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Cancelled)
    }

    /// Such as `running`.
    #[must_use]
    pub fn word(self) -> String {
        self.as_str_name().trim_start_matches("JOB_STATE_").to_ascii_lowercase()
    }
}

impl TaskAttempt {
    /// Its last update. `None`: it is still active.
    #[must_use]
    pub fn terminal_status(&self) -> Option<TaskStatus> {
        let Self { state, reason, exit_code, signal, memory_kills, .. } = *self;
        Some(TaskStatus {
            timestamp_ms: self.finished_ms?,
            task_id: self.task_id.clone(),
            agent_id: self.agent_id.clone(),
            message: self.message.clone(),
            container: Some(ContainerStatus { memory_kills, ..ContainerStatus::default() }),
            state,
            reason,
            exit_code,
            signal,
            ..TaskStatus::default()
        })
    }

    /// Whether its node has, or had, a sandbox for it.
    #[must_use]
    pub fn has_sandbox(&self) -> bool {
        match self.finished_ms {
            None => self.state() != TaskState::Staging,
            Some(_) => !self.container_id.is_empty() || self.started_ms.is_some(),
        }
    }
}
