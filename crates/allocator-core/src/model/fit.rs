//! Finds the agent that fits a request best.
//!
//! An agent's size is the sum of its free resources, each kind weighed by the cluster's total. The
//! best agent is the smallest one that can hold the request, because it leaves the least free.
//!
//! Agents are grouped into classes by size. The search starts with the class of the request's own
//! size and continues with larger ones. If it has to visit too many agents, it scans all agents
//! instead. The scanned columns have 32-bit values, so that 10,000 agents are read from the L2
//! cache in a few microseconds.
//!
//! GPUs are worth more than the rest of an agent, and a GPU without free CPUs beside it is idle. So
//! where there are GPUs, the best agent is the one on which a request strands the fewest of them;
//! among equals, the smallest. How many CPUs a GPU needs beside it, the tasks with GPUs tell that
//! run already.
//!
//! A tight fit would put lent work on the busiest agent. So in the columns of lent resources an agent's [`Rank`]
//! stands in place of its size. It spreads tasks, and fills the largest agents last. While there are wide requests, it
//! packs them instead among the agents that are about as calm.

use crate::{
    collections::slots::{SlotSet, SparseSlotSet},
    model::scale::{Scale, weighed},
};
use headroom_types::{kind::KINDS, resources::Amounts};
use std::{collections::BTreeMap, ops::ControlFlow};

/// Number of agents that the scan compares at once.
const BLOCK: usize = 64;
/// The search by class gives up after visiting one in this many agents. A scan is about a dozen
/// times faster per agent.
const BY_CLASS_PART: usize = 8;
/// Number of classes for each power of two of sizes.
const FINE: u32 = 32;
/// Width of the first classes, as a power of two.
const WIDTH_BITS: u32 = 9;
const CLASSES: usize = (u32::BITS - WIDTH_BITS - FINE.ilog2()) as usize * FINE as usize;
/// Marks agents without free CPUs or without free memory.
const NO_CLASS: u16 = u16::MAX;
/// The average agent's total of one kind adds this much to its size.
const AVERAGE: f64 = (1 << 20) as f64;

/// One thousandth of risk counts as so many thousandths of an agent's CPUs that are busy now.
const RISK_WEIGHT: u64 = 16;

/// What decides between agents that lend: the calmer one comes first, and then the one with more idle CPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rank {
    pub(crate) risk_milli: u16,
    pub(crate) cpus_milli: u64,
}

/// Agents whose risks differ by less are about as calm.
const SIMILAR_RISK_MILLI: u64 = 50;

impl Rank {
    fn spreading(self, free: Amounts, is_largest: bool) -> i32 {
        let idle_milli = (free.cpus_milli() * 1_000 / self.cpus_milli.max(1)).min(1_000);
        let as_if_busy = if is_largest { 1_000 } else { 0 };
        small(u64::from(self.risk_milli) * RISK_WEIGHT + 1_000 - idle_milli + as_if_busy)
    }

    fn packing(self, free: Amounts) -> i32 {
        const CPU_BITS: u32 = 24;
        let calmness = u64::from(self.risk_milli) / SIMILAR_RISK_MILLI;
        small(calmness << CPU_BITS | free.cpus_milli().min((1 << CPU_BITS) - 1))
    }
}

/// The free resources of all agents, by slot.
#[derive(Clone, Debug, Default)]
pub struct Columns {
    free: Vec<Amounts>,
    /// Free amounts by kind, at most `i32::MAX`, padded to whole blocks.
    kinds: [Vec<i32>; KINDS],
    size: Vec<i32>,
    /// Empty: agents are chosen by their size.
    ranks: Vec<Rank>,
    /// How many ranks have each number of CPUs.
    cpu_counts: BTreeMap<u64, usize>,
    /// The CPUs of the largest agents, if there are smaller ones.
    largest_cpus_milli: Option<u64>,
    packs: bool,
    /// By slot.
    class: Vec<u16>,
    classes: Vec<Class>,
    /// Classes that have agents.
    occupied: SlotSet,
    scale: Scale,
    /// By kind: the weight of a thousandth of a unit in a size.
    parts: [f64; KINDS],
    /// Agents with free CPUs or free memory.
    some: SlotSet,
    with_gpus: SlotSet,
    /// So many free CPUs keep a GPU in use.
    cpus_per_gpu: f64,
    /// The sum over all agents.
    total: Amounts,
}

