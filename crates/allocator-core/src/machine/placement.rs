//! Placement: who gets an agent's free resources, and which agents suit wanted tasks and gangs.

use crate::{
    collections::slots::SlotSet,
    machine::Machine,
    model::{filter::Hides, minimum::SMALLEST, request::Request, roles::RoleSlot, seat::SeatSlot},
    policy::{
        eligibility::{Candidate, Choice, Useful},
        fairness::{Order, Place, Skip},
        gang_search::RoomyAgents,
        quota_limits::HeldBackBy,
    },
};
use headroom_types::{
    resources::{Amounts, Resources},
    time::Time,
};
use smallvec::SmallVec;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    ops::ControlFlow,
    sync::Arc,
};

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
    pub(super) fn one_at_a_time(&self, agent: usize, revocable: bool) -> bool {
        !revocable && self.state.roles.with_quota > 0
            || self.orders.of(revocable).is_contended()
            || !self.state.limits.is_empty()
            || self.state.backfill.agents().contains(agent)
    }

    /// Decides who gets an agent's free resources of one kind.
    pub(super) fn pick(&mut self, agent: usize, revocable: bool) -> Picks {
        let picks = std::mem::take(&mut self.picks);
        let (order, state) = (self.orders.of(revocable), &self.state);
        let amounts = state.agents.columns(revocable).free(agent);
        let mut pick =
            Picking { machine: self, agent, revocable, amounts, free: None, is_over: false, picks };
        let Some(of) = state.agents.at(agent) else { return pick.picks };
        let nobody = const { &SlotSet::NONE };
        let open = if SMALLEST.fits_in(amounts) { order.open() } else { nobody };
        if open.is_empty() && order.wanting().is_empty() {
            return pick.picks;
        }
        let mut larger_than = amounts;
        for reservation in state.backfill.on(agent).iter().filter(|it| it.revocable == revocable) {
            if order.place(reservation.seat, &state.roles).is_some()
                && pick.try_seat(order, reservation.seat).is_break()
                && !pick.is_over
            {
                return pick.picks;
            }
            // No time limit is short enough for backfill there.
            if reservation.is_imminent {
                larger_than = larger_than.min(reservation.spare);
            }
        }
        pick.is_over = false;
        let filters = of.filters(Hides::of(revocable));
        let all_hide = !filters.is_empty() && filters.all_hide(amounts);
        let hidden = if all_hide { filters.seats() } else { nobody };
        let skip = Skip { hidden, larger_than };
        let few = all_hide.then(|| few(open, order.wanting(), hidden)).flatten();
        if let Some(few) = few {
            let places = few.iter().filter_map(|it| Some((order.place(*it, &state.roles)?, *it)));
            let places: Vec<_> = places.collect();
            let mut sorted: SmallVec<[_; FEW]> = places.iter().collect();
            sorted.sort_unstable();
            let _ = sorted.into_iter().try_for_each(|(_, slot)| pick.try_seat(order, *slot));
        } else {
            order.walk_some(|_| true, skip, |slot| pick.try_seat(order, slot));
        }
        if pick.is_over && state.roles.lacking_in_turn > 0 {
            let in_turn = |role| state.roles.get(role).lacks_in_turn();
            order.walk_some(in_turn, skip, |slot| pick.try_seat(order, slot));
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
            let is_single = order.is_contended() || state.backfill.agents().contains(self.agent);
            let choice = Choice { first: None, is_single };
            let useful = state.fill(candidate, Hides::of(candidate.revocable), &cut, choice);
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
        if none || self.picks.has_share || self.machine.one_at_a_time(self.agent, self.revocable) {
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
        let top = state.roles.upwards(state.roles.share_of(seat.role)).last();
        let spare = state.spare();
        let nothing = if order.wanting().is_empty() {
            !SMALLEST.fits_in(spare)
        } else {
            spare.cpus_milli() == 0 && spare.memory_milli_mib() == 0
        };
        nothing && top.is_some_and(|(_, role)| !role.lacks_work())
    }
}

/// What became of the search for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Search {
    Placed,
    /// Offers were made, perhaps to others.
    Again,
    /// An agent has room, but is not for this framework or this request.
    NotForIt,
    /// No agent has room.
    NoRoom,
}

