//! Kills a lent task for its memory, on the meter's thread. The task manager may be waiting for a disk.
//!
//! The meter marks the task's cgroup, kills it, and only then tells the task manager. Whoever finds the
//! task dead reads the mark first, and stores the reason before it removes the cgroup.
//!
//! | the agent dies | the next one |
//! |---|---|
//! | after the mark | finds the mark, and kills the task |
//! | after the kill | finds the exit and the mark, and reports a preemption |
//! | after the reason is stored | reports a preemption, as for any stored kill |

use super::{KillOrder, KillSink};
use crate::guard::kernel_tables;
use headroom_agent_cgroups::{Controller, Group};
use headroom_agent_core::{reclaim::larger_half, status_update::Kill};
use headroom_linux::{memory::keep_code_in_memory, pidfd};
use std::{collections::BTreeMap, path::Path, sync::Once};
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::warn;

/// The cgroups of lent tasks by handle, and whether each was killed.
#[derive(Default)]
pub(super) struct LentKiller {
    groups: BTreeMap<u64, (Group, bool)>,
    aio_scan: Option<JoinHandle<()>>,
}

impl LentKiller {
    pub(super) fn add(&mut self, handle: u64, group: &Group) {
        static LOCK: Once = Once::new();
        LOCK.call_once(keep_code_in_memory);
        self.groups.insert(handle, (group.clone(), false));
    }

    pub(super) fn remove(&mut self, handle: u64) {
        self.groups.remove(&handle);
    }

    /// Whether the task was killed and its processes are gone. The task manager may say so much later.
    pub(super) fn is_dead(&self, handle: u64) -> bool {
        let killed = self.groups.get(&handle).filter(|(_, is_killed)| *is_killed);
        killed.is_some_and(|(group, _)| group.procs().is_ok_and(|pids| pids.is_empty()))
    }

    /// The tasks that hold most of a NUMA node.
    pub(super) fn largest_on_numa_node(&self, node: u32) -> Vec<u64> {
        let held = self.groups.iter().filter_map(|(handle, (group, _))| {
            Some((*handle, group.bytes_on_numa_node(node).ok()?))
        });
        larger_half(held.collect())
    }

    /// Has the task manager kill tasks that take most of the node's slots for asynchronous I/O.
    pub(super) fn free_aio_slots(&mut self, manager: &KillSink) {
        if self.groups.is_empty() || self.aio_scan.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        let Some(slots) = kernel_tables::aio_slots_if_nearly_full() else { return };
        let tasks: Vec<_> =
            self.groups.iter().map(|(handle, (group, _))| (*handle, group.clone())).collect();
        let manager = manager.clone();
        self.aio_scan = Some(spawn_blocking(move || {
            for handle in kernel_tables::aio_victims(slots, &tasks) {
                // If the queue is full, the next step tries again.
                manager(KillOrder::IfLent(
                    handle,
                    Kill::immediate_preemption(kernel_tables::FOR_AIO),
                ));
            }
        }));
    }

    /// Preempts the task that has this directory in the v2 tree.
    pub(super) fn evict(&mut self, cgroup: &Path, why: &str, manager: &KillSink) {
        let has_it = |group: &Group| {
            group.dir(Controller::Unified).is_some_and(|it| cgroup.starts_with(&it.path))
        };
        let found = self.groups.iter().find(|(_, (group, is_killed))| !is_killed && has_it(group));
        if let Some(handle) = found.map(|(handle, _)| *handle) {
            self.kill(handle, why);
            manager(KillOrder::Preempt(handle, Kill::immediate_preemption(why)));
        }
    }

    /// Sends SIGKILL to all processes of a task, unless it is being promoted.
    pub(super) fn kill(&mut self, handle: u64, why: &str) {
        let Some((group, is_killed)) = self.groups.get_mut(&handle) else { return };
        let killed = match group.mark_preempted(why) {
            Ok(false) => return,
            Ok(true) => group.kill_once().map_err(|error| error.to_string()),
            Err(error) => Err(format!("cannot set an attribute of its cgroup: {error}")),
        };
        if let Err(error) = killed {
            return warn!("the task manager has to kill {}: {error}", group.name());
        }
        *is_killed = true;
        let group = group.clone();
        // A process frees its memory only when it gets a CPU and its I/O is done.
        spawn_blocking(move || {
            for pid in group.procs().unwrap_or_default() {
                let _ = pidfd::open(pid).and_then(pidfd::release_memory);
            }
        });
    }
}
