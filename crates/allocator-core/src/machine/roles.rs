//! What operators set of roles: weights, rights and quotas.

use crate::{
    collections::slots::SlotSet,
    machine::Machine,
    model::{
        effect::Effect,
        offer::Offer,
        quota::Quota,
        record::Record,
        reply::{Refusal, Reply},
        roles::{MAX_ROLES, RoleSlot, WEIGHT_ONE, consumption::LetGo},
    },
};
use headroom_types::{
    reservation::Parts,
    resources::Amounts,
    role_names::{MAX_DEPTH, is_role_name},
};
use std::collections::BTreeMap;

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
        role.has_settings = true;
        self.role_configured(slot);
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
        role.has_settings = true;
        let record = Record::Role {
            name: name.to_owned(),
            weight_milli: role.weight_milli,
            opportunistic: role.opportunistic,
            gpu_shares: role.gpu_shares,
        };
        effects.push(Effect::Persist(record));
        self.role_configured(slot);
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
        let Some(slot) = self.state.roles.find(name) else {
            return Err(Refusal::Invalid(format!("there is no role {name:?}")));
        };
        self.set_role(name, Some(WEIGHT_ONE), Some(false), Some(false), effects)?;
        self.state.roles.get_mut(slot).has_settings = false;
        self.role_configured(slot);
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
        self.orders.refresh(&self.state);
        let tasks = self.state.tasks.by_handle.values();
        let of_tasks: SlotSet = tasks.map(|task| task.role.at()).collect();
        for childless in self.state.roles.remove_idle(&of_tasks) {
            self.orders.role_changed(childless);
        }
    }
}

impl Machine {
    /// An agent keeps `after` for roles where it kept `before`: quota counts that, held or not.
    pub(crate) fn kept_changed(&mut self, before: &Parts, after: &Parts) {
        let (come, gone) = (after.minus(before), before.minus(after));
        for (tag, _) in come.iter() {
            if let Some(role) = tag.role() {
                // At the bound of roles it counts for one above.
                self.state.roles.entry(role);
            }
        }
        self.state.roles.reserve(&come);
        let let_go = self.state.roles.unreserve(&gone);
        self.let_go(let_go);
        for (slot, _) in self.state.roles.kept_for(&come.plus(&gone)) {
            self.orders.holdings_changed(slot, &self.state.roles);
        }
    }

    /// Marks agents for re-examination after a role has released resources.
    pub(crate) fn let_go(&mut self, let_go: LetGo) {
        if let_go.limit {
            // There is room below it again.
            self.state.agents.mark_free_dirty(false);
        }
        if let_go.guarantee {
            self.state.agents.dirty.add_all(&self.kept_back);
            self.kept_back.clear();
            // It may come first now, and may then have what is reserved for a waiting request.
            self.state.agents.dirty.add_all(self.state.backfill.agents());
        }
    }

    /// Agents have returned after a restart, or had the time for it: roles with a limit get offers
    /// again.
    pub(crate) fn limits_count_all_tasks(&mut self) {
        if std::mem::take(&mut self.state.roles.await_tasks) {
            self.state.agents.mark_all_dirty();
        }
    }

