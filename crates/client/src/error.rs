//! Errors of calls to the allocator.

use std::error::Error;
use std::iter::successors;

use crate::discovery::{NoLeader, root_cause};
use tonic::{Code, Status};

/// Whether the connection broke, as opposed to an error from the allocator. tonic adds a source
/// only in the first case.
#[must_use]
pub fn is_transport(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal)
        && status.source().is_some()
}

/// Why no leading allocator answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Nobody answers at the address, or the connection has broken.
    Silent,
    /// A standby or the ensemble knows no leader that answers.
    Leaderless,
    /// The one that answers does not prove the cluster's key.
    Unproven,
}

impl Outage {
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let mut causes = successors(Some(error), |&error| error.source());
        match causes.find_map(|cause| cause.downcast_ref::<NoLeader>()) {
            None | Some(NoLeader::Silent { .. }) => Self::Silent,
            Some(NoLeader::Unproven { .. }) => Self::Unproven,
            Some(_) => Self::Leaderless,
        }
    }
}

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no allocator answers at {address} ({cause})")]
    Unreachable { address: String, cause: String, outage: Outage },
    /// The allocator is starting, ending or overloaded.
    #[error("{action}: {message}")]
    Unavailable { action: &'static str, message: String },
    #[error("the allocator refused it: {message}")]
    Refused { message: String },
    #[error("{action}: {message}")]
    Call { action: &'static str, message: String },
    #[error("the allocator ended the subscription: {0}")]
    Ended(String),
}

impl ClientError {
    pub(crate) fn of(address: &str, action: &'static str, status: &Status) -> Self {
        if is_transport(status) {
            let cause = status.source().map_or_else(|| status.message().into(), root_cause);
            return ClientError::Unreachable {
                address: address.into(),
                cause,
                outage: Outage::of(status),
            };
        }
        let message = match status.message() {
            "" => status.code().description().to_lowercase(),
            message => message.into(),
        };
        match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::PermissionDenied => {
                ClientError::Refused { message }
            }
            Code::Unimplemented => ClientError::Call {
                action,
                message: "this allocator does not know the call; it may be older than this command"
                    .into(),
            },
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted => {
                ClientError::Unavailable { action, message }
            }
            _ => ClientError::Call { action, message },
        }
    }

    /// Whether a framework should subscribe again: the allocator is away, and may come back.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, ClientError::Unreachable { .. } | ClientError::Unavailable { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absent_allocator_is_tried_again() {
        let error = |code| ClientError::of("http://a:1", "cannot do it", &Status::new(code, "x"));
        for code in [Code::Unavailable, Code::DeadlineExceeded, Code::ResourceExhausted] {
            assert!(error(code).is_temporary(), "{code:?}");
        }
        for code in [Code::InvalidArgument, Code::NotFound, Code::Unauthenticated] {
            assert!(!error(code).is_temporary(), "{code:?}");
        }
        let silent = ClientError::of("http://a:1", "cannot do it", &Status::new(Code::Aborted, ""));
        assert!(silent.to_string().starts_with("cannot do it: the operation was aborted"));
    }
}
