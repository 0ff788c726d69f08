//! Offers: who gets the free resources, and how offers are answered, declined or rescinded.
//!
//! Nothing is searched. Freed resources mark their agent, and a new want marks its framework. After
//! each command, or batch of commands, the allocator examines the marked ones. A framework that
//! said what it wants gets the best-fitting agents. Other resources of an agent go to the most
//! entitled framework that can use them. Resources that nobody can use stay unmarked until
//! something changes: more of the agent is free, a filter ends, a framework becomes demanding, or a
//! limit or guarantee leaves room.

use crate::{
    machine::{DEFAULT_REFUSAL, Machine, deadline::Deadline, holdings::Holding},
    model::{
        allocations::Holder,
        effect::{Effect, FrameworkEvent, OfferMade},
        filter::{Hides, MAX_REFUSAL},
        frameworks::FrameworkSlot,
        offer::{NewOffer, Offer},
        offer_responses::Answers,
        offered_resources::OfferedResources,
        peaks::Peaks,
        seat::SeatSlot,
    },
    policy::eligibility::{Candidate, Choice, Useful},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId},
    reservation::{Parts, Tag},
    resources::{Amounts, Resources},
    time::Time,
};
use smallvec::SmallVec;
use std::{ops::ControlFlow, sync::Arc, time::Duration};

impl Machine {
    /// Makes every offer that can be made.
    ///
    /// [`Machine::apply`] does so by itself; after [`Machine::decide`] it is left to the caller, so
    /// that a batch of commands is weighed together.
    pub fn make_offers(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if !self.has_dirty_agents() && !self.is_plan_due {
            return;
        }
        self.state.now = now;
        self.offer_all(now);
        // After the offers, so that nothing is preempted for a request that fits.
        if std::mem::take(&mut self.is_plan_due) {
            self.schedule(effects);
            self.offer_all(now);
        }
        self.outbox.send(effects);
        self.assert_invariants(now);
    }

    fn offer_all(&mut self, now: Time) {
        // Once more when reservations have met a guarantee: others may get more then.
        while self.has_dirty_agents() {
            self.place_entitled_gangs(now);
            self.place_wants(now);
            self.offer_dirty_agents(now);
            self.place_other_gangs(now);
        }
    }

    /// Whether anything is marked. What guarantees kept back is, when they leave more.
    fn has_dirty_agents(&mut self) -> bool {
        if !self.kept_back.is_empty() && !self.state.spare().fits_in(self.kept_back_at) {
            self.state.agents.dirty.add_all(&self.kept_back);
            self.kept_back.clear();
        }
        !self.unplaced.is_empty() || !self.state.agents.dirty.is_empty()
    }

    /// Offers what the marked agents have free. Lent resources come last, those of the calmest agent first.
    fn offer_dirty_agents(&mut self, now: Time) {
        let (mut from, mut read) = (0, 0);
        let mut lenders = SmallVec::<[_; 4]>::new();
        while let Some(agent) = self.state.agents.dirty.next(from) {
            read = self.read_marked(agent, read);
            if self.orders.of(false).is_empty() && self.orders.of(true).is_empty() {
                self.state.agents.dirty.clear();
                return;
            }
            from = agent;
            self.offer_guaranteed(now, agent);
            let lent = self.state.agents.columns(true);
            if lent.some().contains(agent) && !self.orders.of(true).is_empty() {
                lenders.push((lent.order(agent), agent));
            }
        }
        lenders.sort_unstable();
        lenders.into_iter().for_each(|(_, agent)| self.offer_agent(now, agent, true));
    }

    /// Begins the turn of a marked agent.
    pub(super) fn offer_guaranteed(&mut self, now: Time, agent: usize) {
        self.state.agents.dirty.remove(agent);
        self.offer_kept(now, agent);
        self.offer_agent(now, agent, false);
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
                found = state
                    .useful_kept(candidate, Choice::default())
                    .map(|useful| (candidate, useful));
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
            role.is_some_and(|role| {
                self.orders.of(false).has_demanding(self.state.roles.share_of(role))
            })
        };
        self.state.agents.at(agent).is_some_and(|agent| {
            agent.kept.all().iter().any(has_demand) && agent.kept.idle().iter().any(has_demand)
        })
    }

    pub(super) fn offer_agent(&mut self, now: Time, agent: usize, revocable: bool) {
        while self.state.agents.columns(revocable).some().contains(agent)
            && !self.orders.of(revocable).is_empty()
        {
            self.orders.of_mut(revocable).refresh(&self.state);
            let mut picks = self.pick(agent, revocable);
            self.state.limits.has_held_back |= !picks.held_back.is_empty();
            picks.held_back.drain(..).for_each(|role| self.state.roles.note_held_back(role));
            if std::mem::take(&mut picks.kept_back) {
                self.note_kept_back(agent);
            }
            let has_share = std::mem::take(&mut picks.has_share);
            let done =
                picks.picked.is_empty() || !(has_share || self.one_at_a_time(agent, revocable));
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
        self.state.limits.has_held_back = true;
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
        if !self.state.backfill.agents().is_empty() {
            self.use_reservations(candidate, resources.amounts);
        }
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
        let account = to.account;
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
            risk_milli: if revocable { of.report.risk_milli } else { None },
            expires_in: self.state.settings.offer_timeout,
        };
        let made = self.state.offers.tell(agent, new);
        self.outbox.add(framework, framework_slot, Arc::clone(&made));
        let holding = Holding {
            seat: Some(slot),
            role,
            account,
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
                    self.state.useful(candidate, Choice::default()).0.is_some()
                        || !revocable
                            && self.state.useful_kept(candidate, Choice::default()).is_some()
                };
                demanding.iter().find(could).map(|slot| (agent, *slot))
            })
        })
    }
}

