//! Who is next: weighted dominant-resource fairness down the tree of roles, then over frameworks
//! (Ghodsi et al., NSDI'11; weights and tree as in Mesos).
//!
//! What stands in order is a framework in one of its roles (`seat`).
//! The order is kept, not sorted: each role has the set of its demanding seats and the set of the
//! roles under it with somebody demanding, both by share. What changes marks its own place as stale;
//! the places are brought up to date when somebody next asks who comes first. Promised and lent
//! resources have an order each, as not everybody may have both.

mod queues;

use crate::{
    amounts::{
        resources::Amounts,
        scale::{Scale, Share},
        slots::SlotSet,
    },
    model::{
        roles::{MAX_DEPTH, RoleSlot, Roles, WEIGHT_ONE},
        seat::{MAX_SEATS, Seat, SeatSlot, Seats},
        state::State,
    },
};
use queues::{Queues, Rank};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::ControlFlow,
};

/// After this many excluded seats in a row, the search goes over the others only.
const MAX_EXCLUDED_IN_A_ROW: usize = 16;

/// What is to be brought up to date, each once.
#[derive(Clone, Debug, Default)]
struct Stale {
    list: Vec<u32>,
    listed: SlotSet,
}

impl Stale {
    fn mark(&mut self, at: u32) {
        if self.listed.insert(at as usize) {
            self.list.push(at);
        }
    }

    fn take(&mut self) -> Option<u32> {
        let at = self.list.pop()?;
        self.listed.remove(at as usize);
        Some(at)
    }
}

/// A seat's share and slot as one number: sets of those are half as large, and compare at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ByShare(u64);

/// Bits of the slot; a share takes less than those above, as nobody holds more than all there is
/// promised and once more as lent.
const SLOT_BITS: u32 = 16;

const _: () = assert!(MAX_SEATS <= 1 << SLOT_BITS, "a seat's slot has 16 bits");

impl ByShare {
    fn new(share: Share, slot: u32) -> Self {
        Self(share.min(u64::MAX >> SLOT_BITS) << SLOT_BITS | u64::from(slot))
    }

    fn enter(self, queue: &mut VecDeque<Self>) {
        match queue.back().is_none_or(|last| *last < self) {
            true => queue.push_back(self),
            false => queue.insert(queue.partition_point(|other| *other < self), self),
        }
    }

    fn leave(self, queue: &mut VecDeque<Self>) {
        if queue.pop_front_if(|first| *first == self).is_none() {
            queue.remove(queue.partition_point(|other| *other < self));
        }
    }

    const fn share(self) -> Share {
        self.0 >> SLOT_BITS
    }

    const fn slot(self) -> SeatSlot {
        SeatSlot((self.0 & ((1 << SLOT_BITS) - 1)) as u32)
    }
}

/// In place of the slot of a seat in a queue: at equal shares, it comes after those in none.
const IN_QUEUE: u32 = u32::MAX;

/// A role's place among its siblings: those that come first for their guarantee (`false`), then by
/// share.
type RoleKey = (bool, Share);

/// The order for one kind of resources.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    revocable: bool,
    scale: Scale,
    /// By role: its demanding seats, by share and slot.
    /// Mostly the first one gets an offer and becomes the last, which a queue does at once.
    seats: Vec<VecDeque<ByShare>>,
    /// The seats that are in a queue, and not in `seats`.
    queues: Queues,
    /// By role, the root before them: the roles under it with somebody demanding. A role with roles
    /// under it stands among them itself, for its own seats.
    children: Vec<BTreeSet<(RoleKey, u32)>>,
    /// By seat: where it is entered.
    seat_keys: Vec<Option<(RoleSlot, Share)>>,
    /// By role: as what it is entered with the one above, and its own seats with itself.
    role_keys: Vec<[Option<RoleKey>; 2]>,
    stale_seats: Stale,
    stale_roles: Stale,
    /// Hungry seats that accept any resources, and those that said what they want.
    open: SlotSet,
    wanting: SlotSet,
}