/// How far the search for one seat's requests has come.
struct SeatSearch {
    seat: SeatSlot,
    revocable: bool,
    /// Each offer is for one request.
    is_single: bool,
    after: Option<Arc<str>>,
    too_large: Option<Amounts>,
    /// Each search may look at all agents, so there is one for equal requests.
    in_vain: BTreeSet<Request>,
}

impl SeatSearch {
    const fn new(seat: SeatSlot, is_single: bool) -> Self {
        Self {
            seat,
            revocable: false,
            is_single,
            after: None,
            too_large: None,
            in_vain: BTreeSet::new(),
        }
    }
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
            self.orders.refresh(&self.state);
            seats.sort_by_cached_key(|slot| self.place_of(*slot));
        }
        let account = |slot: &SeatSlot| self.state.seats.at(*slot).map(|seat| seat.account);
        if seats.iter().skip(1).any(|slot| account(slot) != account(&seats[0])) {
            return self.place_in_turns(now, &seats);
        }
        for seat in seats {
            let mut search = SeatSearch::new(seat, false);
            while self.place_next(now, &mut search) {}
        }
    }

    fn place_of(&self, slot: SeatSlot) -> Option<Place> {
        let place = |revocable| self.orders.of(revocable).place(slot, &self.state.roles);
        place(false).or_else(|| place(true))
    }

    /// Places one request at a time, each for the account that is most entitled by then. `seats` are in their order.
    fn place_in_turns(&mut self, now: Time, seats: &[SeatSlot]) {
        let mut by_account = BTreeMap::<_, Vec<_>>::new();
        for slot in seats.iter().rev() {
            if let Some(seat) = self.state.seats.at(*slot) {
                by_account.entry(seat.account).or_default().push(SeatSearch::new(*slot, true));
            }
        }
        let mut searches: Vec<_> = by_account.into_values().collect();
        let mut turns: BinaryHeap<_> = (0..searches.len()).map(|at| Reverse((None, at))).collect();
        while let Some(Reverse((known, at))) = turns.pop() {
            let Some(search) = searches[at].last_mut() else { continue };
            // Shares only grow meanwhile, so an account whose place is still as known is the first.
            self.orders.refresh(&self.state);
            let place = self.place_of(search.seat);
            if place <= known && !self.place_next(now, search) {
                searches[at].pop();
            }
            turns.push(Reverse((place, at)));
        }
    }

    /// Makes one more offer to a seat, of guaranteed resources while there are any. Returns false if there is none.
    fn place_next(&mut self, now: Time, search: &mut SeatSearch) -> bool {
        loop {
            let Some((name, request)) = self.next_want(search) else {
                if search.revocable {
                    return false;
                }
                *search = SeatSearch {
                    revocable: true,
                    ..SeatSearch::new(search.seat, search.is_single)
                };
                continue;
            };
            let choice = Choice { first: Some(&name), is_single: search.is_single };
            let found = self.place_want(now, (search.seat, search.revocable), choice, &request);
            match found {
                Search::Placed => {}
                Search::Again => return true,
                Search::NotForIt => _ = search.in_vain.insert(request),
                Search::NoRoom => search.too_large = Some(request.amounts),
            }
            search.after = Some(name);
            if found == Search::Placed {
                return true;
            }
        }
    }

    fn next_want(&self, search: &SeatSearch) -> Option<(Arc<str>, Request)> {
        if !self.orders.of(search.revocable).wanting().contains(search.seat.at()) {
            return None;
        }
        let wants =
            self.state.seats.at(search.seat)?.wanted.as_ref().filter(|it| it.gang.is_none())?;
        let (name, want) = wants.waiting_after(search.after.as_ref()).find(|(_, want)| {
            search.too_large.is_none_or(|large| !large.fits_in(want.request.amounts))
                && !search.in_vain.contains(&want.request)
        })?;
        Some((Arc::clone(name), want.request.clone()))
    }

    /// Offers the best agent for one wanted thing, with room for more of them if there is.
    fn place_want(
        &mut self,
        now: Time,
        (seat, revocable): (SeatSlot, bool),
        choice: Choice<'_>,
        request: &Request,
    ) -> Search {
        if !revocable && let Some((candidate, useful)) = self.kept_for_want(seat, choice) {
            self.offer(now, candidate, useful);
            return Search::Placed;
        }
        let mut tried = SlotSet::default();
        loop {
            let agent = match self.best_for_want(seat, revocable, request, &tried) {
                Ok(agent) => agent,
                Err(search) => return search,
            };
            if self.state.agents.dirty.contains(agent) {
                // It gets its turn now, or else the request would go to an agent with a higher risk.
                self.offer_guaranteed(now, agent);
                self.offer_agent(now, agent, true);
                return Search::Again;
            }
            let candidate = Candidate { seat, agent, revocable };
            let (useful, by) = self.state.useful(candidate, choice);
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
        let mut is_first = true;
        let best = state.best_agent(revocable, (request, request.amounts), |agent| {
            let candidate = Candidate { seat, agent, revocable };
            if !revocable && state.agents.dirty.contains(agent) {
                // Its turn comes when all that are demanding have been asked.
                return false;
            }
            // The first one that fits mostly wins.
            if std::mem::take(&mut is_first) {
                self.read_agent(agent);
            }
            let may = !tried.contains(agent)
                && !state.hides(candidate, request.amounts)
                && state.has_ports(candidate, request)
                && state.is_at_right_node(candidate, request)
                && state.may_have(candidate)
                && state.beside_reservations(candidate, request.amounts) == request.amounts;
            left_out |= !may;
            may
        });
        best.ok_or(if left_out { Search::NotForIt } else { Search::NoRoom })
    }

    /// What an agent keeps for the seat's role and would do for what it wants.
    fn kept_for_want(&self, seat: SeatSlot, choice: Choice<'_>) -> Option<(Candidate, Useful)> {
        let agents = &self.state.agents;
        // The turn of those marked comes when all that are demanding have been asked.
        let mut keeping = agents.keeping().iter().filter(|at| !agents.dirty.contains(*at));
        keeping.find_map(|agent| {
            let candidate = Candidate { seat, agent, revocable: false };
            let useful = self.state.useful_kept(candidate, choice)?;
            useful
                .1
                .iter()
                .any(|placed| Some(&**placed) == choice.first)
                .then_some((candidate, useful))
        })
    }
}

