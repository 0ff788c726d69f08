//! Closes the cluster while it runs, as `headroom secure` does, and makes nodes members that were away.

use super::{Allocator, Answer};
use crate::cluster::{
    connection::{ConnectionId, Side},
    environment::Environment,
    journal::Entry,
    message::{Hello, Message, Order, key_of},
    planted::Planted,
};
use headroom_allocator_core::{
    access::{AccessChange, Closing, Credential, Guest, Holder, Joining, Terms},
    command::Command,
};
use headroom_types::ids::AgentId;

/// The key that all allocators have.
const CLUSTER: &str = "cluster";
const INVITATION: &str = "invitation";

fn credential(holder: Holder) -> Credential {
    Credential { holder, until_s: None, by: String::new(), since_s: 0, listen: String::new() }
}

impl Allocator {
    /// An operator closes the cluster. All agents first hear whose members they are, and prove their keys.
    pub(crate) fn secure(&mut self, env: &mut Environment) {
        let Some(process) = &self.process else { return };
        let state = process.machine.state();
        if state.access.is_closed() {
            return;
        }
        let connected: Vec<_> = state
            .agents
            .iter()
            .filter(|agent| agent.connected)
            .map(|agent| (agent.id, agent.node.hostname.clone(), key_of(&agent.instance)))
            .collect();
        let members = connected.iter().filter_map(|(agent, ..)| self.nodes.get(agent).copied());
        let members = members.collect();
        let unproven = connected.into_iter().filter(|(agent, ..)| !state.access.has_key(*agent));
        let unproven: Vec<_> = unproven.collect();
        let is_proven = unproven.is_empty();
        if !is_proven {
            let agents = unproven.iter().map(|(agent, ..)| *agent).collect();
            let admitted = unproven.into_iter().map(|(_, hostname, key)| {
                (key, credential(Holder::Node { hostname, agent: None }))
            });
            let change = AccessChange::Admit(admitted.collect());
            // They hear of it once it is durable.
            let _ = self.decide(env, Command::Access(change), |_| Some(Answer::Members(agents)));
        }
        if is_proven || self.planted == Some(Planted::ClosedAtOnce) {
            env.note(Entry::Secures { members });
            let change = AccessChange::Close(Closing::Closed, CLUSTER.to_owned());
            let _ = self.decide(env, Command::Access(change), |_| None);
        }
        self.deliver(env);
    }

    /// Refuses an agent that has no key of a member, if the cluster is closed.
    pub(super) fn shuts_out(
        &self,
        env: &mut Environment,
        connection: ConnectionId,
        hello: &Hello,
    ) -> bool {
        let Some(process) = &self.process else { return false };
        let access = &process.machine.state().access;
        let is_member = hello.key.as_ref().is_some_and(|key| access.find(key, 0).is_some());
        if !access.is_closed() || is_member {
            return false;
        }
        env.note(Entry::ShutOut { node: hello.node });
        env.shut_out.insert(hello.node, hello.instance.clone());
        env.hang_up(connection);
        true
    }

    /// An operator pastes an invitation on a node that was refused.
    pub(crate) fn invite(&mut self, env: &mut Environment, node: usize, instance: &str) {
        let guest = credential(Holder::Guest { guest: Guest::Node, terms: Terms::default() });
        let invitation = format!("{INVITATION} for node {node}");
        let admit = AccessChange::Admit(vec![(invitation.clone(), guest)]);
        let _ = self.decide(env, Command::Access(admit), |_| None);
        let joining = Joining {
            invitation,
            key: key_of(instance),
            hostname: format!("node{node}"),
            agent: None,
            until_s: None,
            now_s: 0,
        };
        let join = Command::Access(AccessChange::Join(Box::new(joining)));
        let _ = self.decide(env, join, |joined| joined.is_ok().then_some(Answer::Joined(node)));
        self.deliver(env);
    }

    /// Agents hear that they are members.
    pub(super) fn tell_members(&self, env: &mut Environment, agents: &[AgentId]) {
        let Some(process) = &self.process else { return };
        let epoch = process.machine.epoch();
        for connection in agents.iter().filter_map(|agent| process.agents.standing(*agent)) {
            env.send(connection, Side::Client, Message::Order(epoch, Order::Member));
        }
    }
}
