//! Keeps lent work from evicting the page cache that owners live on.
//!
//! The kernel counts all page cache as available. This controller counts the owners' *hot* cache as used:
//!
//! 1. The cache of lent tasks may fill free memory, but for a reserve. On a node without free memory it gets
//!    an *allowance* of the owners' cold cache, which grows slowly and is halved when owners refault.
//! 2. Other memory of lent tasks cannot be dropped. So the reclaimer is told that memory is short before the
//!    hot cache is all that is left, and it freezes and then kills them.

pub mod numa;

use super::Protection;
use crate::reclaim::{MAX_CHECK_INTERVAL, MIN_CHECK_INTERVAL, time_to_fill};
use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const MIB: u64 = 1 << 20;
/// Memory that lent cache leaves free, in thousandths of the node's.
const RESERVE_MILLI: u64 = 30;
/// Lent tasks may always have this much cache, or 2 % of a small node. With less they would only sleep.
const MIN_LENT_CACHE_BYTES: u64 = 256 * MIB;
/// The reclaimer's thresholds move by this much when they apply to memory beside the hot cache: it freezes
/// when 3 % of the node is left, and kills at 1 %.
const THRESHOLD_SHIFT_MILLI: u64 = 40;
/// The kernel deactivates hot pages under pressure. So the peak counts for this long.
const PEAK_TIME: Duration = Duration::from_secs(60);
/// A working set that owners have shown by refaults counts for this long.
const LEARNED_TIME: Duration = Duration::from_secs(12 * 3_600);
/// The next agent counts what owners have read repeatedly for this long, since it starts without samples.
const REREAD_TIME_S: u32 = 2 * 3_600;
/// Harmful windows count together if less time is between them: many services work in bursts.
const HARM_GAP: Duration = Duration::from_secs(10);
/// The allowance grows by 1 % of the node's memory after this time without harm.
const RAISE_INTERVAL: Duration = Duration::from_secs(10);
/// Refaults are judged over at least this time.
const WINDOW: Duration = Duration::from_secs(1);
/// After so many harmful windows without an allowance, all of the owners' cache counts as hot.
const WINDOWS_TO_ESCALATE: u32 = 3;
/// The interval of checks while lent tasks grow and next to no memory is free.
const GROWTH_INTERVAL: Duration = Duration::from_millis(25);

/// The node's memory at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    pub available_bytes: u64,
    pub free_bytes: u64,
    /// The page cache of everything but lent tasks.
    pub owners_cache_bytes: u64,
    /// The part of it that the kernel calls active, or that is mapped.
    pub owners_active_bytes: u64,
    /// What owners were seen to read repeatedly. The multi-generation LRU does not call that active.
    pub owners_reread_bytes: u64,
    /// Whether one of several NUMA nodes is full.
    pub has_full_numa_node: bool,
    /// What owners have read again after its eviction, since boot.
    pub owners_refaulted_bytes: Option<u64>,
    pub lent_cache_bytes: u64,
    /// Memory of lent tasks that the kernel cannot drop.
    pub lent_other_bytes: u64,
    pub has_lent_tasks: bool,
}

/// What follows from a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The owners' cache that is not lendable.
    pub hot_bytes: u64,
    /// The most cache that all lent tasks together may have.
    pub lent_cache_bytes: u64,
    /// Whether they have reached that.
    pub is_binding: bool,
    /// What the reclaimer shall take for the available memory.
    pub available_bytes: u64,
    /// Whether lent tasks must give up memory on a full NUMA node.
    pub must_free_numa_node: bool,
    /// The time until the next sample.
    pub interval: Duration,
}

/// The size of a node.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub cpus_milli: u64,
    pub memory_bytes: u64,
    /// The free memory at which kswapd stops evicting.
    pub high_watermark_bytes: u64,
}

/// The owners' working set, for the next agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedCache {
    hot_bytes: u64,
    left_s: u32,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct CacheController {
    is_strict: bool,
    capacity: Capacity,
    peak: (Time, u64),
    /// Until when this much counts as hot, whatever the kernel says.
    learned: (Time, u64),
    reread_bytes: u64,
    /// The owners' cache at the start of the window.
    window_cache_bytes: u64,
    /// When owners last refaulted on a full NUMA node, and in how many windows.
    numa_harm: Option<(Time, u32)>,
    allowance_bytes: u64,
    /// The last change of the allowance, or the last harm.
    steered: Time,
    /// The start of the window, and the owners' refaults then.
    window: Option<(Time, u64)>,
    /// What owners refault without lent tasks.
    baseline_bytes_per_s: u64,
    /// Their refaults in the last window, and the budget for them. `None`: there was no lent task.
    beside_lent: Option<(u64, u64)>,
    harmful_windows: u32,
    last_harm: Option<Time>,
    /// When lent tasks were last seen to grow, and their size at the last sample.
    growth: (Option<Time>, u64),
}

