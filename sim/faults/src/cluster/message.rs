//! What agents, frameworks and the allocator say to one another. `allocator` alone translates between
//! this and the core's commands and effects.

use headroom_allocator_core::{
    command::FrameworkInfo, effect::OfferMade, feedback::OperationStatus,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId, TaskHandle},
    reservation::{Operation, Parts},
    resources::Resources,
    task_status::{Reason, TaskState, TaskStatus},
};
use std::sync::Arc;

/// One message on a connection.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// From an agent.
    Report(Report),
    /// To an agent, with the epoch of the allocator that gave it.
    Order(u32, Order),
    /// From a framework.
    Call(Call),
    /// To a framework.
    Event(Event),
}

/// A message of an agent.
#[derive(Clone, Debug)]
pub(crate) enum Report {
    Hello(Hello),
    /// The oldest unacknowledged update, if it is due, and the task's newest state.
    Update(TaskHandle, Option<Update>, TaskState),
    /// The agent has deleted this volume of this role.
    Removed(String, String),
    /// The agent has stored this launch order.
    Stored(TaskHandle),
    /// A step has ended.
    Step,
}

/// The first message of an agent.
#[derive(Clone, Debug)]
pub(crate) struct Hello {
    pub(crate) agent: Option<AgentId>,
    /// The newest epoch that it has obeyed.
    pub(crate) epoch: u32,
    pub(crate) node: usize,
    /// The agent's own name. It is new after the loss of the disk.
    pub(crate) instance: String,
    /// The key that it proves, once it has heard whose member it is.
    pub(crate) key: Option<String>,
    pub(crate) total: Resources,
    pub(crate) tasks: Vec<Held>,
}

/// The name of a node's key. It has another one when its disk is lost.
pub(crate) fn key_of(instance: &str) -> String {
    format!("key of {instance}")
}

/// A task that the agent still has.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) launch: Launch,
    pub(crate) state: TaskState,
}

/// A status update of an agent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Update {
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    /// None: it is said once and needs no acknowledgement.
    pub(crate) uuid: Option<[u8; 16]>,
}

/// An order to an agent.
#[derive(Clone, Debug)]
pub(crate) enum Order {
    Welcome(AgentId),
    Refused,
    /// It is a member, and connects anew with its key.
    Member,
    Launch(Box<Launch>),
    Kill(TaskHandle, Reason),
    Acknowledge(TaskHandle, [u8; 16]),
    /// The role and the id.
    DestroyVolume(String, String),
}

/// One launch.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    pub(crate) handle: TaskHandle,
    pub(crate) framework: FrameworkId,
    pub(crate) role: String,
    pub(crate) reserved: Parts,
    pub(crate) task: Task,
}

/// A task as its framework describes it.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) name: Arc<str>,
    pub(crate) request: Resources,
    /// How long it runs; none: until it is killed.
    pub(crate) seconds: Option<u64>,
    /// Whether its health changes all the time.
    pub(crate) flaps: bool,
}

/// A call of a framework.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    Subscribe {
        id: Option<FrameworkId>,
        info: Box<FrameworkInfo>,
        /// It gets no offers before it asks for some.
        is_suppressed: bool,
    },
    Teardown,
    Accept(Box<Accept>),
    Decline(Vec<OfferId>, u64),
    Revive,
    Suppress,
    Kill(Arc<str>),
    Acknowledge(String, [u8; 16]),
    /// Tasks, and the agents where the framework expects them.
    Reconcile(Vec<(String, Option<AgentId>)>),
    AcknowledgeOperation(String, [u8; 16]),
    /// The number of places that it wants for a gang; 0: no gang.
    Gang(usize),
}

impl Call {
    /// Whether its framework does not wait for the answers to earlier calls.
    pub(crate) const fn overtakes(&self) -> bool {
        matches!(
            self,
            Self::Acknowledge(..)
                | Self::AcknowledgeOperation(..)
                | Self::Decline(..)
                | Self::Revive
                | Self::Suppress
                | Self::Reconcile(_)
        )
    }

    /// A copy, if its framework may send the call twice.
    pub(crate) fn again(&self) -> Option<Self> {
        match self {
            // A stream that breaks has another call.
            Self::Subscribe { .. } => None,
            Self::Accept(accept) => {
                let accept = Accept { is_repeated: true, ..(**accept).clone() };
                Some(Self::Accept(Box::new(accept)))
            }
            call => Some(call.clone()),
        }
    }
}

/// What a framework does with one offer.
#[derive(Clone, Debug)]
pub(crate) struct Accept {
    pub(crate) offer: OfferId,
    pub(crate) operations: Vec<Operation>,
    /// The framework's name for the operations, if there are any.
    pub(crate) operation: Option<String>,
    /// Tasks, and the volumes they use.
    pub(crate) tasks: Vec<(Task, Option<Parts>)>,
    pub(crate) refuse_ms: u64,
    /// It was sent before. The answer promises nothing new.
    pub(crate) is_repeated: bool,
}

/// An event for a framework.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Subscribed(FrameworkId),
    /// The allocator has removed the framework before.
    Refused,
    /// It was torn down, and the stream ends.
    TornDown,
    /// The answer to a call that launched these tasks.
    Accepted(Vec<Arc<str>>),
    Offers(Vec<Arc<OfferMade>>),
    Rescind(OfferId),
    Update(TaskStatus),
    Operation(OperationStatus),
}
