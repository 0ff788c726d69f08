//! What an attempt's exit means for its task. The module `judge` decides that, and `exit_wording` words it.

use headroom_types::task_status::{Reason, TaskState};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The exit code is 0, and nothing is known to be missing or cut short.
    #[default]
    Succeeded,
    Failed(Failure),
    Interrupted(Interruption),
    Cancelled(Cancellation),
}

/// What the program, its input or its own limits have caused. It uses a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    ExitCode,
    Signal,
    MissingOutput,
    TimeLimit,
    /// The program exited with 0 after the signal that announces its time limit.
    StoppedEarly,
    MemoryLimit,
    /// A lent task without a size needs more memory than any node can lend.
    MemoryGrowth,
    DiskLimit,
    HealthCheck,
    MpiAbort,
    CannotStart,
    InvalidTask,
}

/// What the cluster, an owner or another user has caused. The task starts again, and uses no retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Interruption {
    Preempted,
    Drained,
    NodeLost,
    NodeRestarted,
    /// Somebody on the node has killed the task's supervisor.
    SupervisorLost,
    /// The task has exited since a restored backup was saved.
    ExitUnknown,
    /// The task or its gang has failed after its node had paused it, for an owner or for lack of a lease.
    Paused,
    DiskFull,
    NodeOutOfMemory,
    /// The task has reached its time limit while it was frozen, or while other work had the CPUs.
    Starved,
    /// The node had no space for the task's files, or could not download them.
    NodeNotReady,
    /// The node could not start the task, and another node may.
    NodeUnsuitable,
    /// The program has exited with 85.
    Checkpoint,
    /// The program has asked for another start by its `requeue_signal`.
    Requeued,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cancellation {
    KilledByUser,
    /// Its job was cancelled or changed, or another rank of its gang has not succeeded.
    StoppedByJob,
}

impl Verdict {
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failed(_))
    }

    /// The interruption, unless the program has asked for it.
    #[must_use]
    pub const fn disturbance(self) -> Option<Interruption> {
        match self {
            Self::Interrupted(Interruption::Checkpoint | Interruption::Requeued) => None,
            Self::Interrupted(interruption) => Some(interruption),
            _ => None,
        }
    }

    /// The state and reason that the APIs show for an attempt that its node has reported with `state` and `reason`.
    pub(crate) fn status(self, state: TaskState, reason: Reason) -> (TaskState, Reason) {
        let is_own_exit = matches!(state, TaskState::Finished | TaskState::Failed);
        match self {
            Self::Failed(Failure::MemoryGrowth) => (TaskState::Failed, Reason::MemoryLimit),
            Self::Failed(Failure::TimeLimit) if is_own_exit => {
                (TaskState::Failed, Reason::MaxCompletionTime)
            }
            Self::Failed(failure) if state == TaskState::Finished => match failure {
                Failure::MemoryLimit => (TaskState::Failed, Reason::MemoryLimit),
                Failure::StoppedEarly => (TaskState::Failed, Reason::MaxCompletionTime),
                _ => (TaskState::Failed, Reason::CommandFailed),
            },
            Self::Interrupted(interruption) if is_own_exit => match interruption {
                Interruption::Preempted => (TaskState::Killed, Reason::Preempted),
                Interruption::DiskFull => (TaskState::Killed, Reason::StateDirectoryFull),
                Interruption::NodeOutOfMemory => (TaskState::Killed, Reason::MemoryLimit),
                Interruption::Starved => (TaskState::Killed, Reason::MaxCompletionTime),
                Interruption::Paused => (TaskState::Killed, Reason::AgentLost),
                _ => (state, reason),
            },
            _ => (state, reason),
        }
    }
}

impl Failure {
    /// Whether another attempt would fail in the same way.
    pub(crate) const fn is_permanent(self) -> bool {
        matches!(self, Self::MemoryGrowth | Self::InvalidTask)
    }
}

impl Interruption {
    /// Whether the task may have caused it itself, by filling the disk, leaking memory, failing anyway or never finishing.
    pub(crate) const fn may_be_own_fault(self) -> bool {
        matches!(self, Self::DiskFull | Self::NodeOutOfMemory | Self::Paused | Self::Starved)
    }
}