impl Order {
    fn new(revocable: bool) -> Self {
        Self {
            revocable,
            scale: Scale::default(),
            seats: Vec::new(),
            queues: Queues::default(),
            children: vec![BTreeSet::new()],
            seat_keys: Vec::new(),
            role_keys: Vec::new(),
            stale_seats: Stale::default(),
            stale_roles: Stale::default(),
            open: SlotSet::default(),
            wanting: SlotSet::default(),
        }
    }

    /// Whether nobody could have any, limits apart.
    pub(crate) const fn is_empty(&self) -> bool {
        self.open.is_empty() && self.wanting.is_empty()
    }

    pub(crate) const fn open(&self) -> &SlotSet {
        &self.open
    }

    pub(crate) const fn wanting(&self) -> &SlotSet {
        &self.wanting
    }

    /// Whether a role, or one under it, has demanding seats. Places must be up to date.
    pub(crate) fn has_demanding(&self, role: RoleSlot) -> bool {
        self.has_waiting_seats(role) || !self.children[role.at() + 1].is_empty()
    }

    fn has_waiting_seats(&self, role: RoleSlot) -> bool {
        !self.seats[role.at()].is_empty() || self.queues.has_waiting(role)
    }

    /// Enters a seat among those that accept any resources or that said what they want, or removes
    /// it. Its place and that of its `role` are brought up to date later.
    pub(crate) fn set_demand(
        &mut self,
        slot: SeatSlot,
        role: Option<RoleSlot>,
        open: bool,
        wanting: bool,
    ) {
        self.open.set(slot.at(), open);
        self.wanting.set(slot.at(), wanting);
        self.stale_seats.mark(slot.0);
        role.into_iter().for_each(|role| self.stale_roles.mark(role.0));
    }

    /// Brings every place up to date.
    pub(crate) fn refresh(&mut self, state: &State) {
        let State { seats, roles, agents, .. } = state;
        if self.scale.has_drifted(agents.total()) {
            self.scale = Scale::of(agents.total());
            seats.slots().for_each(|slot| self.stale_seats.mark(slot.0));
            roles.iter().for_each(|(slot, _)| self.stale_roles.mark(slot.0));
        }
        if self.seats.len() < roles.slots() {
            self.seats.resize_with(roles.slots(), VecDeque::new);
            self.children.resize_with(roles.slots() + 1, BTreeSet::new);
            self.role_keys.resize(roles.slots(), [None; 2]);
        }
        while let Some(at) = self.stale_seats.take() {
            self.enter_seat(SeatSlot(at), seats);
        }
        while let Some(at) = self.stale_roles.take() {
            self.enter_role(RoleSlot(at), roles);
        }
    }

    fn enter_seat(&mut self, slot: SeatSlot, seats: &Seats) {
        let is_in = self.open.contains(slot.at()) || self.wanting.contains(slot.at());
        let changed = self.queues.update(slot, seats.at(slot), is_in, &self.scale);
        changed.into_iter().flatten().for_each(|role| self.stale_roles.mark(role.0));
        let seat = seats.at(slot).filter(|seat| is_in && seat.queue.is_none());
        let place = seat.map(|of| (of.role, self.scale.share(of.held, WEIGHT_ONE)));
        if self.seat_keys.len() <= slot.at() {
            self.seat_keys.resize(slot.at() + 1, None);
        }
        let old = std::mem::replace(&mut self.seat_keys[slot.at()], place);
        if old == place {
            return;
        }
        if let Some((role, share)) = old {
            ByShare::new(share, slot.0).leave(&mut self.seats[role.at()]);
            if self.seats[role.at()].is_empty() {
                self.stale_roles.mark(role.0);
            }
        }
        if let Some((role, share)) = place {
            if self.seats[role.at()].is_empty() {
                self.stale_roles.mark(role.0);
            }
            ByShare::new(share, slot.0).enter(&mut self.seats[role.at()]);
        }
    }

