//! Making offers: who gets the free resources.
//!
//! Nothing is searched. Freed resources mark their agent, and a new want marks its framework. After
//! each command, or batch of commands, the allocator examines the marked ones. A framework that
//! said what it wants gets the best-fitting agents. Other resources of an agent go to the most
//! entitled framework that can use them. Resources that nobody can use stay unmarked until
//! something changes: more of the agent is free, a filter ends, a framework becomes demanding, or a
//! limit or guarantee leaves room.

use crate::{
    amounts::{resources::Resources, time::Time},
    machine::{Machine, holdings::Holding},
    model::{
        allocations::Holder,
        effect::Effect,
        offer::{NewOffer, Offer},
        offered_resources::OfferedResources,
        peaks::Peaks,
        reservation::Tag,
        seat::SeatSlot,
    },
    policy::eligibility::{Candidate, Useful},
};
use std::{ops::ControlFlow, sync::Arc};

impl Machine {
    /// Makes every offer that can be made.
    ///
    /// [`Machine::apply`] does so by itself; after [`Machine::decide`] it is left to the caller, so
    /// that a batch of commands is weighed together.
    pub fn make_offers(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if !self.has_dirty_agents() {
            return;
        }
        // Once more when reservations have met a guarantee: others may get more then.
        while self.has_dirty_agents() {
            self.place_entitled_gangs(now);
            self.place_wants(now);
            self.offer_dirty_agents(now);
            self.place_other_gangs(now);
        }
        self.outbox.send(effects);
        self.assert_invariants(now);
    }

    /// Whether anything is marked. What guarantees kept back is, when they leave more.
    fn has_dirty_agents(&mut self) -> bool {
        if !self.kept_back.is_empty() && !self.state.spare().fits_in(self.kept_back_at) {
            self.state.agents.dirty.add_all(&self.kept_back);
            self.kept_back.clear();
        }
        !self.unplaced.is_empty() || !self.state.agents.dirty.is_empty()
    }

    /// Offers what the marked agents have free.
    fn offer_dirty_agents(&mut self, now: Time) {
        let (mut from, mut read) = (0, 0);
        while let Some(agent) = self.state.agents.dirty.next(from) {
            read = self.read_marked(agent, read);
            if self.orders.of(false).is_empty() && self.orders.of(true).is_empty() {
                self.state.agents.dirty.clear();
                return;
            }
            self.state.agents.dirty.remove(agent);
            from = agent;
            self.offer_kept(now, agent);
            self.offer_agent(now, agent, false);
            self.offer_agent(now, agent, true);
        }
    }

