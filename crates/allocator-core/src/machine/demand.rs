//! Keeps the order of those who could use an offer up to date ([`crate::policy::fairness`]).

use crate::{machine::Machine, model::seat::SeatSlot};
use headroom_types::ids::FrameworkId;
use std::ops::ControlFlow;

impl Machine {
    /// The frameworks that an offer of this kind could be of use to, the most entitled first; each
    /// as often as it has roles for which that is so.
    #[must_use]
    pub fn demanding_in_order(&mut self, revocable: bool) -> Vec<FrameworkId> {
        let order = self.orders.of_mut(revocable);
        order.refresh(&self.state);
        let mut all = Vec::new();
        order.walk(|slot| {
            all.extend(self.state.seats.at(slot).map(|seat| seat.framework));
            ControlFlow::Continue(())
        });
        all
    }

    /// Brings all places of a framework among the demanding up to date.
    pub(crate) fn refresh_demand(&mut self, id: FrameworkId) {
        self.seats_of(id).into_iter().for_each(|slot| self.refresh_demand_at(slot));
    }

    /// Updates a seat's place among the demanding, and marks agents for it. Called whenever the seat
    /// may want or get more than before.
    pub(crate) fn refresh_demand_at(&mut self, slot: SeatSlot) {
        self.state.seats.refresh(slot);
        self.note_waiting(slot);
        let seat = self.state.seats.at(slot);
        let demanding = seat.filter(|seat| seat.has_demand());
        let gang = demanding.and_then(|seat| seat.wanted.as_ref()?.gang.as_ref());
        self.gangs.set(slot.at(), gang.is_some());
        for revocable in [false, true] {
            let may = demanding.filter(|seat| self.state.takes(seat, revocable));
            let (open, wanting) = (
                may.is_some_and(|seat| seat.wanted.is_none()),
                may.is_some_and(|seat| seat.wanted.is_some()),
            );
            let order = self.orders.of_mut(revocable);
            if open && !order.open().contains(slot.at()) {
                self.state.agents.mark_free_dirty(revocable);
            }
            if wanting && !order.wanting().contains(slot.at()) {
                self.unplaced.insert(slot.at());
            }
            order.set_demand(slot, open, wanting);
        }
    }

    fn note_waiting(&mut self, slot: SeatSlot) {
        let now = self.state.now;
        let Some(seat) = self.state.seats.at_mut(slot) else { return };
        if seat.has_demand() {
            seat.waiting_since.get_or_insert(now);
        } else if seat.waiting_since.take().is_some() {
            self.end_reservations(slot);
        }
    }

    /// Removes a seat from the order.
    pub(crate) fn forget_demand(&mut self, slot: SeatSlot) {
        self.unplaced.remove(slot.at());
        self.gangs.remove(slot.at());
        for revocable in [false, true] {
            self.orders.of_mut(revocable).set_demand(slot, false, false);
        }
        self.end_reservations(slot);
    }
}
