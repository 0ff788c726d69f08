//! Roles: what frameworks' holdings count for; a tree by name (`a/b/c` lies under `a/b`).
//!
//! A holding counts for its role and for every role above it, so a limit on `a` bounds all of `a`.
//!
//! Anybody may name a new role. So only one that an operator has configured has a share of its own. Any other counts
//! for the nearest such role above it, or else for the default role `*`.

pub(crate) mod consumption;

use crate::{collections::slots::SlotSet, model::quota::Quota};
use headroom_types::{ids::FrameworkId, resources::Amounts};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use crate::model::slot::RoleSlot;

/// The bound on roles, including those above others.
pub const MAX_ROLES: usize = 10_000;

/// The role of frameworks that name none.
const DEFAULT_ROLE: &str = "*";

/// Weight 1, in thousandths.
pub const WEIGHT_ONE: u64 = 1_000;

/// A role.
#[derive(Clone, Debug)]
pub struct Role {
    /// The full name, with those of the roles above it.
    pub name: Arc<str>,
    /// The role above it.
    pub parent: Option<RoleSlot>,
    /// Whether there are roles under it.
    pub has_children: bool,
    /// Thousandths; a role of weight 2 gets twice the share of a sibling of weight 1.
    pub weight_milli: u64,
    /// Frameworks of this role and of roles under it get lent resources without asking for them.
    pub opportunistic: bool,
    /// Frameworks of this role and of roles under it may ask for shares of GPUs.
    pub gpu_shares: bool,
    /// What it is promised, and what it may not pass.
    pub quota: Quota,
    /// What has to be kept free for the roles directly under it.
    pub(crate) lacked_below: Amounts,
    /// What frameworks in it and under it hold or are offered.
    pub held: Amounts,
    /// The part of that which is not lent.
    pub promised: Amounts,
    /// What agents keep for it and those under it.
    pub reserved: Amounts,
    /// The part of that which is held or offered.
    pub drawn: Amounts,
    /// Of `*`, while it has a quota: the unreserved guaranteed resources that other roles hold on its share.
    pub(crate) adopted: Amounts,
    /// What counts for its share, but not for that of a role under it.
    pub own: Amounts,
    /// Frameworks in the role itself, not in roles under it.
    pub frameworks: BTreeSet<FrameworkId>,
    /// A limit has withheld resources since this role last released some.
    pub(crate) held_back: bool,
    /// An operator has set its weight or its switches, and has not reset them.
    pub(crate) has_settings: bool,
    /// It has settings, a quota or a limit.
    is_configured: bool,
    /// How many such roles there are, of it and those under it.
    configured_roles: u32,
}

/// All roles, one slot each.
#[derive(Clone, Debug)]
pub struct Roles {
    /// The first is `*`. It has no name, like vacant ones, until somebody names it.
    roles: Vec<Role>,
    vacant: Vec<RoleSlot>,
    by_name: BTreeMap<Arc<str>, RoleSlot>,
    /// Roles with a guarantee or a limit.
    pub(crate) with_quota: usize,
    /// What is guaranteed to roles without one above, and not consumed.
    pub(crate) unmet: Amounts,
    /// Of these roles, those that lack CPUs or memory and do not come first.
    pub(crate) lacking_in_turn: usize,
    /// Agents that have not returned since a restart may have tasks of any role. Until then a limit
    /// leaves nothing.
    pub(crate) await_tasks: bool,
}

impl Default for Roles {
    fn default() -> Self {
        Self {
            roles: vec![Role::new("".into(), None)],
            vacant: Vec::new(),
            by_name: BTreeMap::new(),
            with_quota: 0,
            unmet: Amounts::ZERO,
            lacking_in_turn: 0,
            await_tasks: false,
        }
    }
}

