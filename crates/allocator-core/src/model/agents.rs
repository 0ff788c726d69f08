//! Agents: one slot each, with columns beside the slots for what scans look at.

use crate::{
    collections::{slots::SlotSet, table::Table},
    model::{
        filter::{Filters, Hides},
        fit::{Columns, Rank},
        shared_gpus::GpuNumber,
        slot::SeatSlot,
    },
};
use headroom_types::{
    ids::AgentId,
    resources::{Amounts, Resources},
    time::Time,
};
use std::{collections::BTreeMap, sync::Arc};

mod agent;
mod prefetch;

pub use crate::model::node::Node;
pub use agent::{Agent, MAX_TASKS_AN_AGENT, Sums};

/// The bound on agents. A further one is refused.
pub const MAX_AGENTS: usize = 100_000;

/// All agents. What can be promised and lent lies in columns by slot: scans read them alone.
#[derive(Clone, Debug, Default)]
pub struct Agents {
    table: Table<AgentId, Agent>,
    by_instance: BTreeMap<Arc<str>, AgentId>,
    columns: [Columns; 2],
    sums: Sums,
    /// Held by all tasks that have GPUs.
    pub(crate) gpu_work: Amounts,
    /// When each that lends last reported.
    lending_since: Vec<Option<Time>>,
    /// Agents to re-examine: more of them is free than at the last look, a filter has ended, or a
    /// framework is demanding again.
    pub(crate) dirty: SlotSet,
    /// Agents with reservations.
    keeping: SlotSet,
    /// Agents that only some frameworks may use: they have GPUs, or are in a fault domain.
    special: SlotSet,
    /// When an agent leaves this set, frameworks that have waited may use it.
    refusing_results: SlotSet,
    /// Agents that lend only at some hours.
    with_hours: SlotSet,
}

impl Agents {
    pub(crate) fn insert(&mut self, mut agent: Agent) -> Option<usize> {
        if self.len() == MAX_AGENTS {
            return None;
        }
        agent.derive();
        self.sums.change(Sums::default(), agent.sums());
        if !agent.instance.is_empty() {
            self.by_instance.insert(Arc::clone(&agent.instance), agent.id);
        }
        let slot = self.table.insert(agent.id, agent);
        if slot == self.lending_since.len() {
            self.lending_since.push(None);
        }
        self.refresh(slot);
        Some(slot)
    }

    pub(crate) fn remove(&mut self, id: AgentId) -> Option<Agent> {
        let (slot, agent) = self.table.remove(id)?;
        if self.by_instance.get(&agent.instance) == Some(&id) {
            self.by_instance.remove(&agent.instance);
        }
        self.sums.change(agent.sums(), Sums::default());
        for column in &mut self.columns {
            column.set(slot, Amounts::ZERO);
        }
        self.columns[1].set_rank(slot, Rank::default());
        self.lending_since[slot] = None;
        self.dirty.remove(slot);
        self.keeping.remove(slot);
        self.special.remove(slot);
        self.refusing_results.remove(slot);
        self.with_hours.remove(slot);
        Some(agent)
    }

    /// Changes an agent through `change` and brings its columns up to date.
    pub(crate) fn update<R>(
        &mut self,
        id: AgentId,
        change: impl FnOnce(&mut Agent) -> R,
    ) -> Option<R> {
        let slot = self.slot(id)?;
        self.update_at(slot, change)
    }

    pub(crate) fn update_at<R>(
        &mut self,
        slot: usize,
        change: impl FnOnce(&mut Agent) -> R,
    ) -> Option<R> {
        let agent = self.table.at_mut(slot)?;
        let before = agent.sums();
        let result = change(agent);
        self.sums.change(before, agent.sums());
        self.refresh(slot);
        Some(result)
    }

    /// As [`Self::update_at`], for a change of only what tasks and offers hold. It reads far less memory.
    pub(crate) fn change_held(&mut self, slot: usize, change: impl FnOnce(&mut Agent)) {
        let Some(agent) = self.table.at_mut(slot) else { return };
        let before = agent.sums();
        change(agent);
        self.sums.change(before, agent.sums());
        self.keeping.set(slot, !agent.kept.is_empty());
        self.refresh_free(slot);
    }

