//! Where a framework expects a task that it asks about.

use headroom_types::ids::AgentId;
use std::sync::Arc;

/// The agent on which a framework expects a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ExpectedAgent {
    /// It names none.
    #[default]
    Any,
    /// One of this cluster.
    Own(AgentId),
    /// An id that no allocator gives, such as one of a Mesos cluster that the framework used before.
    Foreign(Arc<str>),
}

impl From<Option<AgentId>> for ExpectedAgent {
    fn from(agent: Option<AgentId>) -> Self {
        agent.map_or(Self::Any, Self::Own)
    }
}
