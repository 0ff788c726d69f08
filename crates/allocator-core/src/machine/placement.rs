//! Decides who gets an agent's free resources of one kind.

use crate::{
    amounts::{
        resources::{Amounts, Resources},
        slots::SlotSet,
    },
    machine::Machine,
    model::{filter::Hides, minimum::SMALLEST, roles::RoleSlot, seat::SeatSlot},
    policy::{
        eligibility::{Candidate, Useful},
        fairness::Order,
        quota_limits::HeldBackBy,
    },
};
use std::ops::ControlFlow;

/// Up to this many frameworks are sorted; for more, the walk goes over all of them in order.
const FEW: usize = 32;

/// What an agent's free resources of one kind shall go to; kept for the room it has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Picks {
    pub(super) picked: Vec<(SeatSlot, Useful)>,
    /// The roles of those who were offered less than there is, or nothing.
    pub(super) held_back: Vec<RoleSlot>,
    /// Guarantees kept something back.
    pub(super) kept_back: bool,
    /// The last one gets a share of a GPU. What is left for others is known when it is offered.
    pub(super) has_share: bool,
}

impl Machine {
    /// Whether an offer may change what the next may be offered beyond what it takes itself.
    pub(super) fn one_at_a_time(&self, revocable: bool) -> bool {
        !revocable && self.state.roles.with_quota > 0
    }

    /// Decides who gets an agent's free resources of one kind.
    pub(super) fn pick(&mut self, agent: usize, revocable: bool) -> Picks {
        let picks = std::mem::take(&mut self.picks);
        let (order, state) = (self.orders.of(revocable), &self.state);
        let amounts = state.agents.columns(revocable).free(agent);
        let mut pick =
            Picking { machine: self, agent, revocable, amounts, free: None, is_over: false, picks };
        let Some(of) = state.agents.at(agent) else { return pick.picks };
        let nobody = SlotSet::default();
        let open = if SMALLEST.fits_in(amounts) { order.open() } else { &nobody };
        if open.is_empty() && order.wanting().is_empty() {
            return pick.picks;
        }
        let filters = of.filters(Hides::of(revocable));
        let all_hide = !filters.is_empty() && filters.all_hide(amounts);
        let hidden = if all_hide { filters.seats() } else { &nobody };
        let few = all_hide.then(|| few(open, order.wanting(), hidden)).flatten();
        if let Some(mut few) = few {
            few.sort_by_cached_key(|slot| order.place(*slot, &state.roles));
            few.retain(|slot| order.place(*slot, &state.roles).is_some());
            let _ = few.into_iter().try_for_each(|slot| pick.try_seat(order, slot));
        } else {
            order.walk_without(hidden, |slot| pick.try_seat(order, slot));
        }
        if pick.is_over && state.roles.lacking_in_turn > 0 {
            let in_turn = |role| state.roles.get(role).lacks_in_turn();
            order.walk_some(in_turn, hidden, |slot| pick.try_seat(order, slot));
        }
        pick.picks
    }
}

/// The seats in `open` or `wanting`, without the `hidden` ones. `None`: there are more than [`FEW`].
fn few(open: &SlotSet, wanting: &SlotSet, hidden: &SlotSet) -> Option<Vec<SeatSlot>> {
    // Not all who are hidden need be demanding, so at least this many are left.
    if open.len() + wanting.len() > hidden.len() + FEW {
        return None;
    }
    let some = open.either_without(wanting, hidden).take(FEW + 1);
    let some: Vec<_> = some.map(|at| SeatSlot(at as u32)).collect();
    Some(some).filter(|some| some.len() <= FEW)
}

/// The walk over those who are demanding, for one agent.
struct Picking<'a> {
    machine: &'a Machine,
    agent: usize,
    revocable: bool,
    /// What is left; `free` is the same with ports, once somebody wants it.
    amounts: Amounts,
    free: Option<Resources>,
    /// Guarantees keep everything from the last seat and from all after it whose roles lack nothing.
    is_over: bool,
    picks: Picks,
}

impl Picking<'_> {
    fn try_seat(&mut self, order: &Order, seat: SeatSlot) -> ControlFlow<()> {
        let state = &self.machine.state;
        let candidate = Candidate { seat, agent: self.agent, revocable: self.revocable };
        let (room, by) = state.room(candidate, self.amounts);
        if by.is_some()
            && let Some(of) = state.seats.at(seat)
        {
            // A guarantee can only have kept something back if this does not hold.
            self.picks.kept_back |= !self.amounts.fits_in(state.spare());
            if self.picks.held_back.last() != Some(&of.role) {
                self.picks.held_back.push(of.role);
            }
        }
        let Some(room) = room else {
            self.is_over = by == Some(HeldBackBy::Guarantees) && self.nothing_is_left(order, seat);
            return if self.is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        };
        let agent = state.agents.at(self.agent);
        let whole = self.free.get_or_insert_with(|| {
            agent.map(|agent| agent.free_of(candidate.revocable)).unwrap_or_default()
        });
        let useful = if order.open().contains(seat.at()) {
            let enough = state.seats.at(seat).is_some_and(|seat| seat.is_enough(room));
            // All there is room for, and all ports; none for a trial, as others need them.
            let is_trial = state.seats.at(seat).is_some_and(|seat| state.is_trial(seat));
            enough.then(|| {
                if !is_trial {
                    return (whole.take_some(room), Vec::new());
                }
                *whole = whole.minus(&room.into());
                (room.into(), Vec::new())
            })
        } else {
            let cut = Resources { amounts: room, ports: whole.ports.clone() };
            let useful = state.fill(candidate, Hides::of(candidate.revocable), &cut, None);
            if let Some((resources, _)) = &useful {
                *whole = whole.minus(resources);
            }
            useful
        };
        let Some((resources, names)) = useful else { return ControlFlow::Continue(()) };
        self.amounts = whole.amounts;
        self.picks.has_share = !resources.amounts.has_whole_gpus();
        self.picks.picked.push((seat, (resources.into(), names)));
        let none = self.amounts.cpus_milli() == 0 && self.amounts.memory_milli_mib() == 0;
        if none || self.picks.has_share || self.machine.one_at_a_time(self.revocable) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Whether guarantees keep everything from this seat and from all after it whose roles lack
    /// nothing either.
    fn nothing_is_left(&self, order: &Order, seat: SeatSlot) -> bool {
        let state = &self.machine.state;
        let Some(seat) = state.seats.at(seat) else { return false };
        let top = state.roles.upwards(seat.role).last();
        let spare = state.spare();
        let nothing = if order.wanting().is_empty() {
            !SMALLEST.fits_in(spare)
        } else {
            spare.cpus_milli() == 0 && spare.memory_milli_mib() == 0
        };
        nothing && top.is_some_and(|(_, role)| !role.lacks_work())
    }
}
