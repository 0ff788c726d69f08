//! Which agents could hold a gang, and whether they are kept free for another one.

use crate::{
    amounts::{kind::KINDS, resources::Amounts, slots::SlotSet},
    model::{agents::Agent, gang::WaitingGang, quota::UNLIMITED, seat::SeatSlot, state::State},
    policy::eligibility::Candidate,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// An agent that could hold a part of a gang.
struct Host {
    agent: usize,
    /// Number of tasks that fit on its free resources.
    now: usize,
    /// Number of tasks that would fit if nothing else ran there.
    in_all: usize,
}

impl State {
    /// Whether the agent's promised resources are kept for another seat's gang. Roles that come
    /// first for their guarantee may have them all the same.
    pub(crate) fn is_gathered(&self, candidate: Candidate) -> bool {
        let Some(gathering) = self.gathering.as_ref().filter(|_| !candidate.revocable) else {
            return false;
        };
        gathering.seat != candidate.seat
            && gathering.agents.contains(candidate.agent)
            && self.seats.at(candidate.seat).is_none_or(|seat| {
                self.roles.upwards(seat.role).all(|(_, role)| !role.comes_first())
            })
    }

    pub(crate) fn gang_of(&self, seat: SeatSlot) -> Option<&WaitingGang> {
        self.seats.at(seat)?.wanted.as_ref()?.gang.as_ref()
    }

    /// Whether the limit of its role leaves room for the seat's gang.
    pub(crate) fn limit_allows_gang(&self, seat: SeatSlot) -> bool {
        let seat = self.seats.at(seat);
        let Some((role, wants)) = seat.and_then(|seat| Some((seat.role, seat.wanted.as_ref()?)))
        else {
            return false;
        };
        let least = wants.gang.as_ref().map_or(0, |gang| gang.terms.at_least);
        let requests = wants.waiting().take(least).map(|(_, want)| want.request.amounts);
        self.roles.room(role, requests.fold(Amounts::ZERO, Amounts::plus), UNLIMITED).1.is_none()
    }

    /// Agents that can hold the seat's gang `times` times if nothing else runs there, those with
    /// most room now first. `None`: all agents together can't hold it once.
    pub(crate) fn hosts_for_gang(&self, seat: SeatSlot, times: usize) -> Option<SlotSet> {
        let gang = &self.gang_of(seat)?.terms;
        let wants = self.seats.at(seat)?.wanted.as_ref()?;
        let role = &*self.roles.get(self.seats.at(seat)?.role).name;
        let requests = wants.waiting().map(|(_, want)| want.request.amounts.0).collect();
        let needed = gang.at_least.clamp(1, wants.len().max(1));
        let most = gang.per_agent.unwrap_or(needed).clamp(1, needed);
        let mut groups = BTreeMap::<&str, Vec<Host>>::new();
        for (at, agent) in self.agents.taken().filter_map(|at| Some((at, self.agents.at(at)?))) {
            let value = match &gang.within {
                None => "",
                Some(name) => match agent.node.attributes.get(name) {
                    Some(value) => value,
                    None => continue,
                },
            };
            let in_all = agent.total.amounts.minus(kept_for_others(agent, role));
            let in_all = most_in(&requests, in_all).min(most);
            let may = self.may_have(Candidate { seat, agent: at, revocable: false });
            if in_all > 0 && agent.promises() && may {
                let now = most_in(&requests, self.agents.columns(false).free(at)).min(most);
                groups.entry(value).or_default().push(Host { agent: at, now, in_all });
            }
        }
        let sum = |hosts: &[Host], of: fn(&Host) -> usize| hosts.iter().map(of).sum::<usize>();
        groups.retain(|_, hosts| sum(hosts, |host| host.in_all) >= needed);
        let mut hosts = groups.into_values().max_by_key(|hosts| sum(hosts, |host| host.now))?;
        hosts.sort_by_key(|host| (Reverse(host.now), Reverse(host.in_all), host.agent));
        let mut missing = needed.saturating_mul(times);
        let enough = hosts.into_iter().take_while(|host| {
            let is_needed = missing > 0;
            missing = missing.saturating_sub(host.in_all);
            is_needed
        });
        Some(enough.map(|host| host.agent).collect())
    }
}

/// How many tasks fit in `whole`: of a mixed gang, those that most fit of.
fn most_in(requests: &BTreeSet<[u64; KINDS]>, whole: Amounts) -> usize {
    requests.iter().map(|request| times_in(Amounts(*request), whole)).max().unwrap_or(0)
}

/// What the agent keeps for other roles.
fn kept_for_others(agent: &Agent, role: &str) -> Amounts {
    let others = agent.kept.all().iter().filter(|(tag, _)| !tag.is_for(role));
    others.fold(Amounts::ZERO, |sum, (_, part)| sum.plus(part.amounts))
}

/// How often `part` fits in `whole`.
pub(crate) fn times_in(part: Amounts, whole: Amounts) -> usize {
    let kinds = part.0.iter().zip(whole.0).filter(|(part, _)| **part > 0);
    kinds.map(|(part, whole)| (whole / part) as usize).min().unwrap_or(0)
}
