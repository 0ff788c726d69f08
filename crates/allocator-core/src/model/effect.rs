//! All that leaves the core, by who receives it. [`crate::gate`] says when it may leave.

use crate::model::{
    feedback::OperationStatus, inverse::InverseOffer, node::Node, record::Record, tasks::EndedTask,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, InverseOfferId, OfferId, TaskHandle},
    reservation::Parts,
    resources::Resources,
    task_status::TaskStatus,
};
use std::{sync::Arc, time::Duration};
use thiserror::Error;

pub use crate::model::order::{AgentOrder, Dismissal, LaunchOrder};

/// One effect of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The registry stores this record.
    Persist(Record),
    /// An agent gets an order.
    Agent(AgentId, AgentOrder),
    /// A framework gets an event.
    Framework(FrameworkId, FrameworkEvent),
    /// The allocator's history and operators get a fact; no agent or framework does.
    Note(Fact),
}

/// An event for a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameworkEvent {
    /// It is subscribed; events follow.
    Subscribed {
        /// The session of this subscription.
        session: u64,
    },
    /// The last event of a stream.
    EndStream {
        /// The session of that stream.
        session: u64,
        /// Why.
        reason: StreamEnd,
    },
    /// New offers.
    Offers(Vec<Arc<OfferMade>>),
    /// An offer cannot be accepted any more.
    Rescind {
        /// The offer.
        offer: OfferId,
        /// Why, for people.
        reason: String,
    },
    /// Agents will be unavailable: the framework is asked to leave them in time.
    InverseOffers(Vec<InverseOffer>),
    /// The framework is not asked any more.
    RescindInverse(InverseOfferId),
    /// A task status update.
    Update(TaskStatus),
    /// A task is lost, which the framework expects on an agent of another cluster.
    LostElsewhere {
        /// The framework's name for the task.
        task: String,
        /// The agent's id there.
        agent: Arc<str>,
    },
    /// The result of an operation.
    Operation(OperationStatus),
    /// An agent is lost, with all tasks on it.
    AgentLost {
        /// The agent.
        agent: AgentId,
        /// Why, for people.
        reason: String,
    },
    /// An executor has ended.
    ExecutorEnded {
        /// Where it ran.
        agent: AgentId,
        /// The executor's id.
        executor: String,
        /// The status of its main process, as wait(2) gives it.
        status: i32,
    },
    /// An executor sent a message.
    FromExecutor {
        /// Where it runs.
        agent: AgentId,
        /// The executor's id.
        executor: String,
        /// The message.
        data: Vec<u8>,
    },
}

/// Why the core ends a framework's stream.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum StreamEnd {
    /// A newer subscription of the same framework takes its place.
    #[error("the framework has subscribed elsewhere")]
    SubscribedElsewhere,
    /// The framework or an operator tore it down.
    #[error("the framework was torn down")]
    TornDown,
}

/// What the allocator's history keeps, and operators see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A task has ended.
    Ended(Arc<EndedTask>),
    /// The agent has stored the launch order: it launches the task even if it restarts.
    Stored(TaskHandle),
    /// The core has removed a task or an executor from its tables.
    Forgotten(TaskHandle),
    /// An agent brought a task that the core did not have.
    Returned(TaskHandle),
    /// A task status update that its framework does not receive.
    Updated(FrameworkId, TaskStatus),
}

/// An offer, as its framework receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferMade {
    /// The offer's id.
    pub offer: OfferId,
    /// Whose resources.
    pub agent: AgentId,
    /// That node.
    pub node: Arc<Node>,
    /// The role they count for.
    pub role: Arc<str>,
    /// What is offered.
    pub resources: Resources,
    /// The reserved part of that.
    pub reserved: Parts,
    /// The framework's executors there, by their ids.
    pub executors: Vec<Arc<str>>,
    /// Lent, and the framework asked to be told.
    pub revocable: bool,
    /// Of lent resources: [`headroom_types::report::AgentReport::risk_milli`].
    pub risk_milli: Option<u16>,
    /// How long it stands.
    pub expires_in: Duration,
}