// Places gangs, each on as few agents as it fits on.
//
// The offers of a gang are made once: what its framework does not accept it has to request again.
// [`crate::policy::schedule`] says how a gang gets its turn while small tasks take all that becomes free.

/// Up to this many gangs are tried each time that something is free. The others are tried when
/// capacity is reserved for them.
const MAX_GANGS_TRIED: usize = 16;

impl Machine {
    /// Places the gangs that are more entitled than everybody else who is demanding. They may have
    /// what has just become free.
    pub(crate) fn place_entitled_gangs(&mut self, now: Time) {
        if self.gangs.is_empty() {
            return;
        }
        self.state.agents.rescale();
        for revocable in [false, true] {
            // What is reserved for a gang nobody else can have for long, so it is always tried.
            let reserved = self.state.backfill.iter().filter(|(_, it)| it.revocable == revocable);
            let reserved =
                reserved.map(|(_, it)| it.seat).filter(|it| self.gangs.contains(it.at()));
            self.place_gangs(now, reserved.collect::<BTreeSet<_>>(), revocable);
            self.orders.of_mut(revocable).refresh(&self.state);
            let mut first = Vec::new();
            self.orders.of(revocable).walk(|seat| {
                if !self.gangs.contains(seat.at()) || first.len() == MAX_GANGS_TRIED {
                    return ControlFlow::Break(());
                }
                first.push(seat);
                ControlFlow::Continue(())
            });
            self.place_gangs(now, first, revocable);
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
            self.place_gangs(now, gangs, revocable);
        }
    }

    fn place_gangs(
        &mut self,
        now: Time,
        seats: impl IntoIterator<Item = SeatSlot>,
        revocable: bool,
    ) {
        let mut roomy = RoomyAgents::new();
        for seat in seats {
            let is_wanting = self.orders.of(revocable).wanting().contains(seat.at());
            if is_wanting && self.state.may_place_gang(seat, revocable, &mut roomy) {
                self.place_gang(now, seat, revocable);
            }
        }
    }

    /// Offers a gang all its places, if there are enough.
    fn place_gang(&mut self, now: Time, seat: SeatSlot, revocable: bool) {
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
