//! Whether the agents could hold a gang if nothing else ran on them.

use crate::{
    model::{agents::Agent, seat::SeatSlot, state::State},
    policy::eligibility::Candidate,
};
use headroom_types::{kind::KINDS, resources::Amounts};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// On guaranteed resources.
    pub(crate) fn could_hold_gang(&self, slot: SeatSlot) -> bool {
        let Some((seat, gang)) = self.seats.at(slot).zip(self.gang_of(slot)) else { return false };
        let role = &*self.roles.get(seat.role).name;
        let wants = seat.wanted.iter().flat_map(|wants| wants.waiting());
        let requests = wants.map(|(_, want)| want.request.amounts.0).collect();
        let needed = gang.at_least.max(1);
        let mut groups = BTreeMap::<&str, usize>::new();
        self.agents.round(0).any(|(at, agent)| {
            let group = match &gang.within {
                None => Some(""),
                Some(name) => agent.node.attributes.get(name).map(String::as_str),
            };
            let may = agent.promises()
                && self.may_have(Candidate { seat: slot, agent: at, revocable: false });
            let (Some(group), true) = (group, may) else { return false };
            let capacity = agent.total.amounts.minus(kept_for_others(agent, role));
            let tasks = groups.entry(group).or_default();
            *tasks += most_in(&requests, capacity).min(gang.per_agent.unwrap_or(needed).max(1));
            *tasks >= needed
        })
    }
}

/// How many tasks fit in `whole`: of a mixed gang, those that most fit of.
fn most_in(requests: &BTreeSet<[u64; KINDS]>, whole: Amounts) -> usize {
    requests.iter().map(|request| Amounts(*request).times_in(whole)).max().unwrap_or(0)
}

/// What the agent keeps for other roles.
fn kept_for_others(agent: &Agent, role: &str) -> Amounts {
    let others = agent.kept.all().iter().filter(|(tag, _)| !tag.is_for(role));
    others.fold(Amounts::ZERO, |sum, (_, part)| sum.plus(part.amounts))
}