    /// Offers an agent's reserved resources, together with unreserved ones, to the most entitled
    /// seat.
    fn offer_kept(&mut self, now: Time, agent: usize) {
        while self.state.agents.keeping().contains(agent) && !self.orders.of(false).is_empty() {
            self.orders.of_mut(false).refresh(&self.state);
            if !self.is_kept_for_demand(agent) {
                return;
            }
            let (state, mut found) = (&self.state, None);
            self.orders.of(false).walk(|seat| {
                let candidate = Candidate { seat, agent, revocable: false };
                found = state.useful_kept(candidate, None).map(|useful| (candidate, useful));
                if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            let Some((candidate, useful)) = found else { return };
            self.offer(now, candidate, useful);
        }
    }

    /// Whether an agent has idle reservations of a role with demanding frameworks. Each report of the
    /// agent asks this, before it asks for each of them.
    fn is_kept_for_demand(&self, agent: usize) -> bool {
        let has_demand = |(tag, _): (&Tag, &Resources)| {
            let role = tag.role().and_then(|role| self.state.roles.find(role));
            role.is_some_and(|role| self.orders.of(false).has_demanding(role))
        };
        self.state.agents.at(agent).is_some_and(|agent| {
            agent.kept.all().iter().any(has_demand) && agent.kept.idle().iter().any(has_demand)
        })
    }

    fn offer_agent(&mut self, now: Time, agent: usize, revocable: bool) {
        while self.state.agents.columns(revocable).some().contains(agent)
            && !self.orders.of(revocable).is_empty()
        {
            self.orders.of_mut(revocable).refresh(&self.state);
            let mut picks = self.pick(agent, revocable);
            picks.held_back.drain(..).for_each(|role| self.state.roles.note_held_back(role));
            if std::mem::take(&mut picks.kept_back) {
                self.note_kept_back(agent);
            }
            let has_share = std::mem::take(&mut picks.has_share);
            let done = picks.picked.is_empty() || !(has_share || self.one_at_a_time(revocable));
            for (seat, useful) in picks.picked.drain(..) {
                self.offer(now, Candidate { seat, agent, revocable }, useful);
            }
            self.picks = picks;
            if done {
                break;
            }
        }
    }

    /// Remembers an agent whose offer a guarantee made smaller: it is examined again when the
    /// guarantee leaves more.
    pub(crate) fn note_kept_back(&mut self, agent: usize) {
        let spare = self.state.spare();
        let first = self.kept_back.is_empty();
        self.kept_back_at = if first { spare } else { self.kept_back_at.min(spare) };
        self.kept_back.insert(agent);
    }

    /// Remembers that a limit or guarantee keeps free resources from a seat. They are the same for
    /// all agents, so each is examined again when they leave more.
    pub(super) fn note_held_back(&mut self, seat: SeatSlot) {
        let role = self.state.seats.at(seat).map(|of| of.role);
        role.into_iter().for_each(|role| self.state.roles.note_held_back(role));
        if let Some(agent) = self.state.agents.columns(false).some().next(0) {
            self.note_kept_back(agent);
            self.kept_back.add_all(self.state.agents.columns(false).some());
        }
    }

    /// Makes one offer.
    pub(crate) fn offer(&mut self, now: Time, candidate: Candidate, (offered, wants): Useful) {
        let OfferedResources { resources, reserved } = offered;
        let Candidate { seat: slot, agent, revocable } = candidate;
        let id = self.ids.give_offer();
        let (Some(to), Some(of)) = (self.state.seats.at_mut(slot), self.state.agents.at_mut(agent))
        else {
            return;
        };
        let Some(owner) = self.state.frameworks.at(to.framework_slot) else { return };
        to.offers.push_back(id);
        to.offered_at = now;
        of.offers.push(id);
        if let Some(wanted) = &mut to.wanted {
            wants.iter().for_each(|name| wanted.offer(name, id));
        }
        let (framework, framework_slot, role) = (to.framework, to.framework_slot, to.role);
        let shared_gpu = of.place_share(resources.amounts);
        let says_wants = to.wanted.is_some();
        let new = NewOffer {
            offer: id,
            agent: of.id,
            node: &of.node,
            role: &self.state.roles.get(role).name,
            resources,
            reserved,
            executors: owner.executors_on(of.id, revocable, &self.state.tasks),
            revocable: revocable && owner.takes(true, false),
            expires_in: self.state.settings.offer_timeout,
        };
        let made = self.state.offers.tell(agent, new);
        self.outbox.add(framework, framework_slot, Arc::clone(&made));
        let holding = Holding {
            seat: Some(slot),
            role,
            agent,
            resources: &made.resources,
            reserved: &made.reserved,
            revocable,
            shared_gpu,
            peaks: Peaks::default(),
        };
        self.hold(holding, Holder::Offer);
        self.state.offers.insert(Offer {
            made,
            framework,
            seat: slot,
            agent_slot: agent as u32,
            revocable,
            shared_gpu,
            expires: now + self.state.settings.offer_timeout,
            wants,
        });
        if says_wants {
            self.refresh_demand_at(slot);
        }
    }

    /// An agent and seat that an offer could be made of and to; there is none after
    /// [`Machine::make_offers`].
    pub(crate) fn missed_offer(&self) -> Option<(usize, SeatSlot)> {
        [false, true].into_iter().find_map(|revocable| {
            let demanding = self.state.sorted(self.orders.of(revocable));
            self.state.agents.taken().find_map(|agent| {
                let could = |slot: &&SeatSlot| {
                    let candidate = Candidate { seat: **slot, agent, revocable };
                    self.state.useful(candidate, None).0.is_some()
                        || !revocable && self.state.useful_kept(candidate, None).is_some()
                };
                demanding.iter().find(could).map(|slot| (agent, *slot))
            })
        })
    }
}
