//! How much a role may be offered by its own quota and those of others.
//!
//! Guarantees come before fair shares: resources that a guarantee still lacks are withheld from
//! others.

use crate::{
    model::{
        quota::{Quota, UNLIMITED},
        roles::{RoleSlot, Roles},
    },
    policy::limits::Limited,
};
use headroom_types::resources::Amounts;

/// Who kept an offer small or away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeldBackBy {
    /// The limit in this role's quota.
    Limit(RoleSlot),
    /// A limit that counts lent resources too.
    Total(Limited),
    /// The guarantees of others.
    Guarantees,
}

impl Roles {
    /// Whether a role's limit leaves no room for an offer of use, and nothing is reserved for it or
    /// those under it: that counts already and can always be offered. `*` never is: the roles that
    /// count for it may have reservations.
    pub(crate) fn is_full(&self, slot: RoleSlot) -> bool {
        let role = self.get(slot);
        slot != RoleSlot::DEFAULT && role.leaves_nothing() && role.reserved_and_idle().is_zero()
    }

    /// How much more a role may be offered, `spare` being what no guarantee keeps back; and who
    /// keeps it from more, where that is less than `free`.
    pub(crate) fn room(
        &self,
        slot: RoleSlot,
        free: Amounts,
        spare: Amounts,
    ) -> (Amounts, Option<HeldBackBy>) {
        let slot = if self.share_of(slot) == RoleSlot::DEFAULT { RoleSlot::DEFAULT } else { slot };
        let (mut room, mut by) = (free, None);
        let (mut top, mut kept_for_others) = (slot, Amounts::ZERO);
        for (at, role) in self.upwards(slot) {
            top = at;
            if let Some(parent) = role.parent {
                let others = self.get(parent).lacked_below.minus(role.lacks());
                kept_for_others = kept_for_others.plus(others);
            }
            if role.quota.limit == UNLIMITED {
                continue;
            }
            let left = if self.await_tasks { Amounts::ZERO } else { role.left() };
            if !room.fits_in(left) {
                (room, by) = (room.min(left), Some(HeldBackBy::Limit(at)));
            }
        }
        let role = self.get(top);
        let left = spare.plus(role.lacks()).minus(kept_for_others);
        if !room.fits_in(left) {
            (room, by) = (room.min(left), Some(HeldBackBy::Guarantees));
        }
        (room, by)
    }

    /// Marks all limits above a seat that was offered less than the free resources. All of them are
    /// checked again when one leaves room.
    pub(crate) fn note_held_back(&mut self, slot: RoleSlot) {
        let mut next = Some(self.share_of(slot));
        while let Some(at) = next {
            let role = self.get_mut(at);
            role.held_back |= role.quota.limit != UNLIMITED;
            next = role.parent;
        }
    }

    /// Why a role can't have this quota, given those around it.
    pub(crate) fn quota_fault(&self, slot: RoleSlot, quota: Quota) -> Option<String> {
        let role = self.get(slot);
        if !quota.guarantee.fits_in(quota.limit) {
            return Some(format!("role {}: the guarantee exceeds the limit", role.name));
        }
        let under = |parent| {
            let children = self.iter().filter(move |(_, role)| role.parent == Some(parent));
            children.map(|(at, role)| if at == slot { quota } else { role.quota })
        };
        let promised =
            |parent| under(parent).map(|of| of.guarantee).fold(Amounts::ZERO, Amounts::plus);
        if !promised(slot).fits_in(quota.guarantee) {
            let name = &role.name;
            return Some(format!("role {name}: those under it are guaranteed more than that"));
        }
        let parent = role.parent?;
        let above = self.get(parent);
        (!promised(parent).fits_in(above.quota.guarantee)).then(|| {
            format!(
                "role {}: {} is guaranteed less than that for all under it; guarantee it more first",
                role.name, above.name
            )
        })
    }
}
