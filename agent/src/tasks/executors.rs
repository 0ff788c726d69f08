//! Executors of Mesos frameworks. An executor is a program that runs many tasks in one container.
//!
//! This module owns the endpoint for executors' calls ([`router`]) and the events for each executor
//! ([`ExecutorSession`]). `headroom_agent_core::tasks` decides about their tasks.

mod authentication;
mod body;
mod call;
mod endpoint;
pub mod peer;
mod session;

pub use authentication::{Credentials, TOKEN_VARIABLE};
pub use body::MAX_CALL_BYTES;
pub use call::{Answer, Call, CallError, CallKind};
pub use endpoint::{MAX_EVENTS, router};
pub(crate) use session::decode;
pub use session::{ExecutorSession, Node};

/// Suffix of the id of an executor on revocable resources. A framework can have an executor with
/// the same id on guaranteed ones. Executors identify themselves in their calls, so the two ids
/// must differ.
pub const LENT_ENDING: &str = "~lent";