impl Roles {
    /// The role of that name, made with those above if it is new; `None` at [`MAX_ROLES`].
    pub(crate) fn entry(&mut self, name: &str) -> Option<RoleSlot> {
        if let Some(slot) = self.by_name.get(name) {
            return Some(*slot);
        }
        let parent = match name.rsplit_once('/') {
            Some((above, _)) => Some(self.entry(above)?),
            None => None,
        };
        if self.len() == MAX_ROLES {
            return None;
        }
        if let Some(parent) = parent {
            self.roles[parent.at()].has_children = true;
        }
        let name: Arc<str> = name.into();
        if &*name == DEFAULT_ROLE {
            self.get_mut(RoleSlot::DEFAULT).name = Arc::clone(&name);
            self.by_name.insert(name, RoleSlot::DEFAULT);
            return Some(RoleSlot::DEFAULT);
        }
        let role = Role::new(Arc::clone(&name), parent);
        let slot = self.vacant.pop().unwrap_or(RoleSlot(self.roles.len() as u32));
        match self.roles.get_mut(slot.at()) {
            Some(vacant) => *vacant = role,
            None => self.roles.push(role),
        }
        self.by_name.insert(name, slot);
        Some(slot)
    }

    /// The role of that name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<RoleSlot> {
        self.by_name.get(name).copied()
    }

    /// The role of that name, or the nearest above it that is known.
    pub(crate) fn nearest(&self, name: &str) -> Option<RoleSlot> {
        self.find(name).or_else(|| self.nearest(name.rsplit_once('/')?.0))
    }

    /// A role.
    #[must_use]
    pub fn get(&self, slot: RoleSlot) -> &Role {
        &self.roles[slot.at()]
    }

    pub(crate) fn get_mut(&mut self, slot: RoleSlot) -> &mut Role {
        &mut self.roles[slot.at()]
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Slots lie below this.
    pub(crate) const fn slots(&self) -> usize {
        self.roles.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// All of them, by slot.
    pub fn iter(&self) -> impl Iterator<Item = (RoleSlot, &Role)> {
        let all = self.roles.iter().enumerate().map(|(at, role)| (RoleSlot(at as u32), role));
        all.filter(|(_, role)| !role.name.is_empty())
    }

    /// A role and all above it, upwards.
    pub fn upwards(&self, from: RoleSlot) -> impl Iterator<Item = (RoleSlot, &Role)> {
        let mut next = Some(from);
        std::iter::from_fn(move || {
            let slot = next?;
            let role = self.get(slot);
            next = role.parent;
            Some((slot, role))
        })
    }

    /// The role whose share, quota and limit this one counts for.
    #[inline]
    pub(crate) fn share_of(&self, slot: RoleSlot) -> RoleSlot {
        let configured = self.upwards(slot).find(|(_, role)| role.configured_roles > 0);
        configured.map_or(RoleSlot::DEFAULT, |(at, _)| at)
    }

    /// The same by name, also for a role that nobody has used yet.
    pub(crate) fn share_of_name(&self, name: &str) -> RoleSlot {
        self.nearest(name).map_or(RoleSlot::DEFAULT, |slot| self.share_of(slot))
    }

    pub(crate) fn name_of_share(&self, slot: RoleSlot) -> Arc<str> {
        if slot == RoleSlot::DEFAULT {
            DEFAULT_ROLE.into()
        } else {
            Arc::clone(&self.get(slot).name)
        }
    }

    /// What counts for the share of a role that has one.
    pub(crate) fn held_in_share(&self, slot: RoleSlot) -> Amounts {
        let role = self.get(slot);
        if slot == RoleSlot::DEFAULT { role.own } else { role.held }
    }

    /// Returns whether that is a change.
    pub(crate) fn set_configured(&mut self, slot: RoleSlot, is_configured: bool) -> bool {
        let is_change = std::mem::replace(&mut self.get_mut(slot).is_configured, is_configured)
            != is_configured;
        let mut next = is_change.then_some(slot);
        while let Some(at) = next {
            let role = self.get_mut(at);
            role.configured_roles =
                role.configured_roles.saturating_add_signed(if is_configured { 1 } else { -1 });
            next = role.parent;
        }
        self.recount_adopted();
        is_change
    }

    /// Whether a role's frameworks are lent to without having asked for it.
    #[must_use]
    pub fn is_opportunistic(&self, slot: RoleSlot) -> bool {
        self.upwards(slot).any(|(_, role)| role.opportunistic)
    }

    /// Whether a role's frameworks may ask for shares of GPUs.
    #[must_use]
    pub fn may_share_gpus(&self, slot: RoleSlot) -> bool {
        self.upwards(slot).any(|(_, role)| role.gpu_shares)
    }

    /// The slots of a role and of all under it.
    pub(crate) fn subtree(&self, top: RoleSlot) -> Vec<RoleSlot> {
        let is_under = |(slot, _): &(RoleSlot, &Role)| self.upwards(*slot).any(|up| up.0 == top);
        self.iter().filter(is_under).map(|(slot, _)| slot).collect()
    }
}

impl Role {
    fn new(name: Arc<str>, parent: Option<RoleSlot>) -> Self {
        Self {
            name,
            parent,
            has_children: false,
            weight_milli: WEIGHT_ONE,
            opportunistic: false,
            gpu_shares: false,
            quota: Quota::default(),
            lacked_below: Amounts::ZERO,
            held: Amounts::ZERO,
            promised: Amounts::ZERO,
            reserved: Amounts::ZERO,
            drawn: Amounts::ZERO,
            adopted: Amounts::ZERO,
            own: Amounts::ZERO,
            frameworks: BTreeSet::new(),
            held_back: false,
            has_settings: false,
            is_configured: false,
            configured_roles: 0,
        }
    }

    /// Whether it has no framework, holds and reserves nothing, and operators set nothing of it.
    fn is_idle(&self) -> bool {
        let amounts = [self.held, self.reserved, self.own];
        self.frameworks.is_empty()
            && !self.has_children
            && amounts.iter().all(|amounts| amounts.is_zero())
            && !self.is_configured
    }
}

impl Roles {
    /// Removes all roles that are idle and not in `in_use`, those under others first. Returns the
    /// roles that are left without any under them.
    pub(crate) fn remove_idle(&mut self, in_use: &SlotSet) -> Vec<RoleSlot> {
        let mut children = vec![0u32; self.slots()];
        self.iter()
            .filter_map(|(_, role)| role.parent)
            .for_each(|parent| children[parent.at()] += 1);
        let is_unused = |slot: RoleSlot, role: &Role| role.is_idle() && !in_use.contains(slot.at());
        let unused = self.iter().filter(|(slot, role)| is_unused(*slot, role));
        let mut unused: Vec<_> = unused.map(|(slot, _)| slot).collect();
        let mut childless = Vec::new();
        while let Some(slot) = unused.pop() {
            let role = self.get_mut(slot);
            let (name, parent) = (std::mem::take(&mut role.name), role.parent.take());
            self.by_name.remove(&name);
            if slot != RoleSlot::DEFAULT {
                self.vacant.push(slot);
            }
            let Some(parent) = parent else { continue };
            children[parent.at()] -= 1;
            if children[parent.at()] > 0 {
                continue;
            }
            let above = self.get_mut(parent);
            above.has_children = false;
            if is_unused(parent, above) {
                unused.push(parent);
            }
            childless.push(parent);
        }
        childless
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_brings_those_above_it() {
        let mut roles = Roles::default();
        let c = roles.entry("a/b/c").unwrap();
        let names: Vec<_> = roles.upwards(c).map(|(_, role)| &*role.name).collect();
        assert_eq!(names, ["a/b/c", "a/b", "a"]);
        let a = roles.find("a").unwrap();
        roles.entry("ab").unwrap();
        assert_eq!(roles.subtree(a).len(), 3);
        roles.get_mut(a).opportunistic = true;
        assert!(roles.is_opportunistic(c));
    }
}
