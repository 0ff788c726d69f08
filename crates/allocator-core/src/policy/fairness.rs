//! Who is next: weighted dominant-resource fairness down the tree of roles, then over persons, then over their
//! frameworks (Ghodsi et al., NSDI'11; weights and roles as in Mesos). Only roles that an operator has configured are in
//! the tree. Among persons with equal shares, the one with less past use comes first.
//!
//! What stands in order is a framework in one of its roles (`seat`).
//! The order is kept, not sorted: each role has the set of its demanding accounts and the set of the
//! roles under it with somebody demanding, both by share. What changes marks its own place as stale;
//! the places are brought up to date when somebody next asks who comes first. Promised and lent
//! resources have an order each, as not everybody may have both.

mod seats;

use crate::{
    collections::slots::SlotSet,
    model::{
        quota::UNLIMITED,
        roles::{RoleSlot, Roles, WEIGHT_ONE},
        scale::{Scale, Share},
        seat::{Seat, SeatSlot, Seats},
        slot::AccountSlot,
        state::State,
    },
};
use headroom_types::resources::Amounts;
use seats::{ByShare, Entry, Position, SeatOrder};
use smallvec::SmallVec;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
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
    /// Mostly it is marked already.
    #[inline]
    fn mark(&mut self, at: u32) {
        if !self.listed.contains(at as usize) {
            self.add(at);
        }
    }

    #[inline(never)]
    fn add(&mut self, at: u32) {
        self.listed.insert(at as usize);
        self.list.push(at);
    }

    fn take(&mut self) -> Option<u32> {
        let at = self.list.pop()?;
        self.listed.remove(at as usize);
        Some(at)
    }
}

/// In place of the slot of a seat in a queue: at equal shares, it comes after those in none.
const IN_QUEUE: u32 = u32::MAX;

/// An account's place in its role: by share, then by past use.
type AccountKey = (Share, u64, AccountSlot);

/// Which seats a walk may leave out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Skip<'a> {
    pub(crate) hidden: &'a SlotSet,
    /// Queues in which all requests are larger than this.
    pub(crate) larger_than: Amounts,
}

impl Skip<'_> {
    const NOTHING: Self = Self { hidden: &SlotSet::NONE, larger_than: UNLIMITED };
}

/// A role's place among its siblings: those that come first for their guarantee (`false`), then by
/// share.
type RoleKey = (bool, Share);

/// The order for one kind of resources.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    revocable: bool,
    scale: Scale,
    /// By role: its demanding accounts.
    accounts: Vec<BTreeSet<AccountKey>>,
    /// By account: its seats.
    seats: Vec<SeatOrder>,
    /// By account: where it is entered.
    account_keys: Vec<Option<(RoleSlot, AccountKey)>>,
    demanding_accounts: usize,
    /// By role, the root before them: the roles under it with somebody demanding. A role with roles
    /// under it stands among them itself, for its own seats.
    children: Vec<BTreeSet<(RoleKey, u32)>>,
    /// By seat: where it is entered.
    seat_keys: Vec<Option<(AccountSlot, Entry)>>,
    /// By role: as what it is entered with the one above, and its own seats with itself.
    role_keys: Vec<[Option<RoleKey>; 2]>,
    stale_seats: Stale,
    stale_accounts: Stale,
    stale_roles: Stale,
    /// Demanding seats that accept any resources, and those that said what they want.
    open: SlotSet,
    wanting: SlotSet,
}

