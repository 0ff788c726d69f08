//! Carries out each step's [plan](crate::policy::schedule): preempts its victims, and replaces the reservations.

use crate::{
    machine::Machine,
    model::{backfill::Reservations, effect::Effect, seat::SeatSlot},
    policy::{
        eligibility::Candidate,
        schedule::{self, nodes::MAX_STOP_TIME},
    },
};
use headroom_types::{resources::Amounts, task_status::Reason, time::Time};
use std::time::Duration;

/// After a request for more than half of the largest node, lent tasks are packed tightly for so long.
const PACKING_TIME: Duration = Duration::from_secs(7 * 24 * 3_600);

impl Machine {
    pub(crate) fn schedule(&mut self, effects: &mut Vec<Effect>) {
        let mut reservations = Reservations::default();
        for revocable in [false, true] {
            if self.orders.of(revocable).wanting().is_empty() {
                continue;
            }
            self.orders.of_mut(revocable).refresh(&self.state);
            let cursor = &mut self.cursors[usize::from(revocable)];
            let plan = schedule::plan(&self.state, self.orders.of(revocable), revocable, cursor);
            for (agent, reservation) in plan.reservations {
                reservations.add(agent, reservation);
            }
            for victim in plan.victims {
                self.end_task(victim, Some(MAX_STOP_TIME), Reason::Preempted, effects);
            }
        }
        let before = std::mem::replace(&mut self.state.backfill, reservations);
        for agent in before.agents().iter() {
            if before.on(agent) != self.state.backfill.on(agent) {
                self.state.agents.dirty.insert(agent);
            }
        }
        // Their own seats pass the reservations of others.
        for (agent, _) in self.state.backfill.iter().filter(|(_, it)| it.is_imminent) {
            if before.on(agent).is_empty() {
                self.state.agents.dirty.insert(agent);
            }
        }
    }

    /// An offer is about to be made.
    pub(crate) fn use_reservations(&mut self, candidate: Candidate, amounts: Amounts) {
        let Candidate { seat: slot, agent, revocable } = candidate;
        let state = &mut self.state;
        let Some(seat) = state.seats.at(slot) else { return };
        let end = state.time_limit(seat).map(|limit| state.now + limit);
        if state.backfill.of_seat(slot).any(|(_, it)| !it.is_imminent) {
            state.accounts.get_mut(seat.account).reserved_at = state.now;
        }
        state.backfill.take(agent, slot, (revocable, amounts), end);
        state.backfill.remove(slot, |it| !it.is_imminent, &mut state.agents.dirty);
    }

    /// A seat waits no more.
    pub(crate) fn end_reservations(&mut self, slot: SeatSlot) {
        self.state.backfill.remove(slot, |_| true, &mut self.state.agents.dirty);
    }

    /// Tasks on lent resources are spread, so that each node has CPUs to spare when its owner needs them. But that
    /// leaves no node to a wide request.
    pub(crate) fn note_lent_request(&mut self, now: Time, request: Amounts) {
        if self.state.agents.columns(true).is_wide(request) {
            self.packs_until = now + PACKING_TIME;
            self.state.agents.pack_lent(true);
        }
    }

    /// Runs once a step.
    pub(crate) fn end_packing(&mut self, now: Time) {
        if now >= self.packs_until {
            self.state.agents.pack_lent(false);
        }
    }
}
