//! Finds the CPUs that an owner has to itself.

use std::collections::{BTreeMap, BTreeSet};

/// The owner of each CPU that only one is pinned to. `cpusets`: those of the owners' cgroups.
///
/// A cpuset with more than half of the CPUs fences its owner in rather than reserving something, as the kubelet's
/// shared pool does.
#[must_use]
pub fn exclusive_cpus(
    cpusets: &[(String, BTreeSet<u32>)],
    node_cpus: usize,
) -> BTreeMap<u32, String> {
    let mut pinned = BTreeMap::<u32, Option<&String>>::new();
    for (owner, cpus) in cpusets.iter().filter(|(_, cpus)| 2 * cpus.len() <= node_cpus) {
        for cpu in cpus {
            pinned.entry(*cpu).or_insert(Some(owner)).take_if(|first| *first != owner);
        }
    }
    pinned.into_iter().filter_map(|(cpu, owner)| Some((cpu, owner?.clone()))).collect()
}