    fn enter_role(&mut self, slot: RoleSlot, roles: &Roles) {
        let role = roles.get(slot);
        let demanding = self.has_waiting_seats(slot);
        let own = (role.has_children && demanding)
            .then(|| (true, self.scale.share(role.own, WEIGHT_ONE)));
        self.stand(slot.at() + 1, slot.0, 1, own);
        let full = !self.revocable && roles.is_full(slot);
        let present = !full && (demanding || !self.children[slot.at() + 1].is_empty());
        let in_turn = self.revocable || roles.with_quota == 0 || !role.comes_first();
        let siblings = role.parent.map_or(0, |parent| parent.at() + 1);
        let key = present.then(|| (in_turn, self.scale.share(role.held, role.weight_milli)));
        let came_or_went = self.stand(siblings, slot.0, 0, key);
        // Whether the one above has somebody demanding may have changed.
        if let Some(parent) = role.parent.filter(|_| came_or_went) {
            self.stale_roles.mark(parent.0);
        }
    }

    /// Enters a role among others as the `which`th of its keys; says whether it came or went.
    fn stand(&mut self, among: usize, role: u32, which: usize, key: Option<RoleKey>) -> bool {
        let (entered, set) = (&mut self.role_keys[role as usize][which], &mut self.children[among]);
        let old = *entered;
        // One that stands alone keeps its key, however old: there is none to compare it with.
        if old == key || old.is_some() && key.is_some() && set.len() == 1 {
            return false;
        }
        *entered = key;
        if let Some(old) = old {
            set.remove(&(old, role));
        }
        if let Some(key) = key {
            set.insert((key, role));
            if old.is_none() && set.len() == 2 {
                set.iter().for_each(|(_, other)| self.stale_roles.mark(*other));
            }
        }
        old.is_some() != key.is_some()
    }

    /// Shows all who are demanding, the most entitled first, until `try_seat` has seen enough.
    pub(crate) fn walk(&self, mut try_seat: impl FnMut(SeatSlot) -> ControlFlow<()>) {
        let _ = self.walk_under(0, &SlotSet::NONE, &mut try_seat);
    }

    /// As [`Self::walk`], except for the seats in `without`.
    pub(crate) fn walk_without(
        &self,
        without: &SlotSet,
        mut try_seat: impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) {
        let _ = self.walk_under(0, without, &mut try_seat);
    }

    /// As [`Self::walk_without`], for `some` of the roles without one above.
    pub(crate) fn walk_some(
        &self,
        some: impl Fn(RoleSlot) -> bool,
        without: &SlotSet,
        mut try_seat: impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) {
        let roles = self.children[0].iter().map(|(_, role)| RoleSlot(*role));
        let _ = roles.filter(|role| some(*role)).try_for_each(|role| {
            let under = role.at() + 1;
            if self.children[under].is_empty() {
                self.walk_role(role, without, &mut try_seat)
            } else {
                self.walk_under(under, without, &mut try_seat)
            }
        });
    }

    fn walk_under(
        &self,
        at: usize,
        without: &SlotSet,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        for (_, role) in &self.children[at] {
            let under = *role as usize + 1;
            if under == at || self.children[under].is_empty() {
                self.walk_role(RoleSlot(*role), without, try_seat)?;
            } else {
                self.walk_under(under, without, try_seat)?;
            }
        }
        ControlFlow::Continue(())
    }

    fn walk_role(
        &self,
        role: RoleSlot,
        without: &SlotSet,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if self.queues.has_waiting(role) {
            return self.walk_with_queues(role, without, try_seat);
        }
        let mut left_out = 0;
        for seat in &self.seats[role.at()] {
            if !without.contains(seat.slot().at()) {
                try_seat(seat.slot())?;
                continue;
            }
            left_out += 1;
            let most = self.seats[role.at()].len() * 2 > self.open.len() + self.wanting.len();
            if left_out == MAX_EXCLUDED_IN_A_ROW && most {
                return self.walk_few(role, *seat, without, try_seat);
            }
        }
        ControlFlow::Continue(())
    }

