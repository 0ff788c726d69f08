//! Each person's fair share of one kind of resource: guaranteed or lent.
//!
//! All there is of it is split down the tree of roles by their weights, and equally among the persons of a role.
//! Only those count who hold some, or wait for some that they could get. It does not depend on how much they ask for, so a
//! preemption changes nobody's fair share, and cannot be undone by the next one.

use crate::model::{
    accounts::Account,
    roles::WEIGHT_ONE,
    scale::Scale,
    slot::{AccountSlot, RoleSlot},
    state::State,
};
use headroom_types::resources::Amounts;

/// Shares that differ by less are equal: thousandths of a CPU do not divide evenly.
const ROUNDING: f64 = 1e-9;

#[derive(Clone, Copy, Debug, Default)]
struct Holder {
    /// A part of the whole. 0: the account neither holds nor waits.
    fair: f64,
    of_kind: Amounts,
    /// Of both kinds.
    held: Amounts,
}

/// By account. A plan changes what they hold as it goes.
#[derive(Clone, Debug)]
pub(crate) struct FairShares {
    scale: Scale,
    holders: Vec<Holder>,
}

impl FairShares {
    /// `waits`: whether an account that holds none of this kind waits for some.
    pub(crate) fn of(state: &State, revocable: bool, waits: impl Fn(AccountSlot) -> bool) -> Self {
        let mut counts = vec![false; state.accounts.slots()];
        let of_kind = |it: &Account| if revocable { it.lent } else { it.held.minus(it.lent) };
        let mut pool = state.agents.columns(revocable).total();
        let mut persons = vec![0_u32; state.roles.slots()];
        for (slot, account) in state.accounts.active() {
            counts[slot.at()] = !of_kind(account).is_zero() || waits(slot);
            persons[account.role.at()] += u32::from(counts[slot.at()]);
            pool = pool.plus(of_kind(account));
        }
        let parts = parts_of_roles(state, &persons);
        let mut holders = vec![Holder::default(); counts.len()];
        for (slot, account) in state.accounts.active() {
            let role = account.role.at();
            let fair = if counts[slot.at()] { parts[role] / f64::from(persons[role]) } else { 0.0 };
            holders[slot.at()] = Holder { fair, of_kind: of_kind(account), held: account.held };
        }
        Self { scale: Scale::of(pool), holders }
    }

    pub(crate) fn fair(&self, account: AccountSlot) -> f64 {
        self.holders[account.at()].fair
    }

    /// The dominant share of these amounts in the whole.
    pub(crate) fn share(&self, amounts: Amounts) -> f64 {
        self.scale.part(amounts)
    }

    pub(crate) fn of_kind(&self, account: AccountSlot) -> Amounts {
        self.holders[account.at()].of_kind
    }

    pub(crate) fn held(&self, account: AccountSlot) -> Amounts {
        self.holders[account.at()].held
    }

    /// Orders accounts by how much of their fair shares they hold.
    pub(crate) fn rank(&self, account: AccountSlot) -> u64 {
        // The bits of numbers that are not negative are in their order.
        (self.share(self.of_kind(account)) / self.fair(account).max(ROUNDING)).to_bits()
    }

    /// Whether an account with so much would be above its fair share.
    pub(crate) fn exceeds(&self, account: AccountSlot, amounts: Amounts) -> bool {
        self.share(amounts) > self.fair(account) + ROUNDING
    }

    /// Whether it would be below.
    pub(crate) fn falls_short(&self, account: AccountSlot, amounts: Amounts) -> bool {
        self.share(amounts) < self.fair(account) - ROUNDING
    }

    /// Whether the first account with its amounts would have no more of its fair share than the second with its own.
    pub(crate) fn is_no_richer(
        &self,
        one: (AccountSlot, Amounts),
        other: (AccountSlot, Amounts),
    ) -> bool {
        self.share(one.1) * self.fair(other.0)
            <= (self.share(other.1) + ROUNDING) * self.fair(one.0)
    }

    pub(crate) fn add(&mut self, account: AccountSlot, amounts: Amounts) {
        let holder = &mut self.holders[account.at()];
        holder.of_kind = holder.of_kind.plus(amounts);
        holder.held = holder.held.plus(amounts);
    }

    pub(crate) fn remove(&mut self, account: AccountSlot, amounts: Amounts) {
        let holder = &mut self.holders[account.at()];
        holder.of_kind = holder.of_kind.minus(amounts);
        holder.held = holder.held.minus(amounts);
    }
}

/// By role: the part of the whole that its own `persons` get together. Beside the roles under it, they have weight 1.
fn parts_of_roles(state: &State, persons: &[u32]) -> Vec<f64> {
    let roles = &state.roles;
    let with_persons =
        || (0..persons.len()).filter(|at| persons[*at] > 0).map(|at| RoleSlot(at as u32));
    let under = |parent: Option<RoleSlot>| parent.map_or(0, |parent| parent.at() + 1);
    let mut weights_under = vec![0; persons.len() + 1];
    let mut is_counted = vec![false; persons.len()];
    for slot in with_persons() {
        weights_under[under(Some(slot))] += WEIGHT_ONE;
        for (at, role) in roles.upwards(slot) {
            if !std::mem::replace(&mut is_counted[at.at()], true) {
                weights_under[under(role.parent)] += role.weight_milli;
            }
        }
    }
    let part = |weight: u64, parent| weight as f64 / weights_under[under(parent)] as f64;
    let mut parts = vec![0.0; persons.len()];
    for slot in with_persons() {
        let of_role: f64 =
            roles.upwards(slot).map(|(_, it)| part(it.weight_milli, it.parent)).product();
        parts[slot.at()] = of_role * part(WEIGHT_ONE, Some(slot));
    }
    parts
}
