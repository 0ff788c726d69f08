//! What operators set of roles, and room for new roles.

use crate::{
    amounts::slots::SlotSet,
    machine::Machine,
    model::{
        effect::Effect,
        record::Record,
        reply::{Refusal, Reply},
        roles::{MAX_DEPTH, MAX_ROLES, RoleSlot, WEIGHT_ONE, is_role_name},
    },
};

/// Weights in thousandths: from 0.001 to a million.
const WEIGHTS: std::ops::RangeInclusive<u64> = 1..=1_000_000_000;

impl Machine {
    pub(crate) fn restore_role(
        &mut self,
        name: &str,
        weight_milli: u64,
        opportunistic: bool,
        gpu_shares: bool,
    ) -> Result<(), Refusal> {
        let slot = self.named_role(name)?;
        let role = self.state.roles.get_mut(slot);
        role.weight_milli = weight_milli.max(1);
        role.opportunistic = opportunistic;
        role.gpu_shares = gpu_shares;
        Ok(())
    }

    pub(crate) fn set_role(
        &mut self,
        name: &str,
        weight_milli: Option<u64>,
        opportunistic: Option<bool>,
        gpu_shares: Option<bool>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if weight_milli.is_some_and(|weight| !WEIGHTS.contains(&weight)) {
            return Err(weight_fault(name));
        }
        let slot = self.named_role(name)?;
        let role = self.state.roles.get_mut(slot);
        role.weight_milli = weight_milli.unwrap_or(role.weight_milli);
        role.opportunistic = opportunistic.unwrap_or(role.opportunistic);
        role.gpu_shares = gpu_shares.unwrap_or(role.gpu_shares);
        let record = Record::Role {
            name: name.to_owned(),
            weight_milli: role.weight_milli,
            opportunistic: role.opportunistic,
            gpu_shares: role.gpu_shares,
        };
        effects.push(Effect::Persist(record));
        self.orders.role_changed(slot);
        for slot in self.state.roles.subtree(slot) {
            let frameworks: Vec<_> =
                self.state.roles.get(slot).frameworks.iter().copied().collect();
            frameworks.into_iter().for_each(|id| self.refresh_demand(id));
        }
        Ok(Reply::Done)
    }

    /// Sets the weights of several roles, all or none.
    pub(crate) fn set_weights(
        &mut self,
        weights: &[(String, u64)],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some((name, _)) = weights.iter().find(|(_, weight)| !WEIGHTS.contains(weight)) {
            return Err(weight_fault(name));
        }
        self.named_roles(weights.iter().map(|(name, _)| &**name))?;
        for (name, weight) in weights {
            self.set_role(name, Some(*weight), None, None, effects)?;
        }
        Ok(Reply::Done)
    }

    pub(crate) fn named_role(&mut self, name: &str) -> Result<RoleSlot, Refusal> {
        self.named_roles(std::iter::once(name)).map(|slots| slots[0])
    }

    /// Finds or enters roles. Room is made for all of them first: making it later could remove the
    /// ones just entered.
    pub(crate) fn named_roles<'a>(
        &mut self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<Vec<RoleSlot>, Refusal> {
        if let Some(name) = names.clone().find(|name| !is_role_name(name)) {
            return Err(Refusal::Invalid(format!("{name:?} can't name a role")));
        }
        self.make_room_for_roles(names.clone().count());
        let bound = Refusal::Bound { what: "roles", bound: MAX_ROLES, hint: "use one that exists" };
        let slots: Option<_> = names.map(|name| self.state.roles.entry(name)).collect();
        slots.ok_or(bound)
    }

    pub(crate) fn reset_role(
        &mut self,
        name: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if self.state.roles.find(name).is_none() {
            return Err(Refusal::Invalid(format!("there is no role {name:?}")));
        }
        self.set_role(name, Some(WEIGHT_ONE), Some(false), Some(false), effects)?;
        effects.retain(
            |effect| !matches!(effect, Effect::Persist(Record::Role { name: set, .. }) if set == name),
        );
        effects.push(Effect::Persist(Record::RoleReset(name.to_owned())));
        Ok(Reply::Done)
    }
}

fn weight_fault(name: &str) -> Refusal {
    Refusal::Invalid(format!("role {name}: a weight lies between 0.001 and 1,000,000"))
}

impl Machine {
    /// Removes unused roles if `new` ones, with those above them, might not find room.
    pub(crate) fn make_room_for_roles(&mut self, new: usize) {
        if self.state.roles.len() + new * MAX_DEPTH <= MAX_ROLES {
            return;
        }
        // After this, an idle role has no place in the orders.
        for revocable in [false, true] {
            self.orders.of_mut(revocable).refresh(&self.state);
        }
        let tasks = self.state.tasks.by_handle.values();
        let of_tasks: SlotSet = tasks.map(|task| task.role.at()).collect();
        for childless in self.state.roles.remove_idle(&of_tasks) {
            self.orders.role_changed(childless);
        }
    }
}