    fn walk_with_queues(
        &self,
        role: RoleSlot,
        without: &SlotSet,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut queued = self.queues.of_role(role).peekable();
        let mut others = self.seats[role.at()].iter().peekable();
        let merged = std::iter::from_fn(|| {
            let first = queued.peek().map(|(share, _)| *share);
            let other = others.next_if(|seat| first.is_none_or(|share| seat.share() <= share));
            other.map(|seat| seat.slot()).or_else(|| Some(queued.next()?.1))
        });
        merged.filter(|slot| !without.contains(slot.at())).try_for_each(try_seat)
    }

    /// Continues after `last`, without the excluded seats.
    fn walk_few(
        &self,
        role: RoleSlot,
        last: ByShare,
        without: &SlotSet,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let after = |last: ByShare| {
            let some = self.open.either_without(&self.wanting, without).filter_map(move |at| {
                let (of, share) = (*self.seat_keys.get(at)?)?;
                (of == role).then(|| ByShare::new(share, at as u32))
            });
            some.filter(move |seat| *seat > last)
        };
        // Mostly the first takes all there is.
        let Some(first) = after(last).min() else { return ControlFlow::Continue(()) };
        try_seat(first.slot())?;
        let mut rest: Vec<_> = after(first).collect();
        rest.sort_unstable();
        rest.into_iter().try_for_each(|seat| try_seat(seat.slot()))
    }

    /// A seat's place: where two differ first, there the lesser comes first. `None`: it has none,
    /// because it may have nothing or its role is full.
    pub(crate) fn place(&self, slot: SeatSlot, roles: &Roles) -> Option<Place> {
        let (role, share, tie, rank) = match self.queues.place(slot) {
            Some((role, share, rank)) => (role, share, IN_QUEUE, Some(rank)),
            None => (*self.seat_keys.get(slot.at())?).map(|it| (it.0, it.1, slot.0, None))?,
        };
        let mut place = [((false, 0), 0); MAX_DEPTH + 2];
        let mut depth = 0;
        place[depth] = ((false, share), tie);
        if let Some(own) = self.role_keys[role.at()][1] {
            depth += 1;
            place[depth] = (own, role.0);
        }
        for (at, _) in roles.upwards(role) {
            depth += 1;
            place[depth] = (self.role_keys[at.at()][0]?, at.0);
        }
        place[..=depth].reverse();
        Some((place, rank))
    }
}

/// From the root down: a role's key and slot at each step, the seat's last.
pub(crate) type Place = ([(RoleKey, u32); MAX_DEPTH + 2], Option<Rank>);

/// The orders for promised and for lent resources.
#[derive(Clone, Debug)]
pub(crate) struct Orders([Order; 2]);

impl Default for Orders {
    fn default() -> Self {
        Self([Order::new(false), Order::new(true)])
    }
}

impl Orders {
    pub(crate) fn of(&self, revocable: bool) -> &Order {
        &self.0[usize::from(revocable)]
    }

    pub(crate) fn of_mut(&mut self, revocable: bool) -> &mut Order {
        &mut self.0[usize::from(revocable)]
    }

    /// What a role, and perhaps one of its seats, holds or is guaranteed has changed.
    pub(crate) fn holdings_changed(
        &mut self,
        seat: Option<SeatSlot>,
        role: RoleSlot,
        roles: &Roles,
    ) {
        for order in &mut self.0 {
            if let Some(seat) = seat {
                order.stale_seats.mark(seat.0);
            }
            roles.upwards(role).for_each(|(slot, _)| order.stale_roles.mark(slot.0));
        }
    }

    /// A role's weight has changed, or it has a role under it now.
    pub(crate) fn role_changed(&mut self, role: RoleSlot) {
        self.0.iter_mut().for_each(|order| order.stale_roles.mark(role.0));
    }
}

