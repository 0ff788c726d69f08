//! Has the kernel take memory from others first when it is short: what the forecast expects a guaranteed
//! task to need stays with it (`memory.low`, cgroup v2).

use super::Meter;
use headroom_agent_cgroups::{Group, Tree};
use tracing::debug;

/// A new value is written if it differs by more than this part.
const TOLERANCE: u64 = 16;

/// The protection of one cgroup.
#[derive(Debug)]
pub(super) struct MemoryLow {
    group: Group,
    bytes: u64,
}

impl MemoryLow {
    /// `None`: the kernel can't do it.
    pub(super) fn of(group: &Group) -> Option<Self> {
        group.has_memory_low().then(|| Self { group: group.clone(), bytes: 0 })
    }

    fn set(&mut self, bytes: u64) {
        if bytes.abs_diff(self.bytes) > self.bytes / TOLERANCE {
            match self.group.set_memory_low(bytes) {
                Ok(()) => self.bytes = bytes,
                Err(error) => debug!("cannot protect the memory of {}: {error}", self.group.name()),
            }
        }
    }
}

impl Meter {
    /// Protects what each guaranteed task is expected to need. A cgroup is protected only as far as those
    /// above it are.
    pub(super) fn protect_memory(&mut self) {
        let mut all = 0_u64;
        for task in &mut self.meters {
            let forecast = self.forecast.node.own_peak(task.handle()).memory_milli_mib;
            let milli_mib = forecast.unwrap_or_else(|| task.request.memory_milli_mib());
            let Some(low) = &mut task.memory_low else { continue };
            let bytes = milli_mib.saturating_mul(1 << 20) / 1_000;
            low.set(bytes);
            all = all.saturating_add(bytes);
        }
        for above in &mut self.memory_low {
            above.set(all);
        }
    }
}

/// The cgroups above those of guaranteed tasks.
pub(super) fn above(tree: Option<&Tree>) -> Vec<MemoryLow> {
    let trees = tree.into_iter().flat_map(Tree::with_predecessors);
    let groups = trees.flat_map(|tree| [Group::clone(&tree.guaranteed()), tree.root()]);
    groups.filter_map(|group| MemoryLow::of(&group)).collect()
}
