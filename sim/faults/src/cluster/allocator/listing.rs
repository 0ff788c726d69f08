//! What an operator reads and sets.

use super::{Allocator, Answer};
use crate::cluster::{
    environment::Environment,
    framework::{end_operations, name_of},
    journal::{Entry, Listing},
};
use headroom_allocator_core::command::Command;
use headroom_types::{ids::AgentId, reservation::Parts};

/// The roles whose weights operators set.
const ROLES: [&str; 3] = ["web", "db", "batch"];
const DEFAULT_WEIGHT_MILLI: u64 = 1_000;

impl Allocator {
    /// Notes what an operator reads now.
    pub(crate) fn list(&self, env: &mut Environment) {
        let Some(process) = &self.process else { return };
        let state = process.machine.state();
        let mut listing = Listing::default();
        for (_, parts) in self.reserved() {
            listing.kept.extend(parts.keys().filter_map(|tag| name_of(tag)).map(str::to_owned));
        }
        for role in ROLES {
            let found = state.roles.find(role).map(|slot| state.roles.get(slot).weight_milli);
            let weight = found.unwrap_or(DEFAULT_WEIGHT_MILLI).to_string();
            listing.settings.insert(format!("the weight of {role}"), weight);
        }
        env.note(Entry::Lists(Box::new(listing)));
    }

    /// Notes what the tasks of each connected node hold.
    pub(crate) fn list_held(&self, env: &mut Environment) {
        let agents = self.process.iter().flat_map(|process| process.machine.state().agents.iter());
        for agent in agents.filter(|agent| agent.connected) {
            if let Some(node) = self.nodes.get(&agent.id).copied() {
                let cpus_milli = agent.held.amounts.cpus_milli();
                env.note(Entry::ListsHeld { node, cpus_milli });
            }
        }
    }

    /// The reservations of all agents, removed ones included.
    fn reserved(&self) -> impl Iterator<Item = (AgentId, &Parts)> {
        let state = self.process.iter().map(|process| process.machine.state());
        state.flat_map(|state| {
            let known = state.agents.iter().map(|agent| (agent.id, agent.kept.all()));
            known.chain(state.abandoned.iter().map(|(id, parts)| (*id, parts)))
        })
    }

    /// An operator changes a role's weight.
    pub(crate) fn set_weight(&mut self, env: &mut Environment) {
        let role = ROLES[env.seed.below(ROLES.len())].to_owned();
        let weight_milli = env.seed.between(1, 5) * 500;
        let (setting, value) = (format!("the weight of {role}"), weight_milli.to_string());
        if self.process.is_none() {
            return;
        }
        env.note(Entry::Asks { setting: setting.clone(), value: value.clone() });
        let weight_milli = Some(weight_milli);
        let command =
            Command::SetRole { role, weight_milli, opportunistic: None, gpu_shares: None };
        let done = |result: &Result<_, _>| result.is_ok().then_some(Answer::Set(setting, value));
        let _ = self.decide(env, command, done);
        self.deliver(env);
    }

    /// An operator ends the reservations that frameworks left behind. False: there is none.
    pub(crate) fn clear_reservations(&mut self, env: &mut Environment) -> bool {
        let state = self.process.as_ref().map(|process| process.machine.state());
        // Nobody can end the reservations of an agent that is not there.
        let is_there = |agent| state.is_some_and(|state| state.agents.get(agent).is_some());
        let left =
            self.reserved().filter(|(agent, _)| is_there(*agent)).flat_map(|(agent, parts)| {
                parts.iter().map(move |(tag, part)| (agent, tag.clone(), part.clone()))
            });
        let left: Vec<_> = left.collect();
        for (agent, tag, part) in &left {
            if let Some(name) = name_of(tag) {
                let (setting, value) = (name.to_owned(), "ended".to_owned());
                env.note(Entry::Asks { setting, value });
            }
            for operation in end_operations(tag, part) {
                let _ = self.decide(env, Command::Reserve(*agent, operation), |_| None);
            }
        }
        self.deliver(env);
        !left.is_empty()
    }

    /// An operator tears down frameworks that agents brought after the registry was lost. All others
    /// have their own names; these would stay for a day.
    pub(crate) fn tear_down_recovered(&mut self, env: &mut Environment) {
        let state = self.process.iter().map(|process| process.machine.state());
        let frameworks = state.flat_map(|state| state.frameworks.values());
        let recovered = frameworks.filter(|of| !of.connected && of.info.name == of.id.to_string());
        for id in recovered.map(|framework| framework.id).collect::<Vec<_>>() {
            let _ = self.decide(env, Command::Teardown(id), |_| None);
        }
        self.deliver(env);
    }
}