/// Offers made and not sent yet, in the order they were made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    made: Vec<(FrameworkSlot, Arc<OfferMade>)>,
    /// How many to each framework, by slot, and who has any.
    counts: Vec<u32>,
    to: Vec<(FrameworkId, FrameworkSlot)>,
}

impl Outbox {
    pub(super) fn add(&mut self, id: FrameworkId, slot: FrameworkSlot, offer: Arc<OfferMade>) {
        if self.counts.len() <= slot.at() {
            self.counts.resize(slot.at() + 1, 0);
        }
        let count = &mut self.counts[slot.at()];
        if *count == 0 {
            self.to.push((id, slot));
        }
        *count += 1;
        self.made.push((slot, offer));
    }

    /// One effect a framework.
    pub(super) fn send(&mut self, effects: &mut Vec<Effect>) {
        self.to.sort_unstable();
        let mut boxes = SmallVec::<[_; 2]>::with_capacity(self.to.len());
        for (at, (id, slot)) in self.to.drain(..).enumerate() {
            let count = std::mem::replace(&mut self.counts[slot.at()], at as u32);
            boxes.push((id, slot, Vec::with_capacity(count as usize)));
        }
        for (slot, offer) in self.made.drain(..) {
            boxes[self.counts[slot.at()] as usize].2.push(offer);
        }
        effects.extend(boxes.into_iter().map(|(id, slot, offers)| {
            self.counts[slot.at()] = 0;
            Effect::Framework(id, FrameworkEvent::Offers(offers))
        }));
    }
}

impl Machine {
    /// Takes an offer out of all tables; its wants have none any more.
    pub(crate) fn withdraw(&mut self, id: OfferId) -> Option<Offer> {
        let offer = self.take_back(id)?;
        self.wait_again(&offer);
        Some(offer)
    }

    /// The wants that are left of an offer wait for the next one.
    pub(super) fn wait_again(&mut self, offer: &Offer) {
        let seat = self.state.seats.at_mut(offer.seat).filter(|_| !offer.wants.is_empty());
        let Some(wanted) = seat.and_then(|seat| seat.wanted.as_mut()) else { return };
        if offer.wants.iter().filter(|name| wanted.withdraw(name, offer.made.offer)).count() > 0 {
            self.unplaced.insert(offer.seat.at());
            self.refresh_demand_at(offer.seat);
        }
    }

    /// Frees the resources of an offer. [`Self::wait_again`] has to follow.
    pub(super) fn take_back(&mut self, id: OfferId) -> Option<Offer> {
        let offer = self.state.offers.remove(id)?;
        if self.state.seats.silence.is_crowded() {
            // Its framework may be tried with another agent now.
            self.state.agents.mark_all_dirty();
        }
        let (slot, agent, revocable) = (offer.seat, offer.agent_slot as usize, offer.revocable);
        if let Some(of) = self.state.agents.at_mut(agent) {
            of.offer_is_gone(id);
        }
        if let Some(seat) = self.state.seats.at_mut(slot) {
            seat.offer_is_gone(id);
            let role = seat.role;
            let account = seat.account;
            let (resources, reserved) = (&offer.made.resources, &offer.made.reserved);
            let seat = Some(slot);
            let peaks = Peaks::default();
            let shared_gpu = offer.shared_gpu;
            let holding = Holding {
                seat,
                role,
                account,
                agent,
                resources,
                reserved,
                revocable,
                shared_gpu,
                peaks,
            };
            self.release(holding, Holder::Offer);
        }
        Some(offer)
    }

    /// Takes offers back and tells their frameworks why.
    pub(crate) fn rescind(&mut self, ids: &[OfferId], why: &str, effects: &mut Vec<Effect>) {
        for id in ids {
            if let Some(offer) = self.withdraw(*id) {
                effects.push(Effect::Framework(
                    offer.framework,
                    FrameworkEvent::Rescind { offer: *id, reason: why.to_owned() },
                ));
                if ids.len() > 1 {
                    self.state.offers.keep(offer);
                }
            }
        }
    }

    /// Ends expired offers; their frameworks are not offered the same for a while.
    pub(crate) fn expire_offers(&mut self, now: Time, effects: &mut Vec<Effect>) {
        while let Some((when, id)) = self.state.offers.next_expiry()
            && when <= now
        {
            let Some(offer) = self.withdraw(id) else { break };
            let refusal = self.note_silence(now, &offer);
            let made = &offer.made;
            self.refuse(now, &offer, made.resources.amounts, &made.reserved, refusal);
            effects.push(Effect::Framework(
                offer.framework,
                FrameworkEvent::Rescind { offer: id, reason: "the offer has expired".to_owned() },
            ));
        }
    }
}

