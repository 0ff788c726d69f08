//! What counts for a role's quota, and what its quota leaves.

use super::{Role, RoleSlot, Roles};
use crate::model::{
    minimum::SMALLEST,
    quota::{Quota, UNLIMITED},
};
use headroom_types::{
    reservation::{Parts, Tag},
    resources::{Amounts, Resources},
};

/// Why released resources of a role may lead to more offers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LetGo {
    /// A limit kept something from it or those under it.
    pub(crate) limit: bool,
    /// It has less than it is guaranteed.
    pub(crate) guarantee: bool,
}

impl std::ops::BitOrAssign for LetGo {
    fn bitor_assign(&mut self, other: Self) {
        self.limit |= other.limit;
        self.guarantee |= other.guarantee;
    }
}

impl Role {
    /// Consumption as quota counts it: promised resources in tasks and offers, and idle
    /// reservations.
    #[must_use]
    pub fn consumed(&self) -> Amounts {
        self.promised.plus(self.reserved_and_idle()).plus(self.adopted)
    }

    pub(crate) fn reserved_and_idle(&self) -> Amounts {
        self.reserved.minus(self.drawn)
    }

    /// What its limit leaves.
    pub(crate) fn left(&self) -> Amounts {
        self.quota.limit.minus(self.consumed())
    }

    /// Whether that is too little for an offer.
    pub(crate) fn leaves_nothing(&self) -> bool {
        self.quota.limit != UNLIMITED && !SMALLEST.fits_in(self.left())
    }

    /// What has to be kept free for it: what its own guarantee lacks, or those of the roles under it
    /// together if that is more. Others under it may have taken more than their part.
    pub(crate) fn lacks(&self) -> Amounts {
        self.quota.guarantee.minus(self.consumed()).max(self.lacked_below)
    }

    /// Whether it is served before others: it lacks CPUs and memory, or one of them if it is
    /// guaranteed no other. A role that leaves a guaranteed kind unused would come first for ever if
    /// that were enough (MESOS-6432). What it lacks is kept free for it in any case.
    pub(crate) fn comes_first(&self) -> bool {
        let (guaranteed, lacks) = (self.quota.guarantee, self.lacks());
        let is_met = |of: fn(Amounts) -> u64| of(guaranteed) > 0 && of(lacks) == 0;
        self.lacks_work() && !is_met(Amounts::cpus_milli) && !is_met(Amounts::memory_milli_mib)
    }

    /// Whether guaranteed CPUs or memory are kept free for it until its turn comes.
    pub(crate) fn lacks_in_turn(&self) -> bool {
        self.lacks_work() && !self.comes_first()
    }

    /// Whether guaranteed CPUs or memory are kept free for it.
    pub(crate) fn lacks_work(&self) -> bool {
        let lacks = self.lacks();
        lacks.cpus_milli() > 0 || lacks.memory_milli_mib() > 0
    }
}

impl Roles {
    /// Adds to what a role and those above it hold. `reserved`: the reserved part of it.
    pub(crate) fn hold(
        &mut self,
        slot: RoleSlot,
        amounts: Amounts,
        reserved: &Parts,
        revocable: bool,
    ) {
        self.change(slot, |role| {
            role.held = role.held.plus(amounts);
            role.promised = if revocable { role.promised } else { role.promised.plus(amounts) };
        });
        for (slot, part) in self.kept_for(reserved) {
            self.change(slot, |role| role.drawn = role.drawn.plus(part));
        }
        if !revocable && self.is_adopted(slot) {
            let unreserved = amounts.minus(reserved.sum().amounts);
            self.change(RoleSlot::DEFAULT, |role| role.adopted = role.adopted.plus(unreserved));
        }
    }

    /// Whether a role counts for a quota of `*`, although it is another one.
    fn is_adopted(&self, slot: RoleSlot) -> bool {
        self.with_quota > 0
            && slot != RoleSlot::DEFAULT
            && self.get(RoleSlot::DEFAULT).quota != Quota::default()
            && self.share_of(slot) == RoleSlot::DEFAULT
    }

    pub(crate) fn adopted_anew(&self) -> Amounts {
        if self.get(RoleSlot::DEFAULT).quota == Quota::default() {
            return Amounts::ZERO;
        }
        let adopted =
            self.iter().filter(|(slot, role)| role.parent.is_none() && self.is_adopted(*slot));
        adopted.fold(Amounts::ZERO, |sum, (_, role)| sum.plus(role.promised.minus(role.drawn)))
    }

    pub(super) fn recount_adopted(&mut self) {
        let adopted = self.adopted_anew();
        self.change(RoleSlot::DEFAULT, |role| role.adopted = adopted);
    }

