//! The driver's errors as gRPC statuses.

use super::{CallError, Ended};
use headroom_allocator_core::machine::Refusal;
use tonic::Status;

impl From<CallError> for Status {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error {
            CallError::Stopped => Self::unavailable(text),
            CallError::Unreadable(_) => Self::internal(text),
            CallError::NotDurable(_) => Self::resource_exhausted(text),
            CallError::Refused(refusal) => match refusal {
                Refusal::UnknownFramework(_)
                | Refusal::UnknownAgent(_)
                | Refusal::UnknownTask(_) => Self::not_found(text),
                Refusal::WrongSession(_) => Self::unauthenticated(text),
                Refusal::Invalid(_) => Self::invalid_argument(text),
                Refusal::Reservation(..)
                | Refusal::AgentGone(_)
                | Refusal::AgentElsewhere(..)
                | Refusal::InvitationOver { .. }
                | Refusal::MachineDown(_) => Self::failed_precondition(text),
                Refusal::Bound { .. } | Refusal::RegistryReadOnly => Self::resource_exhausted(text),
                Refusal::TooManyJobs { .. } => Self::failed_precondition(text),
                Refusal::LaterEpoch(_) => Self::unavailable(text),
            },
        }
    }
}

/// The status that ends a stream; `None` if it ends in order.
pub fn ended(why: Option<Ended>) -> Option<Status> {
    // Without a reason, the driver has panicked.
    let Some(why) = why else { return Some(CallError::Stopped.into()) };
    let text = why.to_string();
    match why {
        Ended::Told => None,
        Ended::Replaced => Some(Status::aborted(text)),
        Ended::TooSlow(_) => Some(Status::resource_exhausted(text)),
        Ended::Stopping | Ended::NewTerm(_) => Some(Status::unavailable(text)),
    }
}
