//! Converts the events for frameworks.

use super::{amounts, maintenance, millis, reserved, task};
use headroom_allocator_core::{
    effect::{FrameworkEvent, OfferMade},
    inverse::InverseOffer,
};
use headroom_proto::v1::{self, event::Event as Out};
use headroom_types::ids::FrameworkId;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// Maximum number of offers in one event. It keeps events below the clients' limit on messages.
pub const MAX_OFFERS_AN_EVENT: usize = 100;

/// Interval of heartbeats on an idle stream, as in Mesos.
pub const HEARTBEAT: Duration = Duration::from_secs(15);

/// Ticks whenever a stream's heartbeat is due.
pub fn heartbeats() -> Interval {
    let mut ticks = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Sessions are numbers inside and hexadecimal text outside.
pub(crate) fn session_out(session: u64) -> String {
    format!("{session:016x}")
}

/// None for what this API does not have: operations and executors.
pub fn events_out(framework: FrameworkId, event: FrameworkEvent) -> Vec<v1::Event> {
    let event = match event {
        FrameworkEvent::Subscribed { session } => Out::Subscribed(v1::Subscribed {
            framework_id: framework.to_string(),
            session: session_out(session),
            heartbeat_ms: millis(HEARTBEAT),
        }),
        FrameworkEvent::EndStream { reason, .. } => {
            Out::Error(v1::ErrorEvent { message: reason.to_string() })
        }
        FrameworkEvent::Offers(offers) => return offers_out(&offers),
        FrameworkEvent::Rescind { offer, reason } => {
            Out::Rescind(v1::Rescind { offer_id: offer.to_string(), reason })
        }
        FrameworkEvent::InverseOffers(made) => {
            return inverse_offers_out(&made);
        }
        FrameworkEvent::RescindInverse(id) => {
            Out::RescindInverseOffer(v1::RescindInverseOffer { inverse_offer_id: id.to_string() })
        }
        FrameworkEvent::Update(status) => Out::Update(task::status_out(status)),
        FrameworkEvent::AgentLost { agent, reason } => {
            Out::Failure(v1::AgentFailure { agent_id: agent.to_string(), reason })
        }
        FrameworkEvent::Operation(_)
        | FrameworkEvent::ExecutorEnded { .. }
        | FrameworkEvent::LostElsewhere { .. }
        | FrameworkEvent::FromExecutor { .. } => return Vec::new(),
    };
    vec![v1::Event { event: Some(event) }]
}

fn offers_out(offers: &[Arc<OfferMade>]) -> Vec<v1::Event> {
    let events = offers.chunks(MAX_OFFERS_AN_EVENT).map(|some| {
        let offers = some.iter().map(|made| offer_out(made)).collect();
        v1::Event { event: Some(Out::Offers(v1::Offers { offers })) }
    });
    events.collect()
}

fn inverse_offers_out(made: &[InverseOffer]) -> Vec<v1::Event> {
    let events = made.chunks(MAX_OFFERS_AN_EVENT).map(|some| {
        let inverse_offers = some.iter().map(maintenance::inverse_offer_out).collect();
        v1::Event { event: Some(Out::InverseOffers(v1::InverseOffers { inverse_offers })) }
    });
    events.collect()
}

pub(crate) fn offer_out(made: &OfferMade) -> v1::Offer {
    v1::Offer {
        offer_id: made.offer.to_string(),
        agent_id: made.agent.to_string(),
        hostname: made.node.hostname.clone(),
        role: made.role.to_string(),
        resources: Some(amounts::resources_out(&made.resources)),
        revocable: made.revocable,
        expires_in_ms: millis(made.expires_in),
        attributes: made.node.attributes.clone().into_iter().collect(),
        reserved: reserved::parts_out(&made.reserved),
        domain: reserved::domain_out(made.node.domain.as_ref()),
        unavailability: made.node.unavailability.map(maintenance::unavailability_out),
        address: made.node.ip.clone(),
        reclaim_risk: made.risk_milli.map(|milli| f64::from(milli) / 1e3),
    }
}
