//! Random changes of who is let in, and what holds after each.

use super::{World, pick};
use headroom_allocator_core::{
    access::{Access, AccessChange, Closing, Credential, Guest, Holder, Joining, Terms},
    command::{AgentHello, Command},
};
use headroom_authorization::grant::Grant;
use headroom_types::ids::AgentId;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Few keys, so that they meet again.
const KEYS: u8 = 6;
/// Seconds since 1970.
const NOW_S: u64 = 1_000;

#[derive(Clone, Debug)]
pub(super) enum AccessStep {
    Close(u8),
    /// A key of a connected agent, as when an open cluster is closed.
    Admit(u8, u8),
    /// True: it has ended.
    Invite(u8, bool),
    Join(u8, u8, u8),
    Expel(u8),
    Grant(u8, bool),
    /// An agent proves a key; its id is new or known.
    Prove(u8, u8, bool),
}

pub(super) fn any_access_step() -> impl Strategy<Value = AccessStep> {
    use AccessStep::{Admit, Close, Expel, Grant, Invite, Join, Prove};
    prop_oneof![
        1 => any::<u8>().prop_map(Close),
        2 => any::<(u8, u8)>().prop_map(|(agent, key)| Admit(agent, key)),
        3 => any::<(u8, bool)>().prop_map(|(guest, is_over)| Invite(guest, is_over)),
        3 => any::<(u8, u8, u8)>().prop_map(|(guest, key, agent)| Join(guest, key, agent)),
        1 => any::<u8>().prop_map(Expel),
        1 => any::<(u8, bool)>().prop_map(|(name, is_set)| Grant(name, is_set)),
        4 => any::<(u8, u8, bool)>().prop_map(|(key, agent, is_known)| Prove(key, agent, is_known)),
    ]
}

fn key(of: u8) -> String {
    format!("key{}", of % KEYS)
}

fn invitation(of: u8) -> String {
    format!("invitation{}", of % 3)
}

fn credential(holder: Holder, until_s: Option<u64>) -> Credential {
    Credential { holder, until_s, by: String::new(), since_s: NOW_S, listen: String::new() }
}

impl World {
    pub(super) fn change_access(&mut self, step: &AccessStep) -> Option<Command> {
        let change = match *step {
            AccessStep::Close(how) => {
                let closing = [Closing::Open, Closing::Warn, Closing::Closed][usize::from(how) % 3];
                AccessChange::Close(closing, "cluster".to_owned())
            }
            AccessStep::Admit(agent, of) => {
                let agent = pick(&self.agents, agent)?;
                let holder = Holder::Node { hostname: "node0".to_owned(), agent: Some(agent) };
                AccessChange::Admit(vec![(key(of), credential(holder, None))])
            }
            AccessStep::Invite(of, is_over) => {
                let guests = [Guest::Node, Guest::Allocator, Guest::Person("alice".to_owned())];
                let terms = Terms { count: u32::from(of / 3 % 3) + 1, ..Terms::default() };
                let holder = Holder::Guest { guest: guests[usize::from(of) % 3].clone(), terms };
                let until_s = if is_over { NOW_S } else { NOW_S + 900 };
                AccessChange::Admit(vec![(invitation(of), credential(holder, Some(until_s)))])
            }
            AccessStep::Join(of, own, agent) => AccessChange::Join(Box::new(Joining {
                invitation: invitation(of),
                key: key(own),
                hostname: "node0".to_owned(),
                agent: pick(&self.agents, agent).map(|id| (id, String::new())),
                until_s: None,
                now_s: NOW_S,
            })),
            AccessStep::Expel(of) => AccessChange::Expel(vec![key(of)]),
            AccessStep::Grant(of, is_set) => {
                let grant = is_set.then(|| Grant { viewer: true, ..Grant::default() });
                AccessChange::Grant(format!("user:{}", of % 3), grant)
            }
            AccessStep::Prove(of, agent, is_known) => {
                let agent = pick(&self.agents, agent).filter(|_| is_known);
                let Command::AgentHello(hello) = self.hello(agent, of % 16 + 1, vec![]) else {
                    return None;
                };
                self.agents.retain(|id| Some(*id) != agent);
                return Some(Command::AgentHello(AgentHello { key: Some(key(of)), ..hello }));
            }
        };
        Some(Command::Access(change))
    }

    /// Checks that nobody has what was taken back, or what is another one's.
    pub(super) fn check_access(&self) {
        let access: &Access = &self.machine.state().access;
        let owner = |credential: &Credential| match &credential.holder {
            Holder::Node { agent, .. } => *agent,
            _ => None,
        };
        let owners: Vec<AgentId> = access.credentials.values().filter_map(owner).collect();
        let distinct: BTreeSet<_> = owners.iter().copied().collect();
        assert_eq!(owners.len(), distinct.len(), "an agent has two keys: {access:?}");
        let agents = self.machine.state().agents.iter().map(|agent| agent.id);
        for agent in agents.chain(owners) {
            let has_key = distinct.contains(&agent);
            assert_eq!(
                access.has_key(agent),
                has_key,
                "{agent}: a key that nobody has: {access:?}"
            );
        }
    }
}