    /// Adds or removes a share of a GPU. What it belongs to follows, which updates the columns.
    pub(crate) fn change_share(&mut self, slot: usize, gpu: GpuNumber, milli: u64, adds: bool) {
        let Some(Agent { shared_gpus, shares_gpus, .. }) = self.at_mut(slot) else { return };
        if adds {
            shared_gpus.hold(gpu, milli)
        } else {
            shared_gpus.release(gpu, milli)
        }
        *shares_gpus = !shared_gpus.is_empty();
    }

    /// Adds or removes offered resources of an agent. The sums over all agents do not include offers.
    pub(crate) fn change_offered<const ADDS: bool>(
        &mut self,
        slot: usize,
        by: &Resources,
        revocable: bool,
    ) {
        let Some(Agent { offered, lent_offered, free_ports, .. }) = self.at_mut(slot) else {
            return;
        };
        let amounts = if revocable { lent_offered } else { &mut offered.amounts };
        *amounts = if ADDS { amounts.plus(by.amounts) } else { amounts.minus(by.amounts) };
        // Lent resources have no ports.
        match ADDS {
            true => free_ports.move_to(&mut offered.ports, &by.ports),
            false => offered.ports.move_to(free_ports, &by.ports),
        }
        self.refresh_free(slot);
    }

    /// Updates the columns of free resources after a change of what is held or offered.
    fn refresh_free(&mut self, slot: usize) {
        let Some(agent) = self.table.at(slot) else { return };
        let [free, lendable] = &mut self.columns;
        let mut more = free.set(slot, agent.free_amounts());
        // Where nothing may be lent nothing is free to be lent, and the column says so already.
        if !agent.lendable.is_zero() {
            more |= lendable.set(slot, agent.free_revocable());
        }
        if more || self.keeping.contains(slot) {
            self.dirty.insert(slot);
        }
    }

    fn refresh(&mut self, slot: usize) {
        let Some(agent) = self.table.at(slot) else { return };
        let lendable = agent.free_revocable();
        self.lending_since[slot] = agent.lends_by_report();
        self.keeping.set(slot, !agent.kept.is_empty());
        let (risk_milli, cpus_milli) = (agent.risk_milli(), agent.total.amounts.cpus_milli());
        self.columns[1].set_rank(slot, Rank { risk_milli, cpus_milli });
        if self.columns[1].set(slot, lendable) {
            self.dirty.insert(slot);
        }
        self.refresh_free(slot);
        let Some(agent) = self.table.at(slot) else { return };
        let special = agent.total.amounts.gpus_milli() > 0
            || agent.node.domain.is_some()
            || agent.report.refuses_results
            || headroom_types::allowed_users::restricts_users(&agent.node.attributes);
        self.special.set(slot, special);
        if self.refusing_results.contains(slot) && !agent.report.refuses_results {
            self.dirty.insert(slot);
        }
        self.refusing_results.set(slot, agent.report.refuses_results);
        self.with_hours.set(slot, agent.report.lends_for_ms.is_some());
    }

    /// Whether any agent lends only at some hours.
    #[must_use]
    pub const fn have_lending_hours(&self) -> bool {
        !self.with_hours.is_empty()
    }

    /// Agents with reserved resources.
    pub(crate) const fn keeping(&self) -> &SlotSet {
        &self.keeping
    }

    /// Agents that only some frameworks may get.
    pub(crate) const fn special(&self) -> &SlotSet {
        &self.special
    }

    /// An agent's filters of one kind, to be changed; they touch no column.
    pub(crate) fn filters_mut(&mut self, slot: usize, hides: Hides) -> Option<&mut Filters> {
        let agent = self.table.at_mut(slot)?;
        agent.has_filters[hides as usize] = true;
        Some(agent.filters[hides as usize].get_or_insert_default())
    }

    /// Ends all filters of a seat.
    pub(crate) fn clear_filters(&mut self, seat: SeatSlot) {
        for (slot, agent) in self.table.iter_mut() {
            for filters in agent.filters.iter_mut().flatten() {
                if filters.remove(seat) {
                    self.dirty.insert(slot);
                }
            }
        }
    }

    /// Changes what touches no column.
    pub(crate) fn at_mut(&mut self, slot: usize) -> Option<&mut Agent> {
        self.table.at_mut(slot)
    }

    /// Marks an agent for re-examination.
    pub(crate) fn mark_dirty(&mut self, id: AgentId) {
        if let Some(slot) = self.slot(id) {
            self.dirty.insert(slot);
        }
    }

