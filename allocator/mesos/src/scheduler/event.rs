//! Converts the core's events for frameworks to Mesos' events.

use super::status::status_out;
use crate::{
    attribute::attribute,
    master::Master,
    node::{domain_out, unavailability_out},
    operation::operation_status_out,
    resources::{Style, resources_out},
};
use headroom_allocator_core::{
    effect::{FrameworkEvent, OfferMade, StreamEnd},
    inverse::InverseOffer,
};
use headroom_allocator_service::convert::{
    event::{HEARTBEAT, MAX_OFFERS_AN_EVENT},
    mesos::traits::Traits,
};
use headroom_proto::mesos::v1::{
    self as mesos, ExecutorId, Offer, OfferId,
    resource::AllocationInfo,
    scheduler::{
        Event,
        event::{self, Type},
    },
};
use headroom_types::{
    ids::AgentId,
    task_status::{Reason, TaskState, TaskStatus},
};
use std::sync::Arc;
use tokio::sync::watch;

/// Mesos' error message on a framework's old stream when the framework subscribes again. Clients
/// compare this text.
const FAILED_OVER: &str = "Framework failed over";

/// Converts the events of one stream.
#[derive(Clone, Debug)]
pub(super) struct EventEncoder {
    pub(super) master: Master,
    /// The id that the framework uses: its own if it chose one.
    pub(super) framework_id: String,
    pub(super) traits: watch::Receiver<Traits>,
}

impl EventEncoder {
    pub(super) fn events(&self, event: FrameworkEvent) -> Vec<Event> {
        let traits = *self.traits.borrow();
        match event {
            FrameworkEvent::Subscribed { .. } => vec![self.subscribed(), heartbeat()],
            FrameworkEvent::EndStream { reason: why, .. } => end_of_stream(why),
            FrameworkEvent::Offers(offers) => self.offers(traits, &offers),
            FrameworkEvent::Rescind { offer, .. } => {
                let offer_id = OfferId { value: offer.to_string() };
                let rescind = Some(event::Rescind { offer_id });
                vec![Event { rescind, ..of(Type::Rescind) }]
            }
            FrameworkEvent::InverseOffers(made) => self.inverse_offers(&made),
            FrameworkEvent::RescindInverse(id) => {
                let inverse_offer_id = OfferId { value: id.to_string() };
                let rescind_inverse_offer = Some(event::RescindInverseOffer { inverse_offer_id });
                vec![Event { rescind_inverse_offer, ..of(Type::RescindInverseOffer) }]
            }
            FrameworkEvent::Update(status) => {
                let status = status_out(&status, &traits);
                vec![Event { update: Some(event::Update { status }), ..of(Type::Update) }]
            }
            FrameworkEvent::LostElsewhere { task, agent } => {
                vec![Event { update: Some(lost(&task, &agent, traits)), ..of(Type::Update) }]
            }
            FrameworkEvent::Operation(status) => {
                let status = operation_status_out(status);
                let update_operation_status = Some(event::UpdateOperationStatus { status });
                vec![Event { update_operation_status, ..of(Type::UpdateOperationStatus) }]
            }
            FrameworkEvent::AgentLost { agent, .. } => {
                let failure = event::Failure { agent_id: Some(agent_id(agent)), ..<_>::default() };
                vec![Event { failure: Some(failure), ..of(Type::Failure) }]
            }
            FrameworkEvent::ExecutorEnded { agent, executor, status } => {
                let failure = event::Failure {
                    agent_id: Some(agent_id(agent)),
                    executor_id: Some(executor_id(&executor)),
                    status: Some(status),
                };
                vec![Event { failure: Some(failure), ..of(Type::Failure) }]
            }
            FrameworkEvent::FromExecutor { agent, executor, data } => {
                let executor_id = executor_id(&executor);
                let message =
                    event::Message { agent_id: agent_id(agent), executor_id, data: data.into() };
                vec![Event { message: Some(message), ..of(Type::Message) }]
            }
        }
    }

    fn framework_id(&self) -> mesos::FrameworkId {
        mesos::FrameworkId { value: self.framework_id.clone() }
    }

