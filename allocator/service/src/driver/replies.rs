//! Answers that wait in the gate until their records are durable.

use super::{AgentLink, CallError};
use crate::state::history::{History, PendingCounts};
use headroom_allocator_core::machine::Reply;
use tokio::sync::oneshot;

pub(super) type CallSender = oneshot::Sender<Result<Reply, CallError>>;
pub(super) type LinkSender = oneshot::Sender<Result<AgentLink, CallError>>;
/// Delivers the result of a read, or an error if its records could not be committed.
pub(super) type Delivery = Box<dyn FnOnce(Result<(), CallError>) + Send>;

/// An answer with its receiver.
pub(super) enum Answer {
    /// The answer to a command.
    Call(CallSender, Result<Reply, CallError>, PendingCounts),
    /// The answer to an agent's registration.
    Link(LinkSender, Result<AgentLink, CallError>),
    /// The answer to a query.
    Read(Delivery),
}

impl Answer {
    /// Sends the answer, because its records are durable. The caller may have stopped waiting.
    pub(super) fn send(self, history: &mut History) {
        match self {
            Self::Call(to, result, counts) => {
                history.count_outcome(counts, result.is_ok());
                let _ = to.send(result);
            }
            Self::Link(to, result) => _ = to.send(result),
            Self::Read(deliver) => deliver(Ok(())),
        }
    }

    /// Sends an error instead, because its records could not be committed.
    pub(super) fn refuse(self, why: CallError) {
        match self {
            Self::Call(to, ..) => _ = to.send(Err(why)),
            Self::Link(to, _) => _ = to.send(Err(why)),
            Self::Read(deliver) => deliver(Err(why)),
        }
    }

    pub(super) const fn is_read(&self) -> bool {
        matches!(self, Self::Read(_))
    }
}
