//! Gives an attempt its verdict. A node reports facts, and [`judge`] is the only function that interprets them, for every
//! kind of job.

use crate::{
    attempt::{Attempt, Cause},
    checkpoint,
    spec::TaskSpec,
    verdict::{Cancellation, Failure, Interruption, Verdict},
};
use headroom_types::task_status::{Reason, TaskState};

/// What the job knows besides the node's report.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Findings {
    /// A required output is missing. In a gang, no rank has written it.
    pub(crate) lacks_output: bool,
    pub(crate) was_starved: bool,
    /// Its node has frozen it for so long that timeouts may have expired.
    pub(crate) was_frozen: bool,
    /// It is a rank of a gang that goes on, so its job kills it only when another rank has not succeeded.
    pub(crate) has_peers: bool,
    /// Its job still wants it, and kills such a task only to leave a drained node.
    pub(crate) is_killed_only_for_drain: bool,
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

/// Gives a verdict to a record that has none, by the state that it was stored with.
pub(crate) fn complete(attempt: &mut Attempt, spec: &TaskSpec) {
    if attempt.verdict == Verdict::Succeeded && attempt.state != TaskState::Finished {
        attempt.verdict = judge(attempt, spec, Findings::default());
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
        // The other rank has waited for this one in vain.
        (_, Reason::KilledByFramework) if findings.has_peers && findings.was_frozen => {
            Interruption::Paused
        }
        (_, Reason::KilledByFramework) if findings.is_killed_only_for_drain => {
            Interruption::Drained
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
        _ if died_by(spec.start_failure_signal) && findings.has_untried_node => {
            return Verdict::Interrupted(Interruption::NodeUnsuitable);
        }
        _ if died_by(spec.start_failure_signal) => Failure::CannotStart,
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
        _ if facts.disk_was_full => Some(Interruption::DiskFull),
        _ => findings.was_frozen.then_some(Interruption::Paused),
    }
}

#[cfg(test)]
mod tests;
