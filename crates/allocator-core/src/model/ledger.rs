//! Sums of allocated, used and revocable resources over time steps, and of waiting times.

use crate::model::agents::Sums;

/// Sums over all steps and workloads.
///
/// Allocated resources are those that no one else can use. Revocable allocations that share
/// capacity with guaranteed ones count once, so the sum never exceeds the capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Ledger {
    /// Number of steps.
    pub steps: u64,
    /// Allocated CPUs, summed over steps.
    pub held_cpus: f64,
    /// CPUs used by tasks where measured, summed over steps.
    pub used_cpus: f64,
    /// Allocated memory in MiB, summed over steps.
    pub held_memory_mib: f64,
    /// Memory used by tasks where measured, in MiB, summed over steps.
    pub used_memory_mib: f64,
    /// CPUs allocated to revocable tasks, summed over steps.
    pub lent_cpus: f64,
    /// Memory allocated to revocable tasks in MiB, summed over steps.
    pub lent_memory_mib: f64,
    /// CPUs allocated to tasks whose work was then lost, summed over the steps since their last checkpoint.
    pub lost_cpus: f64,
    /// Number of workloads that were placed after waiting.
    pub waits: u64,
    /// Sum of their waiting times, in steps from the request to the first allocation.
    pub wait_steps: u64,
    /// The longest waiting time, in steps.
    pub wait_steps_max: u64,
}

impl Ledger {
    pub(crate) fn placed(&mut self, waited_steps: u64) {
        self.waits += 1;
        self.wait_steps += waited_steps;
        self.wait_steps_max = self.wait_steps_max.max(waited_steps);
    }

    /// Allocated CPUs divided by used CPUs. None if no usage was measured.
    #[must_use]
    pub fn held_over_used_cpus(&self) -> Option<f64> {
        (self.used_cpus > 0.0).then(|| self.held_cpus / self.used_cpus)
    }

    /// Adds the allocations and the usage of the step that ends now.
    pub(crate) fn account(&mut self, Sums { held, lent, used, .. }: Sums) {
        self.steps += 1;
        self.held_cpus += held.cpus();
        self.held_memory_mib += held.memory_mib();
        self.used_cpus += used.cpus();
        self.used_memory_mib += used.memory_mib();
        self.lent_cpus += lent.cpus();
        self.lent_memory_mib += lent.memory_mib();
    }
}