impl CacheController {
    /// `None` with [`Protection::CpuOnly`].
    #[must_use]
    pub fn new(protection: Protection, capacity: Capacity) -> Option<Self> {
        (protection != Protection::CpuOnly).then_some(Self {
            is_strict: protection == Protection::Strict,
            capacity,
            peak: (Time::ZERO, 0),
            learned: (Time::ZERO, 0),
            reread_bytes: 0,
            window_cache_bytes: 0,
            numa_harm: None,
            allowance_bytes: 0,
            steered: Time::ZERO,
            window: None,
            baseline_bytes_per_s: 0,
            beside_lent: None,
            harmful_windows: 0,
            last_harm: None,
            growth: (None, 0),
        })
    }

    pub fn restore(&mut self, now: Time, saved: SavedCache) {
        let left = LEARNED_TIME.min(Duration::from_secs(saved.left_s.into()));
        self.learned = (now + left, saved.hot_bytes);
    }

    #[must_use]
    pub fn save(&self, now: Time) -> SavedCache {
        if self.reread_bytes > self.learned.1 {
            return SavedCache { hot_bytes: self.reread_bytes, left_s: REREAD_TIME_S };
        }
        SavedCache { hot_bytes: self.learned.1, left_s: self.learned.0.since(now).as_secs() as u32 }
    }

    /// The cache that lent tasks may always have.
    #[must_use]
    pub fn min_lent_cache_bytes(&self) -> u64 {
        MIN_LENT_CACHE_BYTES.min(self.share(20))
    }

    /// Whether owners have refaulted beside lent work in the last minute.
    #[must_use]
    pub fn is_harmed(&self, now: Time) -> bool {
        self.last_harm.is_some_and(|at| now.since(at) < PEAK_TIME)
    }

    #[must_use]
    pub fn harm(&self) -> Option<super::Harm> {
        let (bytes_per_s, budget) = self.beside_lent?;
        let values = [bytes_per_s, self.baseline_bytes_per_s, budget].map(|it| it as f64);
        Some(super::Harm::new(super::Resource::PageCache, "refault_bytes_per_s".into(), values))
    }

    /// Takes the next sample.
    pub fn decide(&mut self, now: Time, sample: &Sample) -> Decision {
        if now >= self.learned.0 {
            self.learned.1 = 0;
        }
        self.judge_refaults(now, sample);
        self.reread_bytes = sample.owners_reread_bytes;
        if sample.owners_active_bytes >= self.peak.1 || now.since(self.peak.0) >= PEAK_TIME {
            self.peak = (now, sample.owners_active_bytes);
        }
        let known_bytes = self.peak.1.max(self.learned.1).max(self.reread_bytes);
        let hot_bytes = known_bytes.min(sample.owners_cache_bytes);
        let cache_bytes = sample.owners_cache_bytes + sample.lent_cache_bytes;
        // Without reclaimable slabs: the kernel shrinks them only along with the page cache.
        let spare_bytes = sample.available_bytes.min(sample.free_bytes + cache_bytes);
        let spare_bytes = spare_bytes.saturating_sub(hot_bytes);
        let lent_cache_bytes = self.lent_cache_limit(now, sample, spare_bytes);
        let is_to_blame = self.is_to_blame(sample, hot_bytes);
        let beside_hot = is_to_blame.then(|| spare_bytes + self.share(THRESHOLD_SHIFT_MILLI));
        let numa_harm =
            self.numa_harm.as_mut().filter(|(_, windows)| *windows >= WINDOWS_TO_ESCALATE);
        let must_free_numa_node = numa_harm.map(|(_, windows)| *windows = 0).is_some();
        Decision {
            hot_bytes,
            lent_cache_bytes,
            must_free_numa_node,
            is_binding: sample.has_lent_tasks && is_near(sample.lent_cache_bytes, lent_cache_bytes),
            available_bytes: beside_hot.unwrap_or(u64::MAX).min(sample.available_bytes),
            interval: self.interval(now, sample),
        }
    }

    fn share(&self, milli: u64) -> u64 {
        self.capacity.memory_bytes / 1_000 * milli
    }

    fn reserve_bytes(&self) -> u64 {
        self.share(RESERVE_MILLI).max(2 * self.capacity.high_watermark_bytes)
    }

