//! Settings of a simulation.

use super::{
    policy::Policy,
    workload::{Job, Profile},
};
use headroom_types::resources::Amounts;
use std::{sync::Arc, time::Duration};

/// Memory of a simulated node as the core sees it. It is independent of the trace's unit, because
/// the size of the smallest offer must be as well.
const NODE_MEMORY_MILLI_MIB: u64 = 1_024_000_000;

/// Settings of the simulation.
#[derive(Clone, Debug)]
pub struct Setup {
    pub policy: Policy,
    /// Whether idle resources are lent and reclaimed.
    pub reclaim: bool,
    /// Number of nodes.
    pub nodes: usize,
    /// CPUs of each node, in thousandths.
    pub node_cpus_milli: u64,
    /// Memory of each node, in thousandths of the trace's unit. `None`: jobs request no memory.
    pub node_memory_milli: Option<u64>,
    /// Number of frameworks that the jobs are distributed to.
    pub frameworks: usize,
    /// Length of a time step.
    pub step: Duration,
    /// Seed for distributing the jobs.
    pub seed: u64,
}

impl Setup {
    /// The real number of frameworks: with the policy `fcfs` there is only one.
    #[must_use]
    pub fn frameworks(&self) -> usize {
        if self.policy == Policy::Fcfs { 1 } else { self.frameworks.max(1) }
    }

    /// The resources of a node, as the core sees them.
    pub(super) const fn node(&self) -> Amounts {
        Amounts::of(self.node_cpus_milli, NODE_MEMORY_MILLI_MIB)
    }

    /// Converts the trace's memory to the core's.
    pub(super) fn to_core_memory(&self, amount_milli: u64) -> u64 {
        let Some(node_milli) = self.node_memory_milli else { return 0 };
        let scaled = u128::from(amount_milli) * u128::from(NODE_MEMORY_MILLI_MIB);
        u64::try_from(scaled / u128::from(node_milli.max(1))).unwrap_or(u64::MAX)
    }

    /// Converts the core's MiB to the trace's unit.
    #[must_use]
    pub fn from_core_memory(&self, mib: f64) -> f64 {
        let node_milli = self.node_memory_milli.unwrap_or(0) as f64;
        mib * node_milli / NODE_MEMORY_MILLI_MIB as f64
    }

    /// The request of a job, as the core sees it.
    pub(super) fn request(&self, job: &Job) -> Amounts {
        let memory = job.memory.as_ref().map_or(0, |memory| memory.request_milli);
        Amounts::of(job.request_cpus_milli, self.to_core_memory(memory))
    }

    /// The usage of a job: CPU, and memory in the core's unit.
    pub(super) fn profiles(&self, job: &Job) -> Profiles {
        let memory = job.memory.as_ref().filter(|_| self.node_memory_milli.is_some());
        let memory = memory.map(|memory| memory.profile.mapped(|used| self.to_core_memory(used)));
        (Arc::new(job.profile.clone()), memory.map(Arc::new))
    }
}

/// Usage of CPU and of memory.
pub(super) type Profiles = (Arc<Profile>, Option<Arc<Profile>>);