impl State {
    /// Who may have resources of this kind, the most entitled first, by sorting them all.
    #[must_use]
    pub(crate) fn sorted(&self, order: &Order) -> Vec<SeatSlot> {
        let members = self.seats.slots().filter(|slot| {
            let seat = self.seats.at(*slot);
            seat.is_some_and(|seat| seat.has_demand() && self.takes(seat, order.revocable))
        });
        let mut queues = BTreeMap::<_, Amounts>::new();
        for seat in self.seats.slots().filter_map(|slot| self.seats.at(slot)) {
            let held =
                seat.queue.as_ref().map(|it| queues.entry((seat.role, &it.name)).or_default());
            held.into_iter().for_each(|held| *held = held.plus(seat.held));
        }
        let place = |slot: SeatSlot| {
            let seat = self.seats.at(slot)?;
            let (roles, role) = (&self.roles, self.roles.get(seat.role));
            let queue = seat.queue.as_ref().and_then(|it| queues.get(&(seat.role, &it.name)));
            let (held, tie) = queue.map_or((seat.held, slot.0), |held| (*held, IN_QUEUE));
            let mut place = vec![((false, order.scale.share(held, WEIGHT_ONE)), tie)];
            if role.has_children {
                let own = order.scale.share(role.own, WEIGHT_ONE);
                place.push(((true, own), seat.role.0));
            }
            for (at, role) in roles.upwards(seat.role) {
                if !order.revocable && roles.is_full(at) {
                    return None;
                }
                let in_turn = order.revocable || !role.comes_first();
                place.push(((in_turn, order.scale.share(role.held, role.weight_milli)), at.0));
            }
            place.reverse();
            Some(((place, order.queues.place(slot).map(|(.., rank)| rank)), slot))
        };
        let mut places: Vec<_> = members.filter_map(place).collect();
        places.sort_unstable();
        places.into_iter().map(|(_, slot)| slot).collect()
    }
}

impl State {
    /// Whether a seat's framework may get resources of this kind now.
    pub(crate) fn takes(&self, seat: &Seat, revocable: bool) -> bool {
        self.accepts(seat, revocable) && (!revocable || self.may_lend_to(seat.role))
    }

    /// Whether a seat's framework is there and accepts resources of this kind.
    pub(crate) fn accepts(&self, seat: &Seat, revocable: bool) -> bool {
        let framework = self.frameworks.at(seat.framework_slot);
        framework.is_some_and(|framework| {
            framework.connected
                && framework.takes(revocable, self.roles.is_opportunistic(seat.role))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// An order of seats in one large and two small roles, their shares as given.
    fn order(shares: &[u64]) -> Order {
        let mut order = Order::new(false);
        order.seats.resize_with(3, VecDeque::new);
        order.children.resize_with(4, BTreeSet::new);
        order.children[0] = [((true, 1), 1), ((true, 2), 0), ((true, 2), 2)].into();
        for (at, share) in shares.iter().enumerate() {
            let role = if at % 8 == 7 { 1 + at / 8 % 2 } else { 0 };
            ByShare::new(*share, at as u32).enter(&mut order.seats[role]);
            order.seat_keys.push(Some((RoleSlot(role as u32), *share)));
            (if at % 3 == 0 { &mut order.wanting } else { &mut order.open }).insert(at);
        }
        order
    }

    proptest! {
        #[test]
        fn those_left_out_are_passed_over_and_the_order_stays(
            shares in prop::collection::vec(0u64..20, 1..200),
            hidden in prop::collection::vec(0u8..10, 200),
            most in 0u8..10,
            enough in 1usize..200,
        ) {
            let order = order(&shares);
            let without: SlotSet = (0..shares.len()).filter(|at| hidden[*at] < most).collect();
            let (mut all, mut some) = (Vec::new(), Vec::new());
            order.walk(|seat| {
                all.push(seat);
                ControlFlow::Continue(())
            });
            prop_assert_eq!(all.len(), shares.len());
            order.walk_without(&without, |seat| {
                some.push(seat);
                if some.len() < enough { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            all.retain(|seat| !without.contains(seat.at()));
            all.truncate(enough);
            prop_assert_eq!(some, all);
        }
    }
}