/// Agents of similar size.
#[derive(Clone, Debug, Default)]
struct Class {
    slots: SparseSlotSet,
    /// A lower bound of the agents' sizes.
    least: i32,
}

/// Most full agents have no CPUs or no memory left, so they are in no class.
const fn has_both(amounts: Amounts) -> bool {
    amounts.cpus_milli() > 0 && amounts.memory_milli_mib() > 0
}

/// The class of a size. It never decreases with the size.
const fn class(size: i32) -> usize {
    let coarse = size.cast_unsigned() >> WIDTH_BITS;
    if coarse < FINE {
        return coarse as usize;
    }
    let power = coarse.ilog2();
    ((power - FINE.ilog2() + 1) * FINE + (coarse >> (power - FINE.ilog2())) % FINE) as usize
}

fn small(amount: u64) -> i32 {
    i32::try_from(amount).unwrap_or(i32::MAX)
}

impl Columns {
    /// Columns for agents with these free resources. The sum of `free` counts as the cluster's
    /// total.
    #[must_use]
    pub fn of(free: &[Amounts]) -> Self {
        let mut columns = Self::default();
        let total = free.iter().copied().fold(Amounts::ZERO, Amounts::plus);
        columns.rescale(total, free.len());
        columns.learn_gpu_work(Amounts::ZERO, total);
        for (slot, free) in free.iter().enumerate() {
            columns.set(slot, *free);
        }
        columns
    }

    /// Sets an agent's free resources. Returns whether the agent has more of some kind than before.
    pub fn set(&mut self, slot: usize, free: Amounts) -> bool {
        if slot >= self.free.len() {
            self.free.resize(slot + 1, Amounts::ZERO);
            self.class.resize(slot + 1, NO_CLASS);
            let whole = (slot + 1).next_multiple_of(BLOCK);
            self.kinds.iter_mut().for_each(|kind| kind.resize(whole, 0));
            self.size.resize(whole, 0);
        }
        let before = std::mem::replace(&mut self.free[slot], free);
        if before == free {
            return false;
        }
        for (kind, amount) in self.kinds.iter_mut().zip(free.0) {
            kind[slot] = small(amount);
        }
        self.classify(slot);
        self.some.set(slot, free.cpus_milli() > 0 || free.memory_milli_mib() > 0);
        self.with_gpus.set(slot, free.gpus_milli() > 0);
        self.total = self.total.minus(before).plus(free);
        !free.fits_in(before)
    }

    /// Reads what [`Self::set`] changes, so that it arrives at once.
    pub(crate) fn read(&self, slot: usize) -> u64 {
        let Some(free) = self.free.get(slot) else { return 0 };
        let kinds = self.kinds.iter().fold(self.size[slot], |read, kind| read ^ kind[slot]);
        free.0[0] ^ u64::from(kinds.cast_unsigned()) ^ u64::from(self.class[slot])
    }

    /// Call it before [`Self::set`].
    pub(crate) fn set_rank(&mut self, slot: usize, rank: Rank) {
        if slot >= self.ranks.len() {
            self.ranks.resize(slot + 1, Rank::default());
        }
        let before = std::mem::replace(&mut self.ranks[slot], rank);
        if before.cpus_milli != rank.cpus_milli {
            self.count_cpus(before.cpus_milli, rank.cpus_milli);
        }
        if before != rank && slot < self.free.len() {
            self.classify(slot);
        }
    }

    fn count_cpus(&mut self, before_milli: u64, after_milli: u64) {
        *self.cpu_counts.entry(after_milli).or_default() += 1;
        self.cpu_counts.entry(before_milli).and_modify(|count| *count -= 1);
        self.cpu_counts.retain(|cpus_milli, count| *cpus_milli > 0 && *count > 0);
        let largest = self.cpu_counts.keys().skip(1).next_back().copied();
        if std::mem::replace(&mut self.largest_cpus_milli, largest) != largest {
            (0..self.free.len()).for_each(|slot| self.classify(slot));
        }
    }

    /// Whether a request needs more than half of the largest agent's CPUs, and no more than it has.
    pub(crate) fn is_wide(&self, request: Amounts) -> bool {
        let largest = self.cpu_counts.last_key_value().map_or(0, |(cpus_milli, _)| *cpus_milli);
        (largest / 2 + 1..=largest).contains(&request.cpus_milli())
    }

