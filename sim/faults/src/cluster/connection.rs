//! One connection between a client and an allocator. `network` says what happens to it.

use std::fmt;

/// After such a silence a side takes the connection for broken.
pub(crate) const SILENCE_MS: u64 = 10_000;

/// One connection; numbers are never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(pub(crate) u64);

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client = 0,
    Allocator = 1,
}

/// Who opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Client {
    /// The agent of a node.
    Agent(usize),
    Framework(usize),
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(node) => write!(f, "node {node}"),
            Self::Framework(framework) => write!(f, "framework {framework}"),
        }
    }
}

/// A connection, and what travels to each side.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) allocator: usize,
    /// When the newest message arrives.
    pub(crate) newest: [u64; 2],
    /// Nothing arrives before this.
    pub(crate) stalls_until: [u64; 2],
    /// What arrives later than this is lost.
    pub(crate) ends: [Option<u64>; 2],
}
