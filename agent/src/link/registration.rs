//! Whether the cluster has this agent, for whoever watches the node.

/// The agent's place in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Registration {
    /// No allocator has answered yet, or the connection broke.
    #[default]
    Away,
    /// The allocator refuses the agent, for this reason.
    Refused(String),
    /// The allocator has welcomed it.
    Registered,
}
