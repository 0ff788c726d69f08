//! The CPU weight of all guaranteed tasks together, against the node's other programs.

use super::TaskManager;
use headroom_agent_cgroups::CgroupError;
use std::{sync::LazyLock, thread::available_parallelism};
use tracing::warn;

/// Counting them reads several files.
static CPUS: LazyLock<u64> =
    LazyLock::new(|| available_parallelism().map_or(u64::MAX, |cpus| cpus.get() as u64));

/// The weight that was set last, in whole CPUs.
#[derive(Debug, Default)]
pub(super) struct Weight {
    cpus: u64,
    /// A kernel that refuses it once does so always.
    is_refused: bool,
}

impl TaskManager {
    /// Weighs the tasks that there are now. Once a tick is enough for less: where tasks follow one another,
    /// the weight stays.
    pub(super) fn weigh(&mut self) {
        self.set_weight(self.promised_cpus());
    }

    /// Weighs new tasks before they start.
    pub(super) fn weigh_more(&mut self) {
        self.set_weight(self.promised_cpus().max(self.weight.cpus));
    }

    /// What guaranteed tasks hold together, at least one CPU: the supervisors need time, too. A node may give more
    /// CPUs than it has. With the weight of them all, the agent and the node's other programs would hardly run.
    fn promised_cpus(&self) -> u64 {
        let held = self.tasks.iter().filter(|task| !task.revocable && !task.has_ended());
        let milli: u64 = held.map(|task| task.order.amounts.cpus_milli()).sum();
        milli.div_ceil(1_000).clamp(1, *CPUS)
    }

    fn set_weight(&mut self, cpus: u64) {
        let Some(tree) = self.containerizer.tree() else { return };
        if cpus == self.weight.cpus || self.weight.is_refused {
            return;
        }
        match tree.set_promised_cpus(cpus as f64) {
            Ok(()) => self.weight.cpus = cpus,
            Err(error) => {
                self.weight.is_refused = true;
                // The agent names a missing controller at its start.
                if !matches!(error, CgroupError::NoController { .. }) {
                    warn!("other processes may take CPU time that tasks were promised: {error}");
                }
            }
        }
    }
}
