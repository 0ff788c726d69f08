//! Counts the page cache that is in use. The kernel calls all of it available.

use super::Meter;
use crate::{config::Config, node};
use headroom_agent_cgroups::Class;
use headroom_agent_core::usage::milli_mib;
use headroom_linux::{memory::cpu_list_bytes, parse::MemInfo};
use headroom_proto::v1 as wire;
use headroom_types::{report::Usage, time::Time};

/// The memory that the node has beyond what it gives to tasks.
pub(super) fn withheld_bytes(config: &Config) -> u64 {
    let given_mib = node::total(config).memory_mib as u64;
    (node::capacity().memory_milli_mib() / 1_000).saturating_sub(given_mib) << 20
}

impl Meter {
    /// Updates the memory that everything but tasks uses. `of_tasks` is in thousandths of a MiB.
    pub(super) fn measure_system_memory(
        &mut self,
        now: Time,
        memory: Option<MemInfo>,
        of_tasks: u64,
    ) {
        // Without lent tasks there are no checks of the pressure. The guard also clears its limit here.
        if let Some(memory) = memory.filter(|_| !self.has_lent_tasks()) {
            self.guard.cache.check(now, &memory, false);
        }
        // What tasks have freed stays in the CPUs' lists for minutes, and the kernel does not count it as available.
        let used =
            memory.map(|it| it.total_bytes.saturating_sub(it.available_bytes + cpu_list_bytes()));
        let used = used.map(|used| milli_mib(used.saturating_add(self.used_cache_bytes())));
        self.system.memory_milli_mib = used.map(|all| all.saturating_sub(of_tasks));
    }

    /// The files that tasks use often, and the hot cache of other owners. What fits into the withheld
    /// memory does not count, as that is never offered.
    fn used_cache_bytes(&self) -> u64 {
        let of_class = |class| {
            let tasks = self.meters.iter().zip(&self.files).filter(|(task, _)| task.class == class);
            tasks.filter_map(|(_, files)| files.sample().active_file_bytes).sum::<u64>()
        };
        let hot_bytes = self.guard.cache.hot_bytes().saturating_sub(self.withheld_bytes);
        of_class(Class::Guaranteed).max(hot_bytes) + of_class(Class::Revocable)
    }

    /// Tells the guard who refaults, whenever owners were measured.
    pub(super) fn name_cache_owner(
        &mut self,
        now: Time,
        owners: Option<&wire::Owners>,
        tasks: &[(wire::TaskReport, Usage)],
    ) {
        let Some(owners) = owners else { return };
        let owners = owners.owners.iter().map(|owner| (owner.name.as_str(), &owner.io));
        let tasks =
            self.meters.iter().zip(tasks).filter(|(task, _)| task.class == Class::Guaranteed);
        let tasks = tasks.map(|(task, (report, _))| (task.name.as_str(), &report.io));
        let refaults =
            owners.chain(tasks).filter_map(|(name, io)| Some((name, io.as_ref()?.refaults_per_s?)));
        self.guard.cache.name_owner(now, refaults);
    }
}
