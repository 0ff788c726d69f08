//! What an attempt's exit means. A node reports facts, and [`judge`] is the only function that interprets them, for every
//! kind of job.

mod wording;

use crate::{
    attempt::{Attempt, Cause},
    checkpoint,
    spec::TaskSpec,
};
use headroom_allocator_core::tasks::{Reason, TaskState};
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
    /// The task has failed after its node had paused it for lack of a lease.
    Paused,
    DiskFull,
    NodeOutOfMemory,
    /// The task has reached its time limit while it was frozen, or while other work had the CPUs.
    Starved,
    /// The node had no space for the task's files, or could not download them.
    NodeNotReady,
    /// The node could not start the task, and another node may.
    NodeUnsuitable,
    /// The program has exited with [`checkpoint::EXIT_CODE`].
    Checkpoint,
    /// The program has asked for another start by [`TaskSpec::requeue_signal`].
    Requeued,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cancellation {
    KilledByUser,
    /// Its job was cancelled or changed, or another rank of its gang has not succeeded.
    StoppedByJob,
}

/// What the job knows besides the node's report.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Findings {
    /// A required output is missing. In a gang, no rank has written it.
    pub(crate) lacks_output: bool,
    pub(crate) was_starved: bool,
    pub(crate) memory: MemoryBound,
    /// A node is left that has not failed to start the task.
    pub(crate) has_untried_node: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemoryBound {
    /// The task has a limit of its own.
    #[default]
    Own,
    /// It may use what a node can lend, and its next start may get more.
    Lendable,
    /// It needs more than that.
    Outgrown,
}

pub(crate) fn judge(attempt: &Attempt, spec: &TaskSpec, findings: Findings) -> Verdict {
    if findings.memory == MemoryBound::Outgrown {
        return Verdict::Failed(Failure::MemoryGrowth);
    }
    if let Some(verdict) = of_cluster(attempt, findings) {
        return verdict;
    }
    match of_program(attempt, spec, findings) {
        Verdict::Failed(failure) => excuse(failure, attempt, findings)
            .map_or(Verdict::Failed(failure), Verdict::Interrupted),
        // Many programs ignore a write that fails.
        Verdict::Succeeded | Verdict::Interrupted(Interruption::Checkpoint)
            if attempt.facts.disk_was_full =>
        {
            Verdict::Interrupted(Interruption::DiskFull)
        }
        verdict => verdict,
    }
}

/// For an attempt that never ran, or that was stopped from outside. Its exit status then says nothing.
fn of_cluster(attempt: &Attempt, findings: Findings) -> Option<Verdict> {
    let interruption = match (attempt.state, attempt.reason) {
        (TaskState::Finished, _) => return None,
        (TaskState::Error, _) => return Some(Verdict::Failed(Failure::InvalidTask)),
        // A program that cannot be executed has an exit code, as in a shell.
        (_, Reason::LaunchFailed) if !attempt.has_exit_status() => match attempt.cause {
            Some(Cause::NoSpace | Cause::InputUnavailable) => Interruption::NodeNotReady,
            _ if findings.has_untried_node => Interruption::NodeUnsuitable,
            _ => return None,
        },
        (_, Reason::StateDirectoryFull) if !attempt.has_exit_status() => Interruption::NodeNotReady,
        (_, Reason::StateDirectoryFull) => Interruption::DiskFull,
        (_, Reason::Preempted) => Interruption::Preempted,
        (_, Reason::AgentDraining) => Interruption::Drained,
        (_, Reason::AgentLost | Reason::AgentGone) => Interruption::NodeLost,
        (_, Reason::AgentRestarted) => Interruption::NodeRestarted,
        (TaskState::Lost, Reason::Reconciliation) => Interruption::ExitUnknown,
        (TaskState::Lost, Reason::ExecutorEnded | Reason::KilledByOperator) => {
            Interruption::SupervisorLost
        }
        (TaskState::Lost, _) => Interruption::NodeLost,
        (_, Reason::KilledByOperator) => {
            return Some(Verdict::Cancelled(Cancellation::KilledByUser));
        }
        (_, Reason::KilledByFramework | Reason::FrameworkRemoved) => {
            return Some(Verdict::Cancelled(Cancellation::StoppedByJob));
        }
        _ => return None,
    };
    Some(Verdict::Interrupted(interruption))
}

/// The verdict if the program had run on a machine of its own.
fn of_program(attempt: &Attempt, spec: &TaskSpec, findings: Findings) -> Verdict {
    let has_exited_with_0 = attempt.state == TaskState::Finished;
    let died_by = |signal: Option<i32>| signal.is_some() && attempt.signal == signal;
    let failure = match attempt.reason {
        Reason::MaxCompletionTime => Failure::TimeLimit,
        Reason::MemoryLimit => Failure::MemoryLimit,
        Reason::HealthCheck if !has_exited_with_0 => Failure::HealthCheck,
        _ if attempt.cause == Some(Cause::DiskLimit) => Failure::DiskLimit,
        _ if died_by(spec.time_limit_signal) => Failure::TimeLimit,
        _ if died_by(spec.requeue_signal) => return Verdict::Interrupted(Interruption::Requeued),
        _ if attempt.usage.memory_kills > 0 => Failure::MemoryLimit,
        Reason::LaunchFailed => Failure::CannotStart,
        _ if attempt.mpi_abort.is_some() => Failure::MpiAbort,
        _ if attempt.exit_code == Some(checkpoint::EXIT_CODE) && spec.checkpoint.is_some() => {
            return Verdict::Interrupted(Interruption::Checkpoint);
        }
        _ if attempt.facts.was_warned && has_exited_with_0 => Failure::StoppedEarly,
        // The signal of the time limit has killed a program that does not handle it.
        _ if attempt.facts.was_warned && attempt.signal.is_some() => Failure::TimeLimit,
        _ if has_exited_with_0 && findings.lacks_output => Failure::MissingOutput,
        _ if has_exited_with_0 => return Verdict::Succeeded,
        _ if attempt.signal.is_some() => Failure::Signal,
        _ if attempt.exit_code.is_some() => Failure::ExitCode,
        _ => Failure::CannotStart,
    };
    Verdict::Failed(failure)
}

/// The interruption that explains a failure. If the program is at fault too, its next attempt shows that.
fn excuse(failure: Failure, attempt: &Attempt, findings: Findings) -> Option<Interruption> {
    let facts = attempt.facts;
    match failure {
        Failure::MemoryLimit if findings.memory == MemoryBound::Lendable => {
            Some(Interruption::Preempted)
        }
        Failure::MemoryLimit if facts.memory_ran_out_elsewhere => {
            Some(Interruption::NodeOutOfMemory)
        }
        Failure::MemoryLimit | Failure::MemoryGrowth | Failure::DiskLimit => None,
        _ if facts.was_paused => Some(Interruption::Paused),
        Failure::TimeLimit | Failure::StoppedEarly => {
            findings.was_starved.then_some(Interruption::Starved)
        }
        _ => facts.disk_was_full.then_some(Interruption::DiskFull),
    }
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
    /// Whether the task may have caused it itself, by filling the disk, leaking memory or never finishing.
    pub(crate) const fn may_be_own_fault(self) -> bool {
        matches!(self, Self::DiskFull | Self::NodeOutOfMemory | Self::Starved)
    }
}

#[cfg(test)]
mod tests;
