//! Declined offers are not made again for a while.

use crate::{
    amounts::{ids::AgentId, resources::Amounts, time::Time},
    machine::{Machine, deadline::Deadline},
    model::{
        filter::{Hides, MAX_REFUSAL},
        offer::Offer,
        reservation::Parts,
        seat::SeatSlot,
    },
};
use std::time::Duration;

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