    pub(crate) fn set_packing(&mut self, packs: bool) {
        if std::mem::replace(&mut self.packs, packs) != packs {
            (0..self.free.len()).for_each(|slot| self.classify(slot));
        }
    }

    /// [`Self::best`] prefers the agent with the lower one.
    pub(crate) fn order(&self, slot: usize) -> i32 {
        self.size.get(slot).copied().unwrap_or(i32::MAX)
    }

    fn classify(&mut self, slot: usize) {
        if let Some(rank) = self.ranks.get(slot) {
            let is_largest = self.largest_cpus_milli == Some(rank.cpus_milli);
            self.size[slot] = match self.packs {
                true => rank.packing(self.free[slot]),
                false => rank.spreading(self.free[slot], is_largest),
            };
            return;
        }
        self.size[slot] = self.size_of(self.free[slot]);
        if self.classes.is_empty() {
            self.classes.resize_with(CLASSES, Class::default);
        }
        let size = self.size[slot];
        let new = if has_both(self.free[slot]) { class(size) as u16 } else { NO_CLASS };
        let old = std::mem::replace(&mut self.class[slot], new);
        if let Some(from) = self.classes.get_mut(usize::from(old)).filter(|_| old != new) {
            from.slots.remove(slot);
            self.occupied.set(usize::from(old), !from.slots.is_empty());
        }
        if let Some(to) = self.classes.get_mut(usize::from(new)) {
            to.least = if to.slots.is_empty() { size } else { to.least.min(size) };
            to.slots.insert(slot);
            self.occupied.insert(usize::from(new));
        }
    }

    fn size_of(&self, free: Amounts) -> i32 {
        let parts = weighed(free, self.parts);
        // `i32::MAX` marks agents that do not fit.
        (parts.sum::<f64>() as i32).min(i32::MAX - 1)
    }

    /// Computes the sizes again if the cluster's total has changed much.
    pub(crate) fn rescale(&mut self, total: Amounts, agents: usize) {
        if !self.scale.has_drifted(total) {
            return;
        }
        self.scale = Scale::of(total);
        let count = agents.max(1) as f64;
        self.parts = total.0.map(|all| if all == 0 { 0.0 } else { AVERAGE * count / all as f64 });
        for slot in 0..self.free.len() {
            self.classify(slot);
        }
    }

    /// Learns how many CPUs a GPU needs beside it: as many as the tasks with GPUs hold, or as the
    /// agents have while there is no such task.
    pub(crate) fn learn_gpu_work(&mut self, of_tasks: Amounts, of_agents: Amounts) {
        let from = if of_tasks.gpus_milli() > 0 { of_tasks } else { of_agents };
        self.cpus_per_gpu = from.cpus_milli() as f64 / from.gpus_milli().max(1) as f64;
    }

    /// The free resources of an agent.
    #[must_use]
    #[inline]
    pub fn free(&self, slot: usize) -> Amounts {
        self.free.get(slot).copied().unwrap_or_default()
    }

    /// The free resources of all agents together.
    #[must_use]
    pub const fn total(&self) -> Amounts {
        self.total
    }

    /// Agents with free CPUs or free memory.
    #[must_use]
    pub const fn some(&self) -> &SlotSet {
        &self.some
    }

    /// The slot of the `allowed` agent that can hold `request`, strands the fewest GPUs and has the
    /// least left over. Among equals, the lowest slot wins.
    #[must_use]
    pub fn best(&self, request: Amounts, mut allowed: impl FnMut(usize) -> bool) -> Option<usize> {
        if self.with_gpus.is_empty() {
            return self.tightest(request, allowed);
        }
        if request.gpus_milli() == 0 {
            let strands_none = |slot| self.stranded_by(request, slot) == 0;
            let best = self.tightest(request, |slot| strands_none(slot) && allowed(slot));
            if best.is_some() {
                return best;
            }
        }
        let mut best = ((i64::MAX, i32::MAX), None);
        for slot in self.with_gpus.iter() {
            let key = (self.stranded_by(request, slot), self.size[slot]);
            if key < best.0 && request.fits_in(self.free[slot]) && allowed(slot) {
                best = (key, Some(slot));
            }
        }
        best.1
    }