/// The number of times that the wait after an expired offer doubles: 5 s become 10 minutes.
const MAX_DOUBLINGS: u32 = 7;

impl Machine {
    /// A framework has answered an offer that was made to this seat.
    pub(crate) fn note_answer(&mut self, slot: SeatSlot) {
        let answers = self.state.seats.at(slot).map(|seat| seat.answers);
        if answers.is_none_or(|answers| answers.any && answers.ignored == 0) {
            return;
        }
        let was_crowded = self.state.seats.silence.is_crowded();
        self.state.seats.change_answers(slot, |answers| {
            *answers = Answers { any: true, ..Answers::default() };
        });
        if was_crowded {
            // It may have whole offers now, and so may all if it was the last of a crowd.
            self.state.agents.mark_all_dirty();
        }
    }

    /// A framework has let an offer expire: says how long it is not offered the same again.
    pub(crate) fn note_silence(&mut self, now: Time, offer: &Offer) -> Duration {
        let made_at =
            offer.expires.since(Time::ZERO).saturating_sub(self.state.settings.offer_timeout);
        self.state.seats.change_answers(offer.seat, |answers| {
            // Offers that stood side by side are one round.
            if answers.ignored == 0 || Time::ZERO + made_at >= answers.ignored_at {
                answers.ignored += 1;
                answers.ignored_at = now;
            }
        });
        let ignored = self.state.seats.at(offer.seat).map_or(1, |seat| seat.answers.ignored);
        DEFAULT_REFUSAL * 2_u32.pow(ignored.saturating_sub(1).min(MAX_DOUBLINGS))
    }
}

impl Machine {
    /// Hides offers of this agent and kind, up to what was `declined`, from the seat for `refusal`.
    /// `reserved` is a part of that.
    pub(crate) fn refuse(
        &mut self,
        now: Time,
        offer: &Offer,
        declined: Amounts,
        reserved: &Parts,
        refusal: Duration,
    ) {
        if reserved.is_empty() {
            return self.hide(now, offer, Hides::of(offer.revocable), declined, refusal);
        }
        self.hide(now, offer, Hides::Reserved, declined, refusal);
        let rest = declined.minus(reserved.sum().amounts);
        self.hide(now, offer, Hides::Promised, rest, refusal);
    }

    fn hide(
        &mut self,
        now: Time,
        offer: &Offer,
        hides: Hides,
        declined: Amounts,
        refusal: Duration,
    ) {
        if refusal.is_zero() || declined.is_zero() {
            return;
        }
        let until = now + refusal.min(MAX_REFUSAL);
        let (agent, agent_slot) = (offer.made.agent, offer.agent_slot as usize);
        let (Some(seat), Some(filters)) =
            (self.state.seats.at_mut(offer.seat), self.state.agents.filters_mut(agent_slot, hides))
        else {
            return;
        };
        seat.filters += usize::from(filters.add(offer.seat, declined, until));
        if let Some(later) = filters.wake_at(until) {
            let what = Deadline::Filters(agent, hides);
            later.into_iter().for_each(|later| self.deadlines.remove(later, what));
            self.deadlines.add(until, what);
        }
    }

    /// Ends the filters on an agent's offers whose time has come.
    pub(crate) fn filters_due(&mut self, now: Time, agent: AgentId, hides: Hides) {
        let Some(slot) = self.state.agents.slot(agent) else { return };
        let Some(filters) = self.state.agents.filters_mut(slot, hides) else { return };
        let mut has_ended = false;
        let next = filters.expire(now, |filter| {
            has_ended = true;
            if filter.was_last
                && let Some(seat) = self.state.seats.at_mut(filter.seat)
            {
                seat.filters -= 1;
            }
        });
        if let Some(next) = next {
            self.deadlines.add(next, Deadline::Filters(agent, hides));
        } else if let Some(agent) = self.state.agents.at_mut(slot) {
            agent.has_filters[hides as usize] = false;
        }
        if has_ended {
            self.state.agents.dirty.insert(slot);
        }
    }

    /// An agent's reservations have changed: earlier declines do not apply to the new ones.
    pub(crate) fn clear_filters_on_reserved(&mut self, id: AgentId) {
        let Some(slot) = self.state.agents.slot(id) else { return };
        let Some(filters) = self.state.agents.filters_mut(slot, Hides::Reserved) else { return };
        for seat in filters.seats().clone().iter().map(|at| SeatSlot(at as u32)) {
            filters.remove(seat);
            if let Some(seat) = self.state.seats.at_mut(seat) {
                seat.filters -= 1;
            }
        }
        self.state.agents.dirty.insert(slot);
    }

    /// Ends all filters of a seat.
    pub(crate) fn clear_filters(&mut self, slot: SeatSlot) {
        let Some(seat) = self.state.seats.at_mut(slot) else { return };
        if std::mem::take(&mut seat.filters) > 0 {
            self.state.agents.clear_filters(slot);
        }
    }
}