    fn subscribed(&self) -> Event {
        let subscribed = event::Subscribed {
            framework_id: self.framework_id(),
            heartbeat_interval_seconds: Some(HEARTBEAT.as_secs_f64()),
            master_info: Some(self.master.info()),
        };
        Event { subscribed: Some(subscribed), ..of(Type::Subscribed) }
    }

    fn offers(&self, traits: Traits, made: &[Arc<OfferMade>]) -> Vec<Event> {
        let events = made.chunks(MAX_OFFERS_AN_EVENT).map(|some| {
            let offers = some.iter().map(|one| self.offer(traits, one)).collect();
            Event { offers: Some(event::Offers { offers }), ..of(Type::Offers) }
        });
        events.collect()
    }

    fn inverse_offers(&self, made: &[InverseOffer]) -> Vec<Event> {
        let events = made.chunks(MAX_OFFERS_AN_EVENT).map(|some| {
            let offers = some.iter().filter_map(|one| {
                Some(mesos::InverseOffer {
                    id: OfferId { value: one.id.to_string() },
                    url: self.master.agent_url(one.agent, &one.node.hostname),
                    framework_id: self.framework_id(),
                    agent_id: Some(agent_id(one.agent)),
                    unavailability: unavailability_out(one.node.unavailability?),
                    // As in Mesos: all that it holds there is meant.
                    resources: Vec::new(),
                })
            });
            let inverse_offers = Some(event::InverseOffers { inverse_offers: offers.collect() });
            Event { inverse_offers, ..of(Type::InverseOffers) }
        });
        events.collect()
    }

    fn offer(&self, traits: Traits, made: &OfferMade) -> Offer {
        let role = traits.multi_role.then(|| made.role.to_string());
        let style = Style {
            allocated_to: role.as_deref(),
            refined: traits.refined,
            revocable: made.revocable,
        };
        let node = &made.node;
        let risk = made.risk_milli.map(|milli| (f64::from(milli) / 1e3).to_string());
        let risk = risk.map(|risk| attribute((&"headroom_reclaim_risk".to_owned(), &risk)));
        Offer {
            id: OfferId { value: made.offer.to_string() },
            framework_id: self.framework_id(),
            agent_id: agent_id(made.agent),
            hostname: node.hostname.clone(),
            url: self.master.agent_url(made.agent, &node.hostname),
            domain: node.domain.as_ref().map(domain_out),
            unavailability: node.unavailability.map(unavailability_out),
            resources: resources_out(&made.resources, &made.reserved, style),
            executor_ids: made.executors.iter().map(|id| executor_id(id)).collect(),
            attributes: node.attributes.iter().map(attribute).chain(risk).collect(),
            allocation_info: role.clone().map(|role| AllocationInfo { role: Some(role) }),
        }
    }
}

/// The answer about a task on an agent of another cluster. Frameworks ignore one without its id.
fn lost(task: &str, agent: &str, traits: Traits) -> event::Update {
    let status = TaskStatus::of(task, None, TaskState::Lost, Reason::Reconciliation);
    let status = status_out(&status.saying("this cluster has no such agent"), &traits);
    let agent_id = Some(mesos::AgentId { value: agent.to_owned() });
    event::Update { status: mesos::TaskStatus { agent_id, ..status } }
}

/// A framework gets no event about its own teardown, as in Mesos: it asked for it, or gets an error
/// when it subscribes again.
fn end_of_stream(why: StreamEnd) -> Vec<Event> {
    match why {
        StreamEnd::TornDown => Vec::new(),
        StreamEnd::SubscribedElsewhere => vec![error(FAILED_OVER)],
    }
}

fn of(kind: Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}

pub(super) fn heartbeat() -> Event {
    of(Type::Heartbeat)
}

pub(super) fn error(message: &str) -> Event {
    Event { error: Some(event::Error { message: message.to_owned() }), ..of(Type::Error) }
}

fn agent_id(agent: AgentId) -> mesos::AgentId {
    mesos::AgentId { value: agent.to_string() }
}

fn executor_id(id: &str) -> ExecutorId {
    ExecutorId { value: id.to_owned() }
}
