//! Places for single tasks that frameworks said they want: each gets the best-fitting agent.

use crate::{
    amounts::{resources::Amounts, slots::SlotSet, time::Time},
    machine::Machine,
    model::{request::Request, seat::SeatSlot},
    policy::eligibility::{Candidate, Useful},
};
use smallvec::SmallVec;
use std::{collections::BTreeSet, sync::Arc};

/// What became of the search for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Search {
    Placed,
    /// An agent has room, but is not for this framework or this request.
    NotForIt,
    /// No agent has room.
    NoRoom,
}

impl Machine {
    /// Finds places for what frameworks said they want, the most entitled first.
    pub(super) fn place_wants(&mut self, now: Time) {
        if self.unplaced.is_empty() {
            return;
        }
        self.state.agents.rescale();
        let mut seats: SmallVec<[_; 4]> =
            self.unplaced.iter().map(|at| SeatSlot(at as u32)).collect();
        self.unplaced.clear();
        if seats.len() > 1 {
            let orders = &mut self.orders;
            orders.of_mut(false).refresh(&self.state);
            orders.of_mut(true).refresh(&self.state);
            let place = |revocable, slot| orders.of(revocable).place(slot, &self.state.roles);
            seats.sort_by_cached_key(|slot| place(false, *slot).or_else(|| place(true, *slot)));
        }
        for seat in seats {
            self.place_wants_of(now, seat, false);
            self.place_wants_of(now, seat, true);
        }
    }

    fn place_wants_of(&mut self, now: Time, slot: SeatSlot, revocable: bool) {
        if !self.orders.of(revocable).wanting().contains(slot.at()) {
            return;
        }
        let (mut after, mut too_large): (Option<Arc<str>>, Option<Amounts>) = (None, None);
        // Each search may look at all agents, so there is one for equal requests.
        let mut in_vain = BTreeSet::<Request>::new();
        while self.orders.of(revocable).wanting().contains(slot.at()) {
            let seat = self.state.seats.at(slot);
            let wants = seat.and_then(|seat| seat.wanted.as_ref());
            let Some(wants) = wants.filter(|wants| wants.gang.is_none()) else { return };
            let next = wants.waiting_after(after.as_ref()).find(|(_, want)| {
                too_large.is_none_or(|large| !large.fits_in(want.request.amounts))
                    && !in_vain.contains(&want.request)
            });
            let Some((name, want)) = next else { return };
            let (name, request) = (Arc::clone(name), want.request.clone());
            match self.place_want(now, slot, revocable, &name, &request) {
                Search::Placed => {}
                Search::NotForIt => _ = in_vain.insert(request),
                Search::NoRoom => too_large = Some(request.amounts),
            }
            after = Some(name);
        }
    }

    /// Offers the best agent for one wanted thing, with room for more of them if there is.
    fn place_want(
        &mut self,
        now: Time,
        seat: SeatSlot,
        revocable: bool,
        name: &str,
        request: &Request,
    ) -> Search {
        if !revocable && let Some((candidate, useful)) = self.kept_for_want(seat, name) {
            self.offer(now, candidate, useful);
            return Search::Placed;
        }
        let mut tried = SlotSet::default();
        loop {
            let agent = match self.best_for_want(seat, revocable, request, &tried) {
                Ok(agent) => agent,
                Err(search) => return search,
            };
            let candidate = Candidate { seat, agent, revocable };
            let (useful, by) = self.state.useful(candidate, Some(name));
            if by.is_some() {
                self.note_held_back(seat);
            }
            if let Some(useful) = useful {
                self.offer(now, candidate, useful);
                return Search::Placed;
            }
            if by.is_some() {
                // Limits and guarantees are the same everywhere.
                return Search::NotForIt;
            }
            tried.insert(agent);
        }
    }

    /// The agent that a request fits best, except those that were `tried`.
    fn best_for_want(
        &self,
        seat: SeatSlot,
        revocable: bool,
        request: &Request,
        tried: &SlotSet,
    ) -> Result<usize, Search> {
        let (state, mut left_out) = (&self.state, false);
        let best = state.agents.columns(revocable).best(request.amounts, |agent| {
            let candidate = Candidate { seat, agent, revocable };
            if state.agents.dirty.contains(agent) {
                // Its turn comes when all that are demanding have been asked.
                return false;
            }
            let may = !tried.contains(agent)
                && !state.hides(candidate, request.amounts)
                && state.has_ports(candidate, request)
                && state.is_at_right_node(candidate, request)
                && state.may_have(candidate)
                && !state.is_gathered(candidate);
            left_out |= !may;
            may
        });
        best.ok_or(if left_out { Search::NotForIt } else { Search::NoRoom })
    }

    /// What an agent keeps for the seat's role and would do for what it wants.
    fn kept_for_want(&self, seat: SeatSlot, name: &str) -> Option<(Candidate, Useful)> {
        let agents = &self.state.agents;
        // The turn of those marked comes when all that are demanding have been asked.
        let mut keeping = agents.keeping().iter().filter(|at| !agents.dirty.contains(*at));
        keeping.find_map(|agent| {
            let candidate = Candidate { seat, agent, revocable: false };
            let useful = self.state.useful_kept(candidate, Some(name))?;
            useful.1.iter().any(|placed| &**placed == name).then_some((candidate, useful))
        })
    }
}
