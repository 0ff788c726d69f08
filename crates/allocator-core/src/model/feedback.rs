//! Results of operations, until their frameworks have acknowledged them.

use headroom_types::ids::AgentId;
use std::{sync::Arc, time::Duration};

/// The bound on unacknowledged results of one framework. A further result is sent once.
pub const MAX_UNACKNOWLEDGED: usize = 1_000;

/// The interval between repeats of an unacknowledged result (Mesos begins with 10 s).
pub const FEEDBACK_RETRY: Duration = Duration::from_secs(10);

/// An operation whose result its framework wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationId {
    /// The framework's name for it.
    pub id: String,
    /// The operation as the framework wrote it; the core stores it unread.
    pub payload: Arc<[u8]>,
}

/// An operation's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationState {
    /// It took effect.
    Finished,
    /// It was impossible.
    Error,
    /// The allocator doesn't know it.
    Unknown,
    /// The allocator doesn't know it yet: its agent has not returned.
    Recovering,
    /// An operator has marked its agent gone.
    GoneByOperator,
}

/// An operation's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationStatus {
    /// The framework's name for it.
    pub id: String,
    /// The agent where it takes effect.
    pub agent: Option<AgentId>,
    /// The operation's state.
    pub state: OperationState,
    /// An explanation for people.
    pub message: String,
    /// Set if the result is repeated until the framework acknowledges it.
    pub uuid: Option<[u8; 16]>,
}

/// An unacknowledged result.
#[derive(Clone, Debug)]
pub struct Told {
    /// What the framework wrote.
    pub payload: Arc<[u8]>,
    /// The result.
    pub status: OperationStatus,
}