    /// Sets the quotas of several roles, all or none. They are checked together, so their order
    /// doesn't matter.
    pub(crate) fn set_quotas(
        &mut self,
        quotas: &[(String, Option<Quota>)],
        only_if: Option<bool>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let slots = self.named_roles(quotas.iter().map(|(name, _)| &**name))?;
        let roles = &mut self.state.roles;
        for (slot, (name, _)) in slots.iter().zip(quotas) {
            let has_quota = roles.get(*slot).quota != Quota::default();
            if only_if.is_some_and(|expected| expected != has_quota) {
                let why = if has_quota {
                    "already has a quota; use UPDATE_QUOTA"
                } else {
                    "has no quota"
                };
                return Err(Refusal::Invalid(format!("role {name} {why}")));
            }
        }
        let mut old = Vec::with_capacity(slots.len());
        for (slot, (_, quota)) in slots.iter().zip(quotas) {
            old.push(roles.get(*slot).quota);
            roles.set_quota(*slot, quota.unwrap_or_default());
        }
        let fault = slots.iter().find_map(|slot| roles.quota_fault(*slot, roles.get(*slot).quota));
        if let Some(fault) = fault {
            for (slot, quota) in slots.iter().zip(old).rev() {
                roles.set_quota(*slot, quota);
            }
            // The roles have forgotten that their limits held agents back.
            self.state.agents.mark_all_dirty();
            return Err(Refusal::Invalid(fault));
        }
        slots.iter().for_each(|slot| self.role_configured(*slot));
        for (slot, (name, quota)) in slots.into_iter().zip(quotas) {
            effects.push(Effect::Persist(match quota {
                Some(quota) => Record::Quota(name.clone(), *quota),
                None => Record::QuotaRemoved(name.clone()),
            }));
            self.rescind_for_quota(slot, effects);
            // Roles above it may lack something now, or no more.
            self.orders.holdings_changed(slot, &self.state.roles);
        }
        // A raised limit or a lower guarantee may help any framework.
        self.state.agents.mark_all_dirty();
        Ok(Reply::Done)
    }

    /// Why these quotas guarantee more than all agents have together, if they raise a guarantee to that.
    /// A cluster without agents does not know yet what it will have.
    #[must_use]
    pub fn overpromise(&self, quotas: &[(String, Option<Quota>)]) -> Option<String> {
        let roles = &self.state.roles;
        let guarantee = |quota: Option<Quota>| quota.unwrap_or_default().guarantee;
        let new = quotas.iter().map(|(name, quota)| (name.as_str(), guarantee(*quota)));
        let new: BTreeMap<_, _> = new.filter(|(name, _)| !name.contains('/')).collect();
        let known = |name: &str| roles.find(name).map(|slot| roles.get(slot).quota.guarantee);
        let is_raised =
            |(name, now): (&&str, &Amounts)| !now.fits_in(known(name).unwrap_or_default());
        if self.state.agents.is_empty() || !new.iter().any(is_raised) {
            return None;
        }
        let others = roles.iter().filter(|(_, role)| role.parent.is_none());
        let others = others.filter(|(_, role)| !new.contains_key(&*role.name));
        let others = others.map(|(_, role)| role.quota.guarantee);
        let promised = new.values().copied().chain(others).fold(Amounts::ZERO, Amounts::plus);
        let agents = self.state.agents.iter().filter(|agent| !agent.lends_only);
        let agents = agents.map(|agent| agent.total.amounts);
        let total = agents.fold(Amounts::ZERO, Amounts::plus);
        (!promised.fits_in(total)).then(|| {
            format!("all guarantees together would be {promised}, and all agents have {total}")
        })
    }

    /// Takes back the offers that would not be made under a role's new quota.
    fn rescind_for_quota(&mut self, slot: RoleSlot, effects: &mut Vec<Effect>) {
        let (state, role) = (&self.state, self.state.roles.get(slot));
        let passes_limit = !role.consumed().fits_in(role.quota.limit);
        let lacks = !state.roles.unmet.fits_in(state.agents.columns(false).total());
        let is_wrong = |offer: &&Offer| {
            let role = state.seats.at(offer.seat).map(|seat| state.roles.share_of(seat.role));
            let is_under =
                role.is_some_and(|role| state.roles.upwards(role).any(|up| up.0 == slot));
            !offer.revocable && (is_under && passes_limit || !is_under && lacks)
        };
        let offers: Vec<_> = state.offers.iter().filter(is_wrong).map(|o| o.made.offer).collect();
        self.rescind(&offers, "a quota has changed", effects);
    }

    pub(crate) fn restore_quota(&mut self, name: &str, quota: Quota) -> Result<(), Refusal> {
        let slot = self.named_role(name)?;
        self.state.roles.set_quota(slot, quota);
        self.role_configured(slot);
        Ok(())
    }
}