    /// Takes from it; says what may be offered again because of that.
    pub(crate) fn release(
        &mut self,
        slot: RoleSlot,
        amounts: Amounts,
        reserved: &Parts,
        revocable: bool,
    ) -> LetGo {
        // Idle reservations first: they count before and after.
        for (slot, part) in self.kept_for(reserved) {
            self.change(slot, |role| role.drawn = role.drawn.minus(part));
        }
        let mut let_go = self.change(slot, |role| {
            role.held = role.held.minus(amounts);
            role.promised = if revocable { role.promised } else { role.promised.minus(amounts) };
        });
        if !revocable && self.is_adopted(slot) {
            let unreserved = amounts.minus(reserved.sum().amounts);
            let_go |= self
                .change(RoleSlot::DEFAULT, |role| role.adopted = role.adopted.minus(unreserved));
        }
        let_go
    }

    /// Counts what an agent keeps for roles from now on.
    pub(crate) fn reserve(&mut self, parts: &Parts) {
        for (slot, part) in self.kept_for(parts) {
            self.change(slot, |role| role.reserved = role.reserved.plus(part));
        }
    }

    /// Does not count it any more; says what may be offered because of that.
    pub(crate) fn unreserve(&mut self, parts: &Parts) -> LetGo {
        let mut let_go = LetGo::default();
        for (slot, part) in self.kept_for(parts) {
            let_go |= self.change(slot, |role| role.reserved = role.reserved.minus(part));
        }
        let_go
    }

    /// For which roles parts are kept. Where [`crate::model::roles::MAX_ROLES`] left a role unknown, they
    /// count for the nearest above it.
    pub(crate) fn kept_for(&self, parts: &Parts) -> Vec<(RoleSlot, Amounts)> {
        if parts.is_empty() {
            return Vec::new();
        }
        let of = |(tag, part): (&Tag, &Resources)| Some((self.nearest(tag.role()?)?, part.amounts));
        parts.iter().filter_map(of).collect()
    }

    /// Changes a role and all above it; says what may be offered because they consume less.
    fn change(&mut self, slot: RoleSlot, change: impl Fn(&mut Role)) -> LetGo {
        let (mut next, mut let_go) = (Some(slot), LetGo::default());
        let mut below = (Amounts::ZERO, Amounts::ZERO);
        // Without quotas nothing lacks, and nothing is held back.
        while self.with_quota == 0
            && let Some(at) = next
        {
            let role = self.get_mut(at);
            change(role);
            next = role.parent;
        }
        while let Some(at) = next {
            let role = self.get_mut(at);
            let (before, lacked, was_full) = (role.consumed(), role.lacks(), role.leaves_nothing());
            let was_in_turn = role.lacks_in_turn();
            role.lacked_below = role.lacked_below.minus(below.0).plus(below.1);
            change(role);
            next = role.parent;
            let less = !before.fits_in(role.consumed());
            let (lacks, is_in_turn) = (role.lacks(), role.lacks_in_turn());
            below = (lacked, lacks);
            let_go.limit |= less && (was_full || std::mem::take(&mut role.held_back));
            if next.is_none() {
                let_go.guarantee = less && lacks != lacked;
                self.unmet = self.unmet.minus(lacked).plus(lacks);
                self.count_in_turn(was_in_turn, is_in_turn);
            }
        }
        let_go
    }

    /// Gives a role a quota.
    pub(crate) fn set_quota(&mut self, slot: RoleSlot, quota: Quota) {
        let top = self.upwards(slot).last().map_or(slot, |(at, _)| at);
        let was_in_turn = self.get(top).lacks_in_turn();
        let role = self.get_mut(slot);
        let mut lacked = role.lacks();
        let old = std::mem::replace(&mut role.quota, quota);
        role.held_back = false;
        let mut lacks = role.lacks();
        let mut next = role.parent;
        while let Some(above) = next {
            let role = self.get_mut(above);
            let before = role.lacks();
            role.lacked_below = role.lacked_below.minus(lacked).plus(lacks);
            (lacked, lacks, next) = (before, role.lacks(), role.parent);
        }
        self.unmet = self.unmet.minus(lacked).plus(lacks);
        self.count_in_turn(was_in_turn, self.get(top).lacks_in_turn());
        let counts = |quota: Quota| usize::from(quota != Quota::default());
        self.with_quota = self.with_quota + counts(quota) - counts(old);
    }

    fn count_in_turn(&mut self, was: bool, is: bool) {
        self.lacking_in_turn = self.lacking_in_turn + usize::from(is) - usize::from(was);
    }
}
