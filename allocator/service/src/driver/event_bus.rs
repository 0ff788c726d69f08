//! Cluster events for the subscribers of the operator API.

use headroom_allocator_core::{
    effect::{AgentOrder, Effect, Fact, FrameworkEvent, LaunchOrder},
    record::Record,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskStatus,
};
use tokio::sync::broadcast;

/// Maximum number of events that wait for one subscriber. If more arrive, the subscriber loses the
/// oldest ones and gets an error that says so.
pub const MAX_QUEUED_CLUSTER_EVENTS: usize = 16_384;

/// A cluster event.
#[derive(Clone, Debug)]
pub enum ClusterEvent {
    /// A launch was ordered, or an agent brought the task.
    Launched(TaskHandle),
    /// A task's status changed.
    Updated(FrameworkId, TaskStatus),
    /// An agent registered.
    AgentRegistered(AgentId),
    /// An agent was removed.
    AgentRemoved(AgentId),
    /// A framework subscribed, or did so again.
    FrameworkSubscribed(FrameworkId),
    /// A framework has ended.
    FrameworkRemoved(FrameworkId),
}

impl ClusterEvent {
    fn of_order(agent: AgentId, order: &AgentOrder) -> Vec<Self> {
        match order {
            AgentOrder::Welcome => vec![Self::AgentRegistered(agent)],
            AgentOrder::Launch(order) => Self::launched(std::slice::from_ref(&**order)),
            AgentOrder::LaunchGroup(orders) => Self::launched(orders),
            AgentOrder::Heartbeat(_)
            | AgentOrder::Promote { .. }
            | AgentOrder::Kill { .. }
            | AgentOrder::ToExecutor { .. }
            | AgentOrder::DestroyVolume { .. }
            | AgentOrder::Acknowledge { .. }
            | AgentOrder::Dismiss(_) => Vec::new(),
        }
    }

    fn launched(orders: &[LaunchOrder]) -> Vec<Self> {
        let tasks = orders.iter().filter(|order| !order.kind.is_executor());
        tasks.map(|order| Self::Launched(order.handle)).collect()
    }

    fn of_event(framework: FrameworkId, event: &FrameworkEvent) -> Option<Self> {
        match event {
            FrameworkEvent::Subscribed { .. } => Some(Self::FrameworkSubscribed(framework)),
            // Answers to reconciliation are not events.
            FrameworkEvent::Update(status) => {
                (!status.reason.is_answer()).then(|| Self::Updated(framework, status.clone()))
            }
            FrameworkEvent::EndStream { .. }
            | FrameworkEvent::Offers(_)
            | FrameworkEvent::Rescind { .. }
            | FrameworkEvent::InverseOffers(_)
            | FrameworkEvent::RescindInverse(_)
            | FrameworkEvent::Operation(_)
            | FrameworkEvent::AgentLost { .. }
            | FrameworkEvent::ExecutorEnded { .. }
            | FrameworkEvent::LostElsewhere { .. }
            | FrameworkEvent::FromExecutor { .. } => None,
        }
    }

    fn of_record(record: &Record) -> Option<Self> {
        match record {
            Record::AgentRemoved(agent) => Some(Self::AgentRemoved(*agent)),
            Record::FrameworkRemoved(framework) => Some(Self::FrameworkRemoved(*framework)),
            // Nobody outside hears of the others.
            _ => None,
        }
    }

    fn of(effect: &Effect) -> Vec<Self> {
        match effect {
            Effect::Persist(record) => Self::of_record(record).into_iter().collect(),
            Effect::Agent(agent, order) => Self::of_order(*agent, order),
            Effect::Framework(framework, event) => {
                Self::of_event(*framework, event).into_iter().collect()
            }
            Effect::Note(Fact::Returned(handle)) => vec![Self::Launched(*handle)],
            Effect::Note(Fact::Updated(framework, status)) => {
                vec![Self::Updated(*framework, status.clone())]
            }
            Effect::Note(Fact::Ended(_) | Fact::Stored(_) | Fact::Forgotten(_)) => Vec::new(),
        }
    }
}

/// The publisher.
#[derive(Clone, Debug)]
pub(super) struct EventBus(pub(super) broadcast::Sender<ClusterEvent>);

impl EventBus {
    pub(super) fn new() -> Self {
        Self(broadcast::Sender::new(MAX_QUEUED_CLUSTER_EVENTS))
    }

    pub(super) fn tell(&self, effect: &Effect) {
        if self.0.receiver_count() == 0 {
            return;
        }
        for event in ClusterEvent::of(effect) {
            // The last subscriber may have left since the check above.
            let _ = self.0.send(event);
        }
    }
}
