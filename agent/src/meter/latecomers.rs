//! Carries out what [`headroom_agent_core::latecomers`] decides.

use super::{Meter, Workload};
use headroom_agent_cgroups::Class;
use headroom_agent_core::latecomers::{WEIGHT, count_in_time};
use tracing::debug;

impl Meter {
    /// Handles rise with each launch, so the next agent finds the same order.
    pub(super) fn weigh_latecomers(&mut self) {
        let mut lent: Vec<_> = self
            .meters
            .iter_mut()
            .filter(|task| task.class == Class::Revocable && !task.workload.is_helper())
            .collect();
        lent.sort_unstable_by_key(|task| task.handle);
        let in_time = count_in_time(
            lent.iter().map(|task| task.request.cpus_milli()),
            self.total.cpus_milli(),
        );
        // An executor's weight changes with its tasks.
        let of_jobs =
            lent.into_iter().enumerate().filter(|(_, task)| task.workload == Workload::JobTask);
        for (position, task) in of_jobs {
            let is_late = position >= in_time;
            if task.is_late.replace(is_late) == Some(is_late) {
                continue;
            }
            let weight_cpus = task.weight_cpus * if is_late { WEIGHT } else { 1.0 };
            if let Some(Err(error)) = task.cgroup.as_ref().map(|it| it.set_cpu_weight(weight_cpus))
            {
                debug!(task = task.name, "cannot change its CPU weight: {error}");
            }
        }
    }
}
