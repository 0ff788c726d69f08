//! Places gangs, each on as few agents as it fits on.
//!
//! The offers of a gang are made once: what its framework does not accept it has to request again.
//! [`super::held_nodes`] says how a gang gets its turn while small tasks take all that becomes free.

use crate::{amounts::time::Time, machine::Machine, model::seat::SeatSlot};
use std::ops::ControlFlow;

/// Up to this many gangs are tried each time that something is free. The others are tried when
/// agents are gathered for them.
pub const MAX_GANGS_TRIED: usize = 16;

impl Machine {
    /// Places the gangs that are more entitled than everybody else who is demanding. They may have
    /// what has just become free.
    pub(crate) fn place_entitled_gangs(&mut self, now: Time) {
        if self.gangs.is_empty() {
            return;
        }
        self.state.agents.rescale();
        for revocable in [false, true] {
            self.orders.of_mut(revocable).refresh(&self.state);
            let mut first = Vec::new();
            self.orders.of(revocable).walk(|seat| {
                if !self.gangs.contains(seat.at()) || first.len() == MAX_GANGS_TRIED {
                    return ControlFlow::Break(());
                }
                first.push(seat);
                ControlFlow::Continue(())
            });
            first.into_iter().for_each(|seat| self.place_gang(now, seat, revocable));
        }
    }

    /// Places gangs on what nobody else could use.
    pub(crate) fn place_other_gangs(&mut self, now: Time) {
        if self.gangs.is_empty() {
            return;
        }
        for revocable in [false, true] {
            let orders = &mut self.orders;
            orders.of_mut(revocable).refresh(&self.state);
            let place = |slot: &SeatSlot| orders.of(revocable).place(*slot, &self.state.roles);
            let mut gangs: Vec<_> = self.gangs.iter().map(|at| SeatSlot(at as u32)).collect();
            gangs.retain(|slot| place(slot).is_some());
            gangs.sort_by_cached_key(place);
            gangs.truncate(MAX_GANGS_TRIED);
            // What is kept for a gang nobody else can have, so it is always tried.
            let gathering = self.state.gathering.as_ref().map(|gathering| gathering.seat);
            gangs.extend(gathering.filter(|seat| !gangs.contains(seat)));
            gangs.into_iter().for_each(|seat| self.place_gang(now, seat, revocable));
        }
    }

    /// Offers a gang all its places, if there are enough.
    fn place_gang(&mut self, now: Time, seat: SeatSlot, revocable: bool) {
        if !self.orders.of(revocable).wanting().contains(seat.at()) {
            return;
        }
        match self.state.places_for_gang(seat, revocable) {
            None => {}
            Some(Ok(places)) => {
                let placed = self.state.seats.at_mut(seat).and_then(|seat| seat.wanted.as_mut());
                let steps = self.state.ledger.steps;
                for want in placed.into_iter().flat_map(|wanted| wanted.remove_gang()) {
                    self.state.ledger.placed(steps.saturating_sub(want.since_step));
                }
                for (candidate, offered) in places {
                    self.offer(now, candidate, (offered, Vec::new()));
                }
                self.refresh_demand_at(seat);
            }
            Some(Err(shortage)) if shortage.by.is_some() => self.note_held_back(seat),
            Some(Err(_)) => {}
        }
    }

    /// A seat whose gang could be placed; there is none after [`Machine::make_offers`].
    pub(crate) fn missed_gang(&self) -> Option<SeatSlot> {
        let gangs = self.gangs.iter().take(MAX_GANGS_TRIED).map(|at| SeatSlot(at as u32));
        let could = |seat: &SeatSlot, revocable: bool| {
            self.orders.of(revocable).place(*seat, &self.state.roles).is_some()
                && self.state.places_for_gang(*seat, revocable).is_some_and(|found| found.is_ok())
        };
        let mut gangs = gangs.filter(|_| self.gangs.len() <= MAX_GANGS_TRIED);
        gangs.find(|seat| could(seat, false) || could(seat, true))
    }
}
