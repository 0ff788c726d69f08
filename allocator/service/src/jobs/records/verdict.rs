//! Verdicts as the wire has them.

use headroom_jobs::verdict::{Cancellation, Failure, Interruption, Verdict};
use headroom_proto::v1::{self, ExitCause};

pub(super) const fn verdict_out(verdict: Verdict) -> (v1::Verdict, ExitCause) {
    match verdict {
        Verdict::Succeeded => (v1::Verdict::Succeeded, ExitCause::Unspecified),
        Verdict::Failed(failure) => (v1::Verdict::Failed, failure_out(failure)),
        Verdict::Interrupted(interruption) => {
            (v1::Verdict::Interrupted, interruption_out(interruption))
        }
        Verdict::Cancelled(cancellation) => {
            (v1::Verdict::Cancelled, cancellation_out(cancellation))
        }
    }
}

const fn failure_out(failure: Failure) -> ExitCause {
    match failure {
        Failure::ExitCode => ExitCause::ExitCode,
        Failure::Signal => ExitCause::Signal,
        Failure::MissingOutput => ExitCause::MissingOutput,
        Failure::TimeLimit => ExitCause::TimeLimit,
        Failure::StoppedEarly => ExitCause::StoppedEarly,
        Failure::MemoryLimit => ExitCause::MemoryLimit,
        Failure::MemoryGrowth => ExitCause::MemoryGrowth,
        Failure::DiskLimit => ExitCause::DiskLimit,
        Failure::HealthCheck => ExitCause::HealthCheck,
        Failure::MpiAbort => ExitCause::MpiAbort,
        Failure::CannotStart => ExitCause::CannotStart,
        Failure::InvalidTask => ExitCause::InvalidTask,
    }
}

const fn interruption_out(interruption: Interruption) -> ExitCause {
    match interruption {
        Interruption::Preempted => ExitCause::Preempted,
        Interruption::Drained => ExitCause::Drained,
        Interruption::NodeLost => ExitCause::NodeLost,
        Interruption::NodeRestarted => ExitCause::NodeRestarted,
        Interruption::SupervisorLost => ExitCause::SupervisorLost,
        Interruption::ExitUnknown => ExitCause::ExitUnknown,
        Interruption::Paused => ExitCause::Paused,
        Interruption::DiskFull => ExitCause::DiskFull,
        Interruption::NodeOutOfMemory => ExitCause::NodeOutOfMemory,
        Interruption::Starved => ExitCause::Starved,
        Interruption::NodeNotReady => ExitCause::NodeNotReady,
        Interruption::NodeUnsuitable => ExitCause::NodeUnsuitable,
        Interruption::Checkpoint => ExitCause::Checkpoint,
        Interruption::Requeued => ExitCause::Requeued,
    }
}

const fn cancellation_out(cancellation: Cancellation) -> ExitCause {
    match cancellation {
        Cancellation::KilledByUser => ExitCause::KilledByUser,
        Cancellation::StoppedByJob => ExitCause::StoppedByJob,
    }
}
