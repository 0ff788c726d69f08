//! Measures the page cache of owners and of lent work, and applies the limit that
//! [`headroom_agent_core::guard::cache`] decides.

mod lent_group;

use super::gap::Gap;
use headroom_agent_cgroups::{CacheUsage, Slice};
use headroom_agent_core::guard::{
    ActiveLimit, Protection, Resource,
    cache::{
        CacheController, Capacity, Decision, Sample, SavedCache,
        numa::{NumaNode, crowded_node},
    },
};
use headroom_agent_measure::{files::memory_info, probe::Probe};
use headroom_linux::{
    clock::now,
    memory,
    parse::{MemInfo, value_of},
};
use headroom_types::time::Time;
use lent_group::LentGroup;
use std::{fs::File, os::unix::fs::FileExt as _, time::Duration};

/// The refault counters are among the first lines of /proc/vmstat.
const VMSTAT_BYTES: usize = 2 << 10;
/// Formatting /proc/vmstat takes longer than all other files of a check.
const VMSTAT_INTERVAL: Duration = Duration::from_secs(1);
const REREADS_INTERVAL: Duration = Duration::from_millis(4_500);
/// A limit is shown for this long after lent tasks were last held by it.
const SHOWN_TIME: Duration = Duration::from_secs(5);

/// The guard of the page cache.
pub(crate) struct CacheGuard {
    /// `None`: the cache is not protected.
    controller: Option<CacheController>,
    groups: Vec<LentGroup>,
    parents: Vec<Slice>,
    open_gap: Gap,
    /// Empty if the machine has only one.
    numa_nodes: Vec<u32>,
    /// When the probe was asked, and its answer.
    rereads: (Time, Option<u64>),
    /// The kernel hides which pages are hot, and the probe does not sample them.
    is_blind: bool,
    vmstat: Option<File>,
    vmstat_read: Option<Time>,
    page_bytes: u64,
    hot_bytes: u64,
    /// The limit that holds lent tasks back, and when it last did.
    active: Option<(ActiveLimit, Time)>,
}

impl CacheGuard {
    pub(super) fn new(parents: Vec<Slice>, protection: Protection, saved: SavedCache) -> Self {
        let open_gap = Gap::default();
        let mut outcome = Ok(());
        let open =
            |parent: &Slice| LentGroup::open(parent).map_err(|error| outcome = Err(error)).ok();
        let groups: Vec<_> = parents.iter().filter_map(open).collect();
        open_gap.record("lent tasks can evict the owners' files", outcome);
        let page_bytes = memory::page_bytes();
        let capacity = memory_info().filter(|_| !groups.is_empty()).map(|memory| Capacity {
            cpus_milli: (crate::node::cpus() * 1e3) as u64,
            memory_bytes: memory.total_bytes,
            high_watermark_bytes: memory::high_watermark_bytes(),
        });
        let mut controller =
            capacity.and_then(|capacity| CacheController::new(protection, capacity));
        match &mut controller {
            Some(controller) => controller.restore(now(), saved),
            None => groups.iter().for_each(LentGroup::clear),
        }
        Self {
            controller,
            parents,
            open_gap,
            numa_nodes: Some(memory::numa_nodes())
                .filter(|nodes| nodes.len() > 1)
                .unwrap_or_default(),
            rereads: (Time::ZERO, None),
            is_blind: false,
            groups,
            vmstat: File::open("/proc/vmstat").ok(),
            vmstat_read: None,
            page_bytes,
            hot_bytes: 0,
            active: None,
        }
    }

    /// The page cache that owners use often, at the last check.
    pub(crate) const fn hot_bytes(&self) -> u64 {
        self.hot_bytes
    }

    /// Measures, and adjusts the limit on another thread. `None`: the cache is not protected.
    pub(crate) fn check(
        &mut self,
        now: Time,
        memory: &MemInfo,
        has_lent_tasks: bool,
    ) -> Option<Decision> {
        let cache = memory.cache.filter(|_| self.controller.is_some())?;
        let usages: Vec<_> = self.groups.iter().map(LentGroup::usage).collect();
        let lent = |of: fn(&CacheUsage) -> u64| usages.iter().map(of).sum::<u64>();
        let lent_cache_bytes = lent(|usage| usage.cache_bytes);
        let active = cache.active_bytes.saturating_sub(lent(|usage| usage.active_bytes));
        // The kernel activates a mapped page only when it tries to evict it.
        let mapped = cache.mapped_bytes.saturating_sub(lent(|usage| usage.mapped_bytes));
        let owners_refaulted_bytes = self.owners_refaulted_bytes(now, &usages);
        let is_judged = has_lent_tasks && owners_refaulted_bytes.is_some();
        let sample = Sample {
            available_bytes: memory.available_bytes,
            free_bytes: cache.free_bytes,
            owners_cache_bytes: cache.bytes.saturating_sub(lent_cache_bytes),
            owners_active_bytes: active.max(mapped),
            owners_reread_bytes: self.rereads.1.map_or(0, |bytes| bytes.saturating_add(mapped)),
            has_full_numa_node: is_judged && self.numa_nodes().any(|node| node.is_full()),
            owners_refaulted_bytes,
            lent_cache_bytes,
            lent_other_bytes: if has_lent_tasks { lent(|usage| usage.other_bytes) } else { 0 },
            has_lent_tasks,
        };
        let controller = self.controller.as_mut()?;
        let (decision, least) =
            (controller.decide(now, &sample), controller.min_lent_cache_bytes());
        for (group, usage) in self.groups.iter_mut().zip(&usages) {
            let of_others = lent_cache_bytes - usage.cache_bytes;
            let allowed = decision.lent_cache_bytes.saturating_sub(of_others).max(least);
            group.limit(usage, has_lent_tasks.then_some(allowed));
        }
        self.note(now, &sample, &decision);
        Some(decision)
    }

