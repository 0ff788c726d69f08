//! What a framework does with offers that it accepts.

use crate::model::{executor::Executor, feedback::OperationId};
use headroom_types::{
    ids::AgentId,
    reservation::{Operation, Parts},
    resources::Resources,
};
use std::sync::Arc;

/// Operations in one call: at most.
pub const MAX_OPERATIONS: usize = 1_000;

/// A task to launch on accepted offers.
#[derive(Clone, Debug, Default)]
pub struct RequestedTask {
    /// The framework's name for it.
    pub name: String,
    /// The agent where the framework expects it, if it names one.
    pub agent: Option<AgentId>,
    /// What it holds.
    pub request: Resources,
    /// The API's reason why it can't be launched. The task's own update carries it.
    pub fault: Option<String>,
    /// Whether it asks for lent resources as such; none: it takes either.
    pub revocable: Option<bool>,
    /// The executor whose container it runs in; none: its own container.
    pub executor: Option<Arc<Executor>>,
    /// The rest of its description, which the core passes on unread.
    pub payload: Vec<u8>,
}

/// A lent task that is to hold its resources as a promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The framework's name for it.
    pub name: String,
    /// The promised resources that replace the lent ones.
    pub request: Resources,
}

/// What a framework does with accepted offers: operations first, then single launches, then groups.
#[derive(Clone, Debug, Default)]
pub struct AcceptActions {
    /// All or none of them are done.
    pub operations: Vec<Operation>,
    /// What is launched.
    pub launches: Vec<Placed>,
    /// Launches for one executor each: of a group all are launched, or none.
    pub groups: Vec<Vec<Placed>>,
    /// The operations whose end the framework wants to know.
    pub operation_ids: Vec<OperationId>,
    /// If the operations are impossible, the rest is done without them. Else all is refused.
    pub goes_on: bool,
}

/// A launch, and on which reserved parts (`None`: see [`Parts::draw`]).
pub type Placed = (RequestedTask, Option<Parts>);

impl From<Vec<RequestedTask>> for AcceptActions {
    fn from(launches: Vec<RequestedTask>) -> Self {
        let launches = launches.into_iter().map(|launch| (launch, None)).collect();
        Self { launches, ..Self::default() }
    }
}