    /// How many more GPUs of the agent are stranded if it holds `request` too, in thousandths.
    fn stranded_by(&self, request: Amounts, slot: usize) -> i64 {
        let free = self.free(slot);
        self.stranded(free.minus(request)) - self.stranded(free)
    }

    /// Free GPUs that the free CPUs can't keep in use, in thousandths.
    fn stranded(&self, free: Amounts) -> i64 {
        let in_use = free.cpus_milli() as f64 / self.cpus_per_gpu;
        (free.gpus_milli() as f64 - in_use).max(0.0) as i64
    }

    /// The smallest agent that can hold `request`.
    ///
    /// Large requests find whole agents later, because agents that a request nearly fills are used
    /// first.
    fn tightest(&self, request: Amounts, mut allowed: impl FnMut(usize) -> bool) -> Option<usize> {
        match self.best_by_class(request, &mut allowed) {
            ControlFlow::Break(best) => best,
            ControlFlow::Continue(()) => self.best_of_all(request, allowed),
        }
    }

    /// Searches one class after another. Continues with [`ControlFlow::Continue`] if that takes too
    /// long.
    fn best_by_class(
        &self,
        request: Amounts,
        allowed: &mut impl FnMut(usize) -> bool,
    ) -> ControlFlow<Option<usize>> {
        if !has_both(request) || !self.ranks.is_empty() {
            return ControlFlow::Continue(());
        }
        let mut left = self.free.len() / BY_CLASS_PART + BLOCK;
        // An agent that can hold the request is at least as large.
        let least = self.size_of(request);
        let mut next = class(least);
        while let Some(at) = self.occupied.next(next) {
            next = at + 1;
            let (class, mut best) = (&self.classes[at], (i32::MAX, None));
            'class: for word in class.slots.by_word() {
                for slot in word {
                    let size = self.size[slot];
                    if (least..best.0).contains(&size)
                        && request.fits_in(self.free[slot])
                        && allowed(slot)
                    {
                        best = (size, Some(slot));
                        if size == least || size == class.least {
                            break 'class;
                        }
                    }
                    left -= 1;
                    if left == 0 {
                        return ControlFlow::Continue(());
                    }
                }
            }
            if best.1.is_some() {
                return ControlFlow::Break(best.1);
            }
        }
        ControlFlow::Break(None)
    }

    fn best_of_all(&self, request: Amounts, allowed: impl FnMut(usize) -> bool) -> Option<usize> {
        let wanted = request.0.map(small);
        let [cpus, memory, rest @ ..] = wanted;
        let [of_cpus, of_memory, ..] = &self.kinds;
        if wanted.contains(&i32::MAX) {
            // Columns stop at `i32::MAX`, so they cannot compare larger amounts.
            self.scan(request, allowed, |at| self.least_exactly(request, at))
        } else if rest.iter().any(|kind| *kind > 0) {
            let kinds = self.kinds.each_ref();
            self.scan(request, allowed, |at| least(&self.size, kinds, wanted, at))
        } else {
            let (kinds, wanted) = ([of_cpus, of_memory], [cpus, memory]);
            self.scan(request, allowed, |at| least(&self.size, kinds, wanted, at))
        }
    }

    /// Scans block by block. Visits the agents of a block only if `least_of` finds a smaller size
    /// in it than the best one up to now.
    fn scan(
        &self,
        request: Amounts,
        mut allowed: impl FnMut(usize) -> bool,
        least_of: impl Fn(usize) -> i32,
    ) -> Option<usize> {
        let mut best = (i32::MAX, None);
        for at in (0..self.size.len()).step_by(BLOCK) {
            if least_of(at) >= best.0 {
                continue;
            }
            for slot in at..at + BLOCK {
                let size = self.size[slot];
                if size < best.0 && request.fits_in(self.free(slot)) && allowed(slot) {
                    best = (size, Some(slot));
                }
            }
        }
        best.1
    }

    fn least_exactly(&self, request: Amounts, at: usize) -> i32 {
        let fitting = (at..at + BLOCK).filter(|slot| request.fits_in(self.free(*slot)));
        fitting.map(|slot| self.size[slot]).min().unwrap_or(i32::MAX)
    }
}