    fn owners_refaulted_bytes(&mut self, now: Time, lent: &[CacheUsage]) -> Option<u64> {
        if self.vmstat_read.is_some_and(|at| now.since(at) < VMSTAT_INTERVAL) {
            return None;
        }
        self.vmstat_read = Some(now);
        let mut text = [0; VMSTAT_BYTES];
        let length = self.vmstat.as_ref()?.read_at(&mut text, 0).ok()?;
        let all = value_of(&text[..length], b"workingset_refault_file")?;
        let lent = lent.iter().map(|usage| usage.refaulted_pages).sum::<Option<u64>>()?;
        Some(all.saturating_sub(lent).saturating_mul(self.page_bytes))
    }

    fn note(&mut self, now: Time, sample: &Sample, decision: &Decision) {
        self.hot_bytes = decision.hot_bytes;
        if decision.is_binding {
            let new = || (ActiveLimit::new(Resource::PageCache, String::new(), now), now);
            let (limit, held) = self.active.get_or_insert_with(new);
            limit.memory_mib = Some((sample.lent_other_bytes + decision.lent_cache_bytes) >> 20);
            *held = now;
        }
        self.active.take_if(|(_, held)| !sample.has_lent_tasks || now.since(*held) > SHOWN_TIME);
    }

    /// Names the owner with the most refaults as the cause of the limit, if owners were harmed.
    pub(crate) fn name_owner<'a>(
        &mut self,
        now: Time,
        refaults: impl Iterator<Item = (&'a str, f64)>,
    ) {
        let is_harmed = self.controller.as_ref().is_some_and(|it| it.is_harmed(now));
        let Some((limit, _)) = self.active.as_mut().filter(|_| is_harmed) else { return };
        let worst = refaults.filter(|(_, rate)| *rate > 0.0).max_by(|a, b| a.1.total_cmp(&b.1));
        if let Some((name, _)) = worst {
            name.clone_into(&mut limit.owner);
        }
    }

    pub(super) fn limit(&self) -> Option<ActiveLimit> {
        self.active.as_ref().map(|(limit, _)| limit.clone())
    }

    pub(super) fn harm(&self) -> Option<headroom_agent_core::guard::Harm> {
        self.controller.as_ref()?.harm()
    }

    pub(super) fn sample_rereads(&mut self, now: Time, probe: &Probe) {
        if now.since(self.rereads.0) >= REREADS_INTERVAL {
            self.rereads = (now, probe.reread_bytes(now));
            self.is_blind = self.rereads.1.is_none() && memory::has_multi_generation_lru();
        }
    }

    /// Without the bytes of lent tasks.
    fn numa_nodes(&self) -> impl Iterator<Item = NumaNode> {
        self.numa_nodes.iter().filter_map(|number| {
            let (total_bytes, free_bytes) = memory::numa_node_bytes(*number)?;
            Some(NumaNode { number: *number, total_bytes, free_bytes, lent_bytes: 0 })
        })
    }

    /// The full NUMA node of which lent tasks hold most.
    pub(crate) fn crowded_numa_node(&self) -> Option<u32> {
        let nodes = self.numa_nodes().map(|node| {
            let lent_bytes =
                self.parents.iter().flat_map(|it| it.bytes_on_numa_node(node.number)).sum();
            NumaNode { lent_bytes, ..node }
        });
        crowded_node(&nodes.collect::<Vec<_>>())
    }

    pub(super) fn save(&self, now: Time) -> SavedCache {
        self.controller.as_ref().map(|controller| controller.save(now)).unwrap_or_default()
    }

    pub(super) fn is_refused(&self) -> bool {
        self.groups.iter().any(|group| group.gap.get().is_some())
    }

    pub(super) fn gaps(&self) -> [Option<String>; 3] {
        let blind = "owners lose hot files once before they are protected: the multi-generation LRU hides them, \
        and sampling reads needs eBPF, Linux 6.12 and an agent that was started with that LRU on";
        [
            self.open_gap.get(),
            self.groups.iter().find_map(|group| group.gap.get()),
            self.is_blind.then(|| blind.to_owned()),
        ]
    }
}