    /// Marks all agents with free resources of one kind for re-examination.
    pub(crate) fn mark_free_dirty(&mut self, revocable: bool) {
        self.dirty.add_all(self.columns[usize::from(revocable)].some());
        if !revocable {
            self.dirty.add_all(&self.keeping);
        }
    }

    /// Marks all agents with free resources for re-examination.
    pub(crate) fn mark_all_dirty(&mut self) {
        self.mark_free_dirty(false);
        self.mark_free_dirty(true);
    }

    /// Marks up to `count` agents with free resources, starting at slot `from`; returns the slot to
    /// continue at.
    pub(crate) fn mark_some_dirty(&mut self, from: usize, count: usize) -> usize {
        let mut next = from;
        for _ in 0..count {
            let free = self.columns.iter().filter_map(|columns| columns.some().next(next)).min();
            let Some(slot) = free else { return 0 };
            self.dirty.insert(slot);
            next = slot + 1;
        }
        next
    }

    /// Brings the weights of the kinds in the columns up to date.
    pub(crate) fn rescale(&mut self) {
        let (agents, total) = (self.len(), self.sums.total);
        for columns in &mut self.columns {
            columns.rescale(total, agents);
            if total.gpus_milli() > 0 {
                columns.learn_gpu_work(self.gpu_work, total);
            }
        }
    }

    /// The agent that chose this name for itself.
    #[must_use]
    pub fn find(&self, instance: &str) -> Option<AgentId> {
        self.by_instance.get(instance).copied()
    }

    /// The slot of an agent.
    #[must_use]
    pub fn slot(&self, id: AgentId) -> Option<usize> {
        self.table.slot(id)
    }

    /// An agent by id.
    #[must_use]
    pub fn get(&self, id: AgentId) -> Option<&Agent> {
        self.table.get(id)
    }

    /// An agent by slot; `None` if the slot is vacant.
    #[must_use]
    pub fn at(&self, slot: usize) -> Option<&Agent> {
        self.table.at(slot)
    }

    /// What can be promised (`revocable` false) or lent (true), by slot.
    #[must_use]
    pub const fn columns(&self, revocable: bool) -> &Columns {
        &self.columns[revocable as usize]
    }

    /// Those that lend and whose newest report is older than `than`.
    pub(crate) fn lending_on_old_reports(&self, than: Time) -> Vec<usize> {
        let since = self.lending_since.iter().enumerate();
        let late = since.filter(|(_, at)| at.is_some_and(|at| at < than));
        late.map(|(slot, _)| slot).collect()
    }

    /// Whether an agent's columns say what it says.
    pub(crate) fn columns_are_sound(&self, id: AgentId) -> bool {
        let agent = self.slot(id).and_then(|slot| Some((slot, self.at(slot)?)));
        agent.is_none_or(|(slot, agent)| {
            let [free, lendable] = &self.columns;
            free.free(slot) == agent.free().amounts
                && agent.free_ports == agent.free_ports_anew()
                && agent.refuses_work == agent.refuses_work_anew()
                && lendable.free(slot) == agent.free_revocable()
                && self.lending_since[slot] == agent.lends_by_report()
        })
    }

    /// All agents, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Agent> {
        self.table.values()
    }

    /// All agents with their slots, beginning at the slot `from`.
    pub(crate) fn round(&self, from: usize) -> impl Iterator<Item = (usize, &Agent)> {
        self.table.round(from)
    }

    /// Chooses between spreading lent tasks and packing them.
    pub(crate) fn pack_lent(&mut self, packs: bool) {
        self.columns[1].set_packing(packs);
    }

    /// All slots that are taken.
    pub(crate) fn taken(&self) -> impl Iterator<Item = usize> {
        self.table.slots()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What all of them have together.
    #[must_use]
    pub const fn total(&self) -> Amounts {
        self.sums.total
    }

    /// What all of them have, hold, lend and use.
    #[must_use]
    pub const fn sums(&self) -> Sums {
        self.sums
    }

    /// Recomputes [`Self::sums`].
    pub(crate) fn sums_anew(&self) -> Sums {
        self.iter().fold(Sums::default(), |mut sums, agent| {
            sums.change(Sums::default(), agent.sums());
            sums
        })
    }
}
