//! Keeps each seat and task in the account of its person, in the role whose share it counts for.

use crate::{
    machine::Machine,
    model::{
        quota::Quota,
        slot::{AccountSlot, RoleSlot},
        tasks::Task,
    },
};
use headroom_types::{ids::TaskHandle, resources::Amounts};
use std::{sync::Arc, time::Duration};

/// Past use counts half after this time.
const HALF_LIFE: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Beyond so many half-lives of one leader, an `f64` would overflow, and all use weighs the same.
const MAX_HALF_LIVES: f64 = 900.0;

impl Machine {
    pub(crate) fn account_for(&mut self, role: RoleSlot, person: &str) -> AccountSlot {
        self.state.accounts.entry(self.state.roles.share_of(role), person)
    }

    /// Runs once a step.
    pub(crate) fn age_accounts(&mut self) {
        let half_lives = self.state.now.since(Default::default()).div_duration_f64(HALF_LIFE);
        self.use_weight = half_lives.min(MAX_HALF_LIVES).exp2();
        if self.state.accounts.is_crowded() {
            // After this, an idle account has no place in the orders.
            self.orders.refresh(&self.state);
            self.state.accounts.remove_idle();
        }
    }

    /// Adds a task that has finished to the past use of its account.
    pub(crate) fn charge(&mut self, task: &Task) {
        let cpus = task.request.amounts.cpus();
        let seconds = self.state.now.since(task.since).as_secs_f64();
        self.state.accounts.get_mut(task.account).past_use += cpus * seconds * self.use_weight;
    }

    /// [`Self::charge`] counts a task's last size for all its time, so this corrects the time up to a change.
    pub(crate) fn charge_resize(&mut self, before: &Task, after: &Task) {
        let cpus = before.request.amounts.cpus() - after.request.amounts.cpus();
        let seconds = self.state.now.since(before.since).as_secs_f64();
        let past_use = &mut self.state.accounts.get_mut(before.account).past_use;
        *past_use = (*past_use + cpus * seconds * self.use_weight).max(0.0);
    }

    /// Changes what an account holds.
    #[inline]
    pub(crate) fn book<const ADDS: bool>(
        &mut self,
        slot: AccountSlot,
        amounts: Amounts,
        is_lent: bool,
    ) {
        let change =
            |of: &mut Amounts| *of = if ADDS { of.plus(amounts) } else { of.minus(amounts) };
        let account = self.state.accounts.get_mut(slot);
        change(&mut account.held);
        if is_lent {
            change(&mut account.lent);
        }
        let role = account.role;
        change(&mut self.state.roles.get_mut(role).own);
        self.orders.account_changed(slot);
        self.orders.holdings_changed(role, &self.state.roles);
        if !ADDS
            && self.state.limits.has_held_back
            && self.state.is_limited(self.state.accounts.get(slot))
        {
            self.state.limits.has_held_back = false;
            self.state.agents.mark_all_dirty();
        }
    }

    /// An operator has changed a role's settings, quota or limit. With the first of them it gets a share of its own.
    pub(crate) fn role_configured(&mut self, slot: RoleSlot) {
        let role = self.state.roles.get(slot);
        let is_configured = role.has_settings
            || role.quota != Quota::default()
            || self.state.limits.of_role(&role.name).is_some();
        if !self.state.roles.set_configured(slot, is_configured) {
            return;
        }
        self.orders.holdings_changed(slot, &self.state.roles);
        self.orders.holdings_changed(RoleSlot::DEFAULT, &self.state.roles);
        self.state.agents.mark_all_dirty();
        self.move_seats();
        if self.state.roles.upwards(slot).any(|(_, role)| !role.held.is_zero()) {
            let tasks = self.state.tasks.by_handle.in_order().map(|task| task.handle).collect();
            self.move_tasks(tasks);
        }
    }

    fn move_seats(&mut self) {
        for slot in self.state.seats.slots().collect::<Vec<_>>() {
            let Some(seat) = self.state.seats.at(slot) else { continue };
            let from = seat.account;
            let account = self.state.accounts.get(from);
            if account.role == self.state.roles.share_of(seat.role) {
                continue;
            }
            let offers = seat.offers.iter().filter_map(|id| self.state.offers.get(*id));
            let offers: Vec<_> =
                offers.map(|it| (it.made.resources.amounts, it.revocable)).collect();
            let to = self.account_for(seat.role, &Arc::clone(&account.person));
            for (amounts, is_lent) in offers {
                self.book::<false>(from, amounts, is_lent);
                self.book::<true>(to, amounts, is_lent);
            }
            self.state.accounts.get_mut(from).seats -= 1;
            self.state.accounts.get_mut(to).seats += 1;
            if let Some(seat) = self.state.seats.at_mut(slot) {
                seat.account = to;
            }
            self.refresh_demand_at(slot);
        }
    }

    /// Moves tasks whose role has another share by now, or whose framework has named another person.
    pub(crate) fn move_tasks(&mut self, handles: Vec<TaskHandle>) {
        for handle in handles {
            let task = self.state.tasks.by_handle.get(&handle);
            let Some(task) = task.filter(|task| task.state.holds_resources()).cloned() else {
                continue;
            };
            let owner = self.state.frameworks.get(&task.framework);
            let before = self.state.accounts.get(task.account);
            let person = owner.map_or(&*before.person, |owner| owner.info.person());
            let role = self.state.roles.share_of(task.role);
            if before.role == role && *before.person == *person {
                continue;
            }
            let person = person.to_owned();
            let to = self.state.accounts.entry(role, &person);
            self.book::<false>(task.account, task.request.amounts, task.revocable);
            self.book::<true>(to, task.request.amounts, task.revocable);
            if let Some(task) = self.state.tasks.by_handle.get_mut(&handle) {
                task.account = to;
            }
        }
    }
}