/// The smallest size in a block among agents that can hold the request. There are no branches,
/// because their outcome would be random; so the compiler can use vector instructions.
#[inline]
fn least<const N: usize>(size: &[i32], kinds: [&Vec<i32>; N], wanted: [i32; N], at: usize) -> i32 {
    let block = |column: &[i32]| -> [i32; BLOCK] {
        let mut block = [0; BLOCK];
        block.copy_from_slice(&column[at..at + BLOCK]);
        block
    };
    let mut sizes = block(size);
    for (kind, wanted) in kinds.into_iter().zip(wanted) {
        for (size, free) in sizes.iter_mut().zip(block(kind)) {
            *size = if wanted <= free { *size } else { i32::MAX };
        }
    }
    sizes.into_iter().min().unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_tightest_fitting_agent_is_chosen() {
        let free = [Amounts::of(8, 8), Amounts::of(2, 2), Amounts::of(3, 3), Amounts::of(1, 9)];
        let columns = Columns::of(&free);
        assert_eq!(columns.best(Amounts::of(2, 2), |_| true), Some(1));
        assert_eq!(columns.best(Amounts::of(2, 2), |slot| slot != 1), Some(2));
        assert_eq!(columns.best(Amounts::of(1, 9), |_| true), Some(3));
        assert_eq!(columns.best(Amounts::of(9, 9), |_| true), None);
    }

    #[test]
    fn gpus_keep_cpus_beside_them() {
        let agent = |cpus: u64, gpus: u64| Amounts::of(cpus * 1_000, 1_000).with_gpus(gpus * 1_000);
        let mut columns = Columns::of(&[agent(16, 4), agent(32, 4), agent(16, 0), agent(0, 0)]);
        columns.learn_gpu_work(agent(12, 3), Amounts::ZERO);
        assert_eq!(columns.best(agent(10, 0), |_| true), Some(2), "no GPU there");
        assert_eq!(columns.best(agent(10, 0), |slot| slot != 2), Some(1), "it has CPUs to spare");
        assert_eq!(columns.best(agent(4, 1), |_| true), Some(0));
        assert_eq!(columns.best(agent(16, 1), |_| true), Some(1));
    }

    #[test]
    fn amounts_above_a_columns_maximum_are_compared() {
        let huge = |memory| Amounts::of(1_000, memory);
        let columns = Columns::of(&[huge(3_000_000_000), huge(5_000_000_000), huge(1)]);
        assert_eq!(columns.best(huge(4_000_000_000), |_| true), Some(1));
        assert_eq!(columns.best(huge(2_000_000_000), |_| true), Some(0));
        assert_eq!(columns.best(huge(6_000_000_000), |_| true), None);
    }

    fn amounts([cpus, memory, disk, gpus]: [u64; 4]) -> Amounts {
        Amounts::of(cpus, memory).with_disk(disk).with_gpus(gpus)
    }

    proptest! {
        #[test]
        fn the_search_finds_the_same_agent_as_a_full_comparison(
            free in prop::collection::vec([0u64..9, 0u64..9, 0u64..3, 0u64..2], 1..300),
            request in [0u64..9, 1u64..9, 0u64..3, 0u64..2],
            forbidden in prop::collection::btree_set(0usize..300, 0..100),
            changes in prop::collection::vec((0usize..300, [0u64..90, 0u64..90, 0u64..3, 0u64..2]), 0..200),
            rescaled in any::<bool>(),
        ) {
            let mut free: Vec<_> = free.into_iter().map(amounts).collect();
            let (mut columns, request) = (Columns::of(&free), amounts(request));
            for (slot, new) in changes {
                let slot = slot % free.len();
                free[slot] = amounts(new);
                columns.set(slot, free[slot]);
            }
            if rescaled {
                columns.rescale(columns.total(), free.len());
            }
            let fitting = (0..free.len()).filter(|slot| request.fits_in(free[*slot]));
            let allowed = fitting.filter(|slot| !forbidden.contains(slot));
            let stranded = |slot| match columns.with_gpus.is_empty() {
                true => 0,
                false => columns.stranded_by(request, slot),
            };
            let best = allowed.min_by_key(|slot| (stranded(*slot), columns.size[*slot], *slot));
            prop_assert_eq!(columns.best(request, |slot| !forbidden.contains(&slot)), best);
            let sum = free.iter().copied().fold(Amounts::ZERO, Amounts::plus);
            prop_assert_eq!(columns.total(), sum);
        }
    }
}