    fn lent_cache_limit(&mut self, now: Time, sample: &Sample, spare_bytes: u64) -> u64 {
        if self.numa_harm.is_some_and(|(at, _)| now.since(at) < PEAK_TIME) {
            return self.min_lent_cache_bytes();
        }
        let of_free =
            (sample.lent_cache_bytes + sample.free_bytes).saturating_sub(self.reserve_bytes());
        let floor = self.allowance_bytes.max(self.min_lent_cache_bytes());
        let wants_more =
            sample.has_lent_tasks && of_free <= floor && is_near(sample.lent_cache_bytes, floor);
        if !wants_more || self.is_strict {
            self.steered = now;
        } else if now.since(self.steered) >= RAISE_INTERVAL {
            (self.steered, self.allowance_bytes) = (now, floor + self.share(10));
        }
        // The other half keeps the kernel from deactivating hot pages.
        self.allowance_bytes = self.allowance_bytes.min(spare_bytes / 2);
        of_free.max(self.allowance_bytes).max(self.min_lent_cache_bytes())
    }

    fn judge_refaults(&mut self, now: Time, sample: &Sample) {
        let Some(bytes_per_s) = self.refault_rate(now, sample) else { return };
        if !sample.has_lent_tasks {
            self.baseline_bytes_per_s = self.baseline_bytes_per_s / 4 * 3 + bytes_per_s / 4;
        }
        let budget =
            (sample.owners_cache_bytes / if self.is_strict { 4_000 } else { 1_000 }).max(MIB);
        let budget = 2 * self.baseline_bytes_per_s + budget;
        self.beside_lent = sample.has_lent_tasks.then_some((bytes_per_s, budget));
        let before = std::mem::replace(&mut self.window_cache_bytes, sample.owners_cache_bytes);
        if !sample.has_lent_tasks || bytes_per_s <= budget {
            return;
        }
        let is_refilling = sample.owners_cache_bytes.saturating_sub(before) > bytes_per_s / 2;
        // With memory to spare on all NUMA nodes, it was not lent work that evicted the pages.
        if sample.free_bytes < 2 * self.reserve_bytes() {
            self.note_harm(now, sample);
        } else if sample.has_full_numa_node && !is_refilling {
            let recent = self.numa_harm.filter(|(at, _)| now.since(*at) < HARM_GAP);
            self.numa_harm = Some((now, recent.map_or(0, |(_, windows)| windows) + 1));
            self.last_harm = Some(now);
        }
    }

    fn note_harm(&mut self, now: Time, sample: &Sample) {
        if self.last_harm.replace(now).is_none_or(|at| now.since(at) >= HARM_GAP) {
            self.harmful_windows = 0;
        }
        let has_allowance = self.allowance_bytes > self.min_lent_cache_bytes();
        self.harmful_windows = self.harmful_windows.saturating_add((!has_allowance).into());
        self.steered = now;
        self.allowance_bytes /= 2;
        // Owners need more than they have now, and perhaps all that lent tasks have taken.
        if self.harmful_windows >= WINDOWS_TO_ESCALATE
            && self.is_to_blame(sample, sample.owners_cache_bytes)
        {
            let needed_bytes = sample.owners_cache_bytes + sample.lent_other_bytes;
            self.learned = (now + LEARNED_TIME, needed_bytes.max(self.learned.1));
        }
    }

    /// Killing lent tasks that hold less would give the owners next to nothing.
    const fn is_to_blame(&self, sample: &Sample, hot_bytes: u64) -> bool {
        sample.lent_other_bytes > hot_bytes / 100 * if self.is_strict { 1 } else { 3 }
    }

    /// The owners' refaults in bytes per second, at the end of each window.
    fn refault_rate(&mut self, now: Time, sample: &Sample) -> Option<u64> {
        let refaulted = sample.owners_refaulted_bytes?;
        let (since, before) = *self.window.get_or_insert((now, refaulted));
        if now.since(since) < WINDOW {
            return None;
        }
        // It is the difference of two counters, and steps back when one of them lags.
        self.window = Some((now, refaulted.max(before)));
        Some((refaulted.saturating_sub(before) as f64 / now.since(since).as_secs_f64()) as u64)
    }

    fn interval(&mut self, now: Time, sample: &Sample) -> Duration {
        let lent_bytes = sample.lent_cache_bytes + sample.lent_other_bytes;
        let has_grown = lent_bytes > self.growth.1 + self.reserve_bytes() / 64;
        self.growth = (if has_grown { Some(now) } else { self.growth.0 }, lent_bytes);
        let is_growing = self.growth.0.is_some_and(|at| now.since(at) < WINDOW);
        let shortest = if is_growing { GROWTH_INTERVAL } else { MIN_CHECK_INTERVAL };
        let free_mib = sample.free_bytes.saturating_sub(self.reserve_bytes()) / MIB;
        time_to_fill(free_mib, self.capacity.cpus_milli).clamp(shortest, MAX_CHECK_INTERVAL)
    }
}

const fn is_near(bytes: u64, limit_bytes: u64) -> bool {
    bytes >= limit_bytes / 4 * 3
}

#[cfg(test)]
mod tests;
