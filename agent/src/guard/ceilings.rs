//! Applies the settings `lent_max_cpus` and `lent_swap_mib` to the lent parents. They hold with any protection.

use super::gap::Gap;
use crate::config::Config;
use headroom_agent_cgroups::Slice;
use headroom_linux::memory::has_swap;

pub(super) struct Ceilings {
    parents: Vec<Slice>,
    pub(super) cpus: Option<f64>,
    swap_bytes: u64,
    pub(super) cpu_gap: Gap,
    swap_gap: Gap,
}

impl Ceilings {
    pub(super) fn new(config: &Config, parents: Vec<Slice>) -> Self {
        // An earlier agent may have had the setting. Without it, a kernel need not have quotas.
        if config.lent_max_cpus.is_none() {
            parents.iter().for_each(|parent| _ = parent.cap_cpus(None));
        }
        let ceilings = Self {
            parents,
            cpus: config.lent_max_cpus,
            swap_bytes: config.swap().lent_bytes,
            cpu_gap: Gap::default(),
            swap_gap: Gap::default(),
        };
        ceilings.apply();
        ceilings
    }

    /// Called in each step, since systemd restores its own values at a reload.
    pub(super) fn apply(&self) {
        if self.cpus.is_some() {
            let capped = self.parents.iter().try_for_each(|parent| parent.cap_cpus(self.cpus));
            self.cpu_gap.record("lent_max_cpus is not enforced, so nothing is lent", capped);
        }
        if has_swap() {
            let capped = self.parents.iter().try_for_each(|it| it.cap_swap(self.swap_bytes));
            self.swap_gap.record("lent_swap_mib holds only for each task alone", capped);
        }
    }

    pub(super) fn swap_gap(&self) -> Option<String> {
        let is_uncounted = has_swap() && !self.parents.iter().all(|it| it.can_limit_swap());
        let uncounted =
            "tasks can take all swap, as the kernel does not count it; boot with swapaccount=1";
        is_uncounted.then(|| uncounted.to_owned()).or_else(|| self.swap_gap.get())
    }
}