impl Order {
    fn new(revocable: bool) -> Self {
        Self {
            revocable,
            scale: Scale::default(),
            accounts: Vec::new(),
            seats: Vec::new(),
            account_keys: Vec::new(),
            demanding_accounts: 0,
            children: vec![BTreeSet::new()],
            seat_keys: Vec::new(),
            role_keys: Vec::new(),
            stale_seats: Stale::default(),
            stale_accounts: Stale::default(),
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

    /// Whether a role with a share, or one under it, has demanding seats. Places must be up to date.
    pub(crate) fn has_demanding(&self, role: RoleSlot) -> bool {
        !self.accounts[role.at()].is_empty() || !self.children[role.at() + 1].is_empty()
    }

    /// Whether each placement may change who is next. Places must be up to date.
    pub(crate) const fn is_contended(&self) -> bool {
        self.demanding_accounts > 1
    }

    /// Enters a seat among those that accept any resources or that said what they want, or removes
    /// it. Its place is brought up to date later.
    pub(crate) fn set_demand(&mut self, slot: SeatSlot, open: bool, wanting: bool) {
        self.open.set(slot.at(), open);
        self.wanting.set(slot.at(), wanting);
        self.stale_seats.mark(slot.0);
    }

    /// Brings every place up to date.
    pub(crate) fn refresh(&mut self, state: &State) {
        let State { seats, roles, agents, accounts, .. } = state;
        if self.scale.has_drifted(agents.total()) {
            self.scale = Scale::of(agents.total());
            seats.slots().for_each(|slot| self.stale_seats.mark(slot.0));
            accounts.active().for_each(|(slot, _)| self.stale_accounts.mark(slot.0));
            roles.iter().for_each(|(slot, _)| self.stale_roles.mark(slot.0));
            self.stale_roles.mark(RoleSlot::DEFAULT.0);
        }
        if self.accounts.len() < roles.slots() {
            self.accounts.resize_with(roles.slots(), BTreeSet::new);
            self.children.resize_with(roles.slots() + 1, BTreeSet::new);
            self.role_keys.resize(roles.slots(), [None; 2]);
        }
        if self.seats.len() < accounts.slots() {
            self.seats.resize_with(accounts.slots(), SeatOrder::default);
            self.account_keys.resize(accounts.slots(), None);
        }
        while let Some(at) = self.stale_seats.take() {
            self.enter_seat(SeatSlot(at), seats);
        }
        while let Some(at) = self.stale_accounts.take() {
            self.enter_account(AccountSlot(at), state);
        }
        while let Some(at) = self.stale_roles.take() {
            self.enter_role(RoleSlot(at), roles);
        }
    }

    fn enter_seat(&mut self, slot: SeatSlot, seats: &Seats) {
        let is_in = self.open.contains(slot.at()) || self.wanting.contains(slot.at());
        let new = seats.at(slot).and_then(|seat| {
            let entry = match position(slot, seat) {
                Some(position) => Entry::Queued {
                    held: seat.held,
                    waiting: is_in.then(|| (position, seats.least(slot))),
                },
                None if is_in => Entry::Alone(self.scale.share(seat.held, WEIGHT_ONE)),
                None => return None,
            };
            Some((seat.account, entry))
        });
        if self.seat_keys.len() <= slot.at() {
            self.seat_keys.resize(slot.at() + 1, None);
        }
        let old = std::mem::replace(&mut self.seat_keys[slot.at()], new);
        if old == new {
            return;
        }
        match (old, new) {
            (Some((from, old)), Some((to, new))) if from == to => {
                self.seats[to.at()].replace(slot, Some(old), Some(new));
                self.stale_accounts.mark(to.0);
            }
            _ => {
                if let Some((from, old)) = old {
                    self.seats[from.at()].replace(slot, Some(old), None);
                    self.stale_accounts.mark(from.0);
                }
                if let Some((to, new)) = new {
                    self.seats[to.at()].replace(slot, None, Some(new));
                    self.stale_accounts.mark(to.0);
                }
            }
        }
    }

    fn account_key(&self, slot: AccountSlot, state: &State) -> AccountKey {
        let account = state.accounts.get(slot);
        // The bits of numbers that are not negative are in their order.
        (self.scale.share(account.held, WEIGHT_ONE), account.past_use.to_bits(), slot)
    }

    fn enter_account(&mut self, slot: AccountSlot, state: &State) {
        let seats = &mut self.seats[slot.at()];
        seats.queue_share = match seats.queue_held.is_zero() {
            true => 0,
            false => self.scale.share(seats.queue_held, WEIGHT_ONE),
        };
        let has_demand = !seats.is_empty();
        let role = state.accounts.get(slot).role;
        let old = self.account_keys[slot.at()];
        let stays = old.is_some() && has_demand;
        // As with roles, one that stands alone keeps its key.
        if stays && self.accounts[role.at()].len() == 1 {
            return;
        }
        let new = has_demand.then(|| (role, self.account_key(slot, state)));
        if old == new {
            return;
        }
        self.account_keys[slot.at()] = new;
        if let Some((role, key)) = old {
            self.accounts[role.at()].remove(&key);
            self.demanding_accounts -= 1;
        }
        if let Some((role, key)) = new {
            let set = &mut self.accounts[role.at()];
            set.insert(key);
            self.demanding_accounts += 1;
            if !stays && set.len() == 2 {
                set.iter().for_each(|(.., other)| self.stale_accounts.mark(other.0));
            }
        }
        if !stays {
            self.stale_roles.mark(role.0);
        }
    }

    fn enter_role(&mut self, slot: RoleSlot, roles: &Roles) {
        let role = roles.get(slot);
        let demanding = !self.accounts[slot.at()].is_empty();
        self.stand(slot.at() + 1, (slot.0, 1), role.has_children && demanding, |scale| {
            (true, scale.share(role.own, WEIGHT_ONE))
        });
        let revocable = self.revocable;
        let full = !revocable && roles.is_full(slot);
        let present = !full && (demanding || !self.children[slot.at() + 1].is_empty());
        let siblings = role.parent.map_or(0, |parent| parent.at() + 1);
        let came_or_went = self.stand(siblings, (slot.0, 0), present, |scale| {
            let in_turn = revocable || roles.with_quota == 0 || !role.comes_first();
            (in_turn, scale.share(roles.held_in_share(slot), role.weight_milli))
        });
        // Whether the one above has somebody demanding may have changed.
        if let Some(parent) = role.parent.filter(|_| came_or_went) {
            self.stale_roles.mark(parent.0);
        }
    }

    /// Enters a role among others as the `which`th of its keys; says whether it came or went.
    #[inline]
    fn stand(
        &mut self,
        among: usize,
        (role, which): (u32, usize),
        is_present: bool,
        key: impl FnOnce(&Scale) -> RoleKey,
    ) -> bool {
        let (entered, set) = (&mut self.role_keys[role as usize][which], &mut self.children[among]);
        let old = *entered;
        // One that stands alone keeps its key, however old: there is none to compare it with.
        if old.is_some() && is_present && set.len() == 1 {
            return false;
        }
        let key = is_present.then(|| key(&self.scale));
        if old == key {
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
    pub(crate) fn walk(&self, try_seat: impl FnMut(SeatSlot) -> ControlFlow<()>) {
        self.walk_some(|_| true, Skip::NOTHING, try_seat);
    }

    /// As [`Self::walk`], for `some` of the roles without one above.
    pub(crate) fn walk_some(
        &self,
        some: impl Fn(RoleSlot) -> bool,
        skip: Skip<'_>,
        mut try_seat: impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) {
        let mut try_account = |account| self.walk_account(account, skip, &mut try_seat);
        let mut roles =
            self.children[0].iter().map(|(_, role)| RoleSlot(*role)).filter(|it| some(*it));
        let _ = roles.try_for_each(|role| self.walk_role(0, role, &mut try_account));
    }

    /// The demanding accounts, the most entitled first.
    pub(crate) fn accounts(&self) -> Vec<AccountSlot> {
        let mut all = Vec::with_capacity(self.demanding_accounts);
        for (_, role) in &self.children[0] {
            let _ = self.walk_role(0, RoleSlot(*role), &mut |account| {
                all.push(account);
                ControlFlow::Continue(())
            });
        }
        all
    }

    /// The demanding seats of an account, in their order.
    pub(crate) fn seats_of(&self, account: AccountSlot) -> impl Iterator<Item = SeatSlot> {
        self.seats.get(account.at()).into_iter().flat_map(SeatOrder::iter)
    }

    /// Those of them that are batch jobs.
    pub(crate) fn queue_of(&self, account: AccountSlot) -> impl Iterator<Item = SeatSlot> {
        self.seats.get(account.at()).into_iter().flat_map(SeatOrder::queue)
    }

    /// The others.
    pub(crate) fn unqueued_of(&self, account: AccountSlot) -> impl Iterator<Item = SeatSlot> {
        self.seats.get(account.at()).into_iter().flat_map(|it| &it.alone).map(|it| it.slot())
    }

    /// Walks a role that stands in `children[among]`.
    fn walk_role(
        &self,
        among: usize,
        role: RoleSlot,
        try_account: &mut impl FnMut(AccountSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let under = role.at() + 1;
        if under == among || self.children[under].is_empty() {
            return self.accounts[role.at()].iter().try_for_each(|(.., slot)| try_account(*slot));
        }
        for (_, child) in &self.children[under] {
            self.walk_role(under, RoleSlot(*child), try_account)?;
        }
        ControlFlow::Continue(())
    }

    fn walk_account(
        &self,
        account: AccountSlot,
        skip: Skip<'_>,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let seats = &self.seats[account.at()];
        if seats.queue_may_fit(skip.larger_than) {
            return seats.iter().filter(|it| !skip.hidden.contains(it.at())).try_for_each(try_seat);
        }
        let mut left_out = 0;
        for seat in &seats.alone {
            if !skip.hidden.contains(seat.slot().at()) {
                try_seat(seat.slot())?;
                continue;
            }
            left_out += 1;
            let most = seats.alone.len() * 2 > self.open.len() + self.wanting.len();
            if left_out == MAX_EXCLUDED_IN_A_ROW && most {
                return self.walk_few(account, *seat, skip.hidden, try_seat);
            }
        }
        ControlFlow::Continue(())
    }

    /// Continues after `last`, without the excluded seats.
    fn walk_few(
        &self,
        account: AccountSlot,
        last: ByShare,
        without: &SlotSet,
        try_seat: &mut impl FnMut(SeatSlot) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let after = |last: ByShare| {
            let some = self.open.either_without(&self.wanting, without).filter_map(move |at| {
                let Some((of, Entry::Alone(share))) = self.seat_keys.get(at)? else { return None };
                (*of == account).then(|| ByShare::new(*share, SeatSlot(at as u32)))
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
        let (account, entry) = self.seat_keys.get(slot.at()).copied().flatten()?;
        let in_account = match entry {
            Entry::Alone(share) => (share, slot.0, None),
            Entry::Queued { waiting, .. } => {
                (self.seats[account.at()].queue_share, IN_QUEUE, Some(waiting?.0))
            }
        };
        let (role, key) = self.account_keys[account.at()]?;
        let mut path = RolePath::new();
        if let Some(own) = self.role_keys[role.at()][1] {
            path.push((own, role.0));
        }
        for (at, _) in roles.upwards(role) {
            path.push((self.role_keys[at.at()][0]?, at.0));
        }
        path.reverse();
        Some((path, key, in_account))
    }
}

/// Where a seat stands in its account's queue. `None`: it has a share of its own.
fn position(slot: SeatSlot, seat: &Seat) -> Option<Position> {
    Some((Reverse(seat.queue_priority?), seat.framework, slot))
}

/// The keys and slots of a seat's roles, from the root down.
type RolePath = SmallVec<[(RoleKey, u32); 2]>;

/// Its roles, its account, and its place in that.
pub(crate) type Place = (RolePath, AccountKey, (Share, u32, Option<Position>));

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

    pub(crate) fn refresh(&mut self, state: &State) {
        self.0.iter_mut().for_each(|order| order.refresh(state));
    }

    /// What a role with a share holds or is guaranteed has changed.
    pub(crate) fn holdings_changed(&mut self, role: RoleSlot, roles: &Roles) {
        roles.upwards(role).for_each(|(slot, _)| self.role_changed(slot));
    }

    pub(crate) fn account_changed(&mut self, account: AccountSlot) {
        self.0.iter_mut().for_each(|order| order.stale_accounts.mark(account.0));
    }

    pub(crate) fn seat_changed(&mut self, seat: SeatSlot) {
        self.0.iter_mut().for_each(|order| order.stale_seats.mark(seat.0));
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
        let seats = self.seats.slots().filter_map(|slot| self.seats.at(slot));
        for seat in seats.filter(|seat| seat.queue_priority.is_some()) {
            let held = queues.entry(seat.account).or_default();
            *held = held.plus(seat.held);
        }
        let share = |held| order.scale.share(held, WEIGHT_ONE);
        let place = |slot: SeatSlot| {
            let seat = self.seats.at(slot)?;
            let in_account = match position(slot, seat) {
                Some(position) => (share(*queues.get(&seat.account)?), IN_QUEUE, Some(position)),
                None => (share(seat.held), slot.0, None),
            };
            let role = self.roles.share_of(seat.role);
            let mut path = Vec::new();
            if self.roles.get(role).has_children {
                path.push(((true, share(self.roles.get(role).own)), role.0));
            }
            for (at, role) in self.roles.upwards(role) {
                if !order.revocable && self.roles.is_full(at) {
                    return None;
                }
                let in_turn = order.revocable || !role.comes_first();
                let held = self.roles.held_in_share(at);
                path.push(((in_turn, order.scale.share(held, role.weight_milli)), at.0));
            }
            path.reverse();
            Some(((path, order.account_key(seat.account, self), in_account), slot))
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
        order.seats.resize_with(3, SeatOrder::default);
        order.accounts = (0..3).map(|at| [(0, 0, AccountSlot(at))].into()).collect();
        order.children.resize_with(4, BTreeSet::new);
        order.children[0] = [((true, 1), 1), ((true, 2), 0), ((true, 2), 2)].into();
        for (at, share) in shares.iter().enumerate() {
            let role = if at % 8 == 7 { 1 + at / 8 % 2 } else { 0 };
            order.seats[role].replace(SeatSlot(at as u32), None, Some(Entry::Alone(*share)));
            order.seat_keys.push(Some((AccountSlot(role as u32), Entry::Alone(*share))));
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
            order.walk_some(|_| true, Skip { hidden: &without, ..Skip::NOTHING }, |seat| {
                some.push(seat);
                if some.len() < enough { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            all.retain(|seat| !without.contains(seat.at()));
            all.truncate(enough);
            prop_assert_eq!(some, all);
        }
    }
}
