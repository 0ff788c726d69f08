//! Frameworks may name any role, so roles come and go. One that nobody uses makes room for others.

use crate::{
    amounts::slots::SlotSet,
    model::{
        quota::Quota,
        roles::{Role, RoleSlot, Roles, WEIGHT_ONE},
    },
};

impl Role {
    /// Whether it has no framework, holds and reserves nothing, and operators set nothing of it.
    fn is_idle(&self) -> bool {
        let amounts = [self.held, self.reserved, self.own];
        self.frameworks.is_empty()
            && !self.has_children
            && amounts.iter().all(|amounts| amounts.is_zero())
            && self.quota == Quota::default()
            && self.weight_milli == WEIGHT_ONE
            && !self.opportunistic
            && !self.gpu_shares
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
            self.vacant.push(slot);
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
