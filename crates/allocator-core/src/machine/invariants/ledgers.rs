//! Adds up what tasks and offers hold, and compares it with the ledgers of agents.

use super::Violation;
use crate::{
    machine::Machine,
    model::{
        agents::Agent, lending::LendingMode, offer::Offer, peaks::Peaks, roles::RoleSlot,
        seat::SeatSlot, shared_gpus::SharedGpus, slot::AccountSlot, tasks::Task,
    },
    policy::overcommit::rescind_threshold,
};
use headroom_types::{
    ids::AgentId,
    reservation::Parts,
    resources::{Amounts, Resources},
    task_status::TaskState,
    time::Time,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Sums {
    pub(super) held: BTreeMap<AgentId, Resources>,
    pub(super) offered: BTreeMap<AgentId, Resources>,
    pub(super) lent: BTreeMap<AgentId, Amounts>,
    pub(super) lent_offered: BTreeMap<AgentId, Amounts>,
    pub(super) kept_held: BTreeMap<AgentId, Parts>,
    pub(super) kept_offered: BTreeMap<AgentId, Parts>,
    pub(super) used: BTreeMap<AgentId, Amounts>,
    pub(super) peaks: BTreeMap<AgentId, Peaks>,
    pub(super) shared_gpus: BTreeMap<AgentId, SharedGpus>,
    pub(super) gpu_work: Amounts,
    pub(super) seats: BTreeMap<SeatSlot, Amounts>,
    /// What each holds, and the lent part of that.
    pub(super) accounts: BTreeMap<AccountSlot, [Amounts; 2]>,
    pub(super) roles: BTreeMap<RoleSlot, RoleSums>,
}

/// The sums of a role and those under it, as in [`crate::model::roles::Role`].
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RoleSums {
    pub(super) held: Amounts,
    pub(super) promised: Amounts,
    pub(super) reserved: Amounts,
    pub(super) drawn: Amounts,
    pub(super) own: Amounts,
}

impl Machine {
    pub(super) fn check_tasks(&self, sums: &mut Sums) -> Result<(), Violation> {
        for (handle, task) in self.state.tasks.by_handle.iter() {
            let agent = self.state.agents.get(task.agent);
            if !agent.is_some_and(|agent| agent.tasks.contains(handle)) {
                return Err(Violation::Task(*handle, "its agent does not know it"));
            }
            let owner = self.state.frameworks.get(&task.framework);
            if owner.is_some_and(|owner| (owner.knows_as(task) == Some(*handle)) == task.is_orphan)
            {
                return Err(Violation::Task(*handle, "its framework does not know it as it is"));
            }
            if task.is_orphan && matches!(task.state, TaskState::Staging | TaskState::Running) {
                return Err(Violation::Task(*handle, "no framework owns it, and nobody kills it"));
            }
            let is_waiting = matches!(task.state, TaskState::Staging | TaskState::Killing);
            if task.unconfirmed.is_some() && !is_waiting {
                return Err(Violation::Task(
                    *handle,
                    "it runs, and its agent has not confirmed it",
                ));
            }
            if task.state.is_terminal() {
                continue;
            }
            self.add_task(sums, task);
        }
        Ok(())
    }

    fn add_task(&self, sums: &mut Sums, task: &Task) {
        let amounts = task.request.amounts;
        if let Some(gpu) = task.shared_gpu {
            let shared = sums.shared_gpus.entry(task.agent).or_default();
            shared.hold(gpu, amounts.gpus_milli());
        }
        if amounts.gpus_milli() > 0 {
            sums.gpu_work = sums.gpu_work.plus(amounts);
        }
        add(&mut sums.used, task.agent, task.used());
        let peaks = sums.peaks.entry(task.agent).or_default();
        *peaks = peaks.plus(task.guaranteed_peaks());
        if task.revocable {
            add(&mut sums.lent, task.agent, amounts);
        } else {
            let held = sums.held.entry(task.agent).or_default();
            *held = held.plus(&task.request);
            add_parts(&mut sums.kept_held, task.agent, &task.reserved);
        }
        if let Some(seat) = self.seat_of(task) {
            add(&mut sums.seats, seat, amounts);
        }
        self.add_to_roles(sums, (task.role, task.account), amounts, task.revocable);
        self.add_reserved(sums, &task.reserved, |role| &mut role.drawn);
    }

    fn add_to_roles(
        &self,
        sums: &mut Sums,
        (role, account): (RoleSlot, AccountSlot),
        amounts: Amounts,
        revocable: bool,
    ) {
        let [held, lent] = sums.accounts.entry(account).or_default();
        *held = held.plus(amounts);
        *lent = if revocable { lent.plus(amounts) } else { *lent };
        let share = sums.roles.entry(self.state.roles.share_of(role)).or_default();
        share.own = share.own.plus(amounts);
        for (slot, _) in self.state.roles.upwards(role) {
            let of = sums.roles.entry(slot).or_default();
            of.held = of.held.plus(amounts);
            of.promised = if revocable { of.promised } else { of.promised.plus(amounts) };
        }
    }

    fn add_reserved(
        &self,
        sums: &mut Sums,
        parts: &Parts,
        ledger: impl Fn(&mut RoleSums) -> &mut Amounts,
    ) {
        for (kept_for, amounts) in self.state.roles.kept_for(parts) {
            for (slot, _) in self.state.roles.upwards(kept_for) {
                let sum = ledger(sums.roles.entry(slot).or_default());
                *sum = sum.plus(amounts);
            }
        }
    }

    pub(super) fn check_offers(&self, now: Time, sums: &mut Sums) -> Result<(), Violation> {
        self.state.offers.iter().try_for_each(|offer| {
            let checked = self.check_offer(now, offer, sums);
            checked.map_err(|what| Violation::Offer(offer.made.offer, what))
        })
    }

    fn check_offer(&self, now: Time, offer: &Offer, sums: &mut Sums) -> Result<(), &'static str> {
        let (state, made) = (&self.state, &offer.made);
        let framework = state.frameworks.get(&offer.framework).ok_or("its framework is gone")?;
        let agent = state.agents.get(made.agent).ok_or("its agent is gone")?;
        let seat = state.seats.at(offer.seat).ok_or("its framework has left the role")?;
        let is_its = seat.framework == offer.framework && seat.offers.contains(&made.offer);
        if !is_its || !agent.offers.contains(&made.offer) {
            return Err("its framework or agent does not know it");
        }
        if !framework.connected || !agent.takes_work() {
            return Err("its framework is away, or its agent takes no work");
        }
        if offer.expires <= now {
            return Err("it is over");
        }
        if made.resources.amounts.has_whole_gpus() == offer.shared_gpu.is_some() {
            return Err("it has a share of a GPU without a number, or the other way round");
        }
        let is_switched_off =
            state.lending_mode_of(made.agent) != LendingMode::On || !state.may_lend_to(seat.role);
        if offer.revocable && is_switched_off {
            return Err("it is lent, and an operator has switched that off");
        }
        let role = &state.roles.get(seat.role).name;
        if made.reserved.iter().any(|(tag, _)| !tag.is_for(role)) {
            return Err("it has resources reserved for another role");
        }
        if !made.reserved.sum().fits_in(&made.resources) {
            return Err("it has more reserved than there is in it");
        }
        let barrier = seat.barrier(agent, state.settings.domain.as_ref());
        if barrier.is_some() || !seat.is_enough(made.resources.amounts) {
            return Err("its framework is not to be offered that agent, or so little");
        }
        self.add_offer(sums, offer, (seat.role, seat.account))
    }

    fn add_offer(
        &self,
        sums: &mut Sums,
        offer: &Offer,
        holder: (RoleSlot, AccountSlot),
    ) -> Result<(), &'static str> {
        let (made, amounts) = (&offer.made, offer.made.resources.amounts);
        if let Some(gpu) = offer.shared_gpu {
            sums.shared_gpus.entry(made.agent).or_default().hold(gpu, amounts.gpus_milli());
        }
        if offer.revocable {
            add(&mut sums.lent_offered, made.agent, amounts);
        } else {
            let offered = sums.offered.entry(made.agent).or_default();
            let sum = offered.checked_plus(&made.resources);
            *offered = sum.ok_or("it has a port of another offer")?;
            add_parts(&mut sums.kept_offered, made.agent, &made.reserved);
        }
        add(&mut sums.seats, offer.seat, amounts);
        self.add_to_roles(sums, holder, amounts, offer.revocable);
        self.add_reserved(sums, &made.reserved, |role| &mut role.drawn);
        Ok(())
    }

    pub(super) fn check_agents(&self, sums: &mut Sums) -> Result<(), Violation> {
        if self.state.agents.sums() != self.state.agents.sums_anew() {
            return Err(Violation::Derived("the sums over agents"));
        }
        let is_silent = |(since, id)| {
            let agent = self.state.agents.get(id);
            agent.is_some_and(|agent| !agent.connected && agent.gone_since == Some(since))
        };
        if !self.state.losses.entries().all(is_silent) {
            return Err(Violation::Derived("the agents to be declared lost"));
        }
        if self.state.agents.gpu_work != sums.gpu_work {
            return Err(Violation::Derived("what tasks with GPUs hold"));
        }
        self.state.agents.iter().try_for_each(|agent| self.check_agent(agent, sums))
    }

    fn check_agent(&self, agent: &Agent, sums: &mut Sums) -> Result<(), Violation> {
        let (id, kept) = (agent.id, &agent.kept);
        let (none, no_parts) = (Resources::default(), Parts::default());
        let sum = |sums: &BTreeMap<_, _>| sums.get(&id).cloned().unwrap_or_else(|| none.clone());
        let lendable = rescind_threshold(agent.lendable, &self.state.settings).minus(agent.lent);
        let ledgers = [
            ("guaranteed", agent.held == sum(&sums.held)),
            ("offered", agent.offered == sum(&sums.offered)),
            ("lent", agent.lent == of(&sums.lent, &id)),
            ("lent and offered", agent.lent_offered == of(&sums.lent_offered, &id)),
            ("reserved", kept.held() == sums.kept_held.get(&id).unwrap_or(&no_parts)),
            ("reserved", kept.offered() == sums.kept_offered.get(&id).unwrap_or(&no_parts)),
            ("used", agent.used == of(&sums.used, &id)),
            ("peaks", agent.peaks == sums.peaks.get(&id).copied().unwrap_or_default()),
            // No resource is in two offers: lent offers exclude promised ones.
            ("lendable", agent.lent_offered.fits_in(lendable)),
        ];
        if let Some((ledger, _)) = ledgers.into_iter().find(|(_, agrees)| !agrees) {
            return Err(Violation::AgentLedger(id, ledger));
        }
        self.add_reserved(sums, kept.all(), |role| &mut role.reserved);
        if !kept.is_sound() {
            return Err(Violation::Reserved(id));
        }
        if !has_sound_gpus(agent, &sums.shared_gpus.remove(&id).unwrap_or_default()) {
            return Err(Violation::SharedGpus(id));
        }
        if !self.state.agents.columns_are_sound(id) {
            return Err(Violation::Derived("the columns of free resources"));
        }
        // Invariants 1 and 2: lent resources do not count on the right side.
        if !agent.offered.fits_in(&agent.total.minus(&agent.held)) {
            return Err(Violation::Oversold(id));
        }
        Ok(())
    }
}

/// `shared`: the shares of its tasks and offers.
fn has_sound_gpus(agent: &Agent, shared: &SharedGpus) -> bool {
    let in_use = agent.held.amounts.plus(agent.offered.amounts).gpus_milli();
    let total = agent.total.amounts.gpus_milli();
    // Tasks keep their GPUs when an agent returns with fewer.
    let fits = agent.offered.amounts.gpus_milli() == 0 || shared.fit(in_use, total);
    agent.shared_gpus == *shared && agent.shares_gpus != shared.is_empty() && fits
}

fn add_parts(sums: &mut BTreeMap<AgentId, Parts>, agent: AgentId, parts: &Parts) {
    if !parts.is_empty() {
        let sum = sums.entry(agent).or_default();
        *sum = sum.plus(parts);
    }
}

fn add<K: Ord>(sums: &mut BTreeMap<K, Amounts>, key: K, amounts: Amounts) {
    let sum = sums.entry(key).or_default();
    *sum = sum.plus(amounts);
}

pub(super) fn of<K: Ord>(sums: &BTreeMap<K, Amounts>, key: &K) -> Amounts {
    sums.get(key).copied().unwrap_or_default()
}
