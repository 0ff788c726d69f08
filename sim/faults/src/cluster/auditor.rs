//! At the end everything must be free: a new framework must be offered each node as a whole.

use super::{
    agent::Agent,
    connection::{Client, Side},
    environment::Environment,
    message::{Call, Event, Message},
};
use headroom_allocator_core::command::FrameworkInfo;
use headroom_types::resources::Resources;
use std::collections::BTreeMap;

/// Its number among the frameworks.
pub(crate) const INDEX: usize = 1_001;

/// The last framework. It never answers its offers.
#[derive(Debug, Default)]
pub(crate) struct Auditor {
    is_connected: bool,
    /// The most that one offer had of each node.
    offered: BTreeMap<String, Resources>,
}

impl Auditor {
    pub(crate) fn act(&mut self, env: &mut Environment) {
        if !self.is_connected {
            self.is_connected = true;
            let connection = env.connect(Client::Framework(INDEX));
            let roles = vec!["auditor".to_owned()];
            let info = FrameworkInfo { name: "auditor".into(), roles, ..FrameworkInfo::default() };
            let info = Box::new(info);
            let call = Call::Subscribe { id: None, info, is_suppressed: false };
            env.send(connection, Side::Allocator, Message::Call(call));
        }
    }

    pub(crate) fn receive(&mut self, event: Event) {
        if let Event::Offers(offers) = event {
            for offer in offers {
                let most = self.offered.entry(offer.node.hostname.clone()).or_default();
                if most.fits_in(&offer.resources) {
                    most.clone_from(&offer.resources);
                }
            }
        }
    }

    /// What it should be offered and was not.
    pub(crate) fn misses(&self, agents: &[Agent]) -> Option<String> {
        agents.iter().enumerate().find_map(|(node, agent)| {
            let offered = self.offered.get(&format!("node{node}")).cloned().unwrap_or_default();
            let missed = agent.total().minus(&offered);
            (!missed.is_empty()).then(|| format!("{missed} of node {node} are not offered"))
        })
    }
}
