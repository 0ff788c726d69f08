//! Capacity that is reserved for waiting requests, and what others may take beside it.
//!
//! Each step plans all reservations again ([`crate::policy::schedule`]), so none is stored.

use crate::{
    collections::slots::SlotSet,
    model::{quota::UNLIMITED, slot::SeatSlot},
};
use headroom_types::{resources::Amounts, time::Time};
use std::collections::BTreeMap;

/// One agent's capacity for the waiting requests of one seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) seat: SeatSlot,
    pub(crate) revocable: bool,
    /// What each of its tasks requests.
    pub(crate) request: Amounts,
    pub(crate) tasks: usize,
    /// When they are expected to start. A task that exits before that delays nothing.
    pub(crate) start: Time,
    /// What is left beside them at that time, for tasks of any length.
    pub(crate) spare: Amounts,
    /// The tasks in their way are being stopped. Otherwise they run until they exit.
    pub(crate) is_imminent: bool,
}

/// All reservations, by the slots of their agents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reservations {
    agents: SlotSet,
    by_agent: BTreeMap<usize, Vec<Reservation>>,
    /// Includes those whose reservations have been used up since the last step.
    seats: SlotSet,
}

impl Reservations {
    pub(crate) fn add(&mut self, agent: usize, reservation: Reservation) {
        self.agents.insert(agent);
        self.seats.insert(reservation.seat.at());
        self.by_agent.entry(agent).or_default().push(reservation);
    }

    pub(crate) const fn agents(&self) -> &SlotSet {
        &self.agents
    }

    #[inline]
    pub(crate) fn on(&self, agent: usize) -> &[Reservation] {
        if !self.agents.contains(agent) {
            return &[];
        }
        self.by_agent.get(&agent).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &Reservation)> {
        self.by_agent.iter().flat_map(|(agent, all)| all.iter().map(|one| (*agent, one)))
    }

    pub(crate) fn of_seat(&self, seat: SeatSlot) -> impl Iterator<Item = (usize, &Reservation)> {
        let has_any = self.seats.contains(seat.at());
        self.iter().take_while(move |_| has_any).filter(move |(_, one)| one.seat == seat)
    }

    /// The most of an agent's resources that a seat may take for tasks that exit by `end`.
    pub(crate) fn available(
        &self,
        agent: usize,
        seat: SeatSlot,
        revocable: bool,
        end: Option<Time>,
    ) -> Amounts {
        let mut most = UNLIMITED;
        let mut own = Amounts::ZERO;
        for one in self.on(agent).iter().filter(|one| one.revocable == revocable) {
            if one.seat == seat && one.is_imminent {
                own = own.plus(one.request.times(one.tasks));
            } else if one.seat != seat && one.is_delayed_by(end) {
                most = most.min(one.spare);
            }
        }
        most.max(own)
    }

    /// A seat gets `amounts` of an agent, for tasks that exit by `end`.
    pub(crate) fn take(
        &mut self,
        agent: usize,
        seat: SeatSlot,
        (revocable, amounts): (bool, Amounts),
        end: Option<Time>,
    ) {
        let Some(all) = self.by_agent.get_mut(&agent) else { return };
        let mut unreserved = amounts;
        let is_own = |one: &&mut Reservation| one.seat == seat && one.revocable == revocable;
        for one in all.iter_mut().filter(is_own).filter(|one| one.is_imminent) {
            let tasks = one.request.times_in(unreserved).min(one.tasks);
            one.tasks -= tasks;
            unreserved = unreserved.minus(one.request.times(tasks));
        }
        for one in all.iter_mut().filter(|one| one.seat != seat && one.revocable == revocable) {
            if one.is_delayed_by(end) {
                one.spare = one.spare.minus(unreserved);
            }
        }
        all.retain(|one| one.tasks > 0);
    }

    /// Removes some reservations of a seat, and adds their agents to `freed`.
    pub(crate) fn remove(
        &mut self,
        seat: SeatSlot,
        which: impl Fn(&Reservation) -> bool,
        freed: &mut SlotSet,
    ) {
        if !self.seats.contains(seat.at()) {
            return;
        }
        for (agent, all) in &mut self.by_agent {
            if all.extract_if(.., |one| one.seat == seat && which(one)).count() > 0 {
                freed.insert(*agent);
            }
        }
    }

    /// Another agent may get this slot.
    pub(crate) fn forget_agent(&mut self, agent: usize) {
        self.agents.remove(agent);
        self.by_agent.remove(&agent);
    }
}

impl Reservation {
    /// Whether a task that exits by `end` may still be there at the start.
    pub(crate) fn is_delayed_by(&self, end: Option<Time>) -> bool {
        self.is_imminent || end.is_none_or(|end| end > self.start)
    }
}
