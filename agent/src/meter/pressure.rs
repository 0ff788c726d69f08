//! Checks for pressure and carries out what [`headroom_agent_core::reclaim`] decides.

use super::{Meter, Workload, metered::TaskMeter, now, report};
use headroom_agent_cgroups::{Class, Tree};
use headroom_agent_core::local_lending::LocalLending;
use headroom_agent_core::reclaim::{
    Action, LentTask, MAX_CHECK_INTERVAL, MIN_CHECK_INTERVAL, Policy, Signals,
};
use headroom_agent_core::status_update::Kill;
use headroom_agent_measure::files::{FileId, Reader};
use headroom_linux::{
    memory::cpu_list_bytes,
    parse::{MemInfo, cpu_usage_ns},
};
use headroom_proto::v1 as wire;
use headroom_types::{ids::TaskHandle, time::Time};
use std::time::Duration;
use tracing::{debug, info, warn};

const FOR_CACHE: &str = "owners need the memory for the files that they use often";

/// Measures the CPU time of all guaranteed or all lent tasks, ended ones included, from one file for each tree.
#[derive(Debug, Default)]
pub(super) struct ClassUsage {
    files: Vec<FileId>,
    before: Option<(Time, Option<u64>)>,
    recent_milli: Option<u64>,
}

/// Usage between two checks, in thousandths of a CPU.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rate {
    elapsed: Duration,
    pub(super) milli: Option<u64>,
}

impl ClassUsage {
    pub(super) fn open(reader: &mut Reader, tree: Option<&Tree>, class: Class) -> Self {
        let files = tree
            .into_iter()
            .flat_map(Tree::with_predecessors)
            .filter_map(|tree| reader.open(&tree.slice(class).cpu_usage_file()?).ok());
        Self { files: files.collect(), ..Self::default() }
    }

    /// The usage over about the shortest interval of the reclaimer, however often the guard checks.
    fn recent(&mut self, reader: &mut Reader, now: Time) -> Option<u64> {
        if self.before.is_none_or(|(at, _)| now.since(at) >= MIN_CHECK_INTERVAL * 9 / 10) {
            let used = self.used(reader, now);
            // If no checks were needed for a while, the previous totals are too old.
            self.recent_milli = used.milli.filter(|_| used.elapsed <= MAX_CHECK_INTERVAL * 2);
        }
        self.recent_milli
    }

    pub(super) fn used(&mut self, reader: &mut Reader, now: Time) -> Rate {
        let mut total_ns = (!self.files.is_empty()).then_some(0_u64);
        reader.read(&self.files, |_, text| {
            let more = text.ok().and_then(cpu_usage_ns);
            total_ns = total_ns.zip(more).and_then(|(sum, more)| sum.checked_add(more));
        });
        let Some((at, before_ns)) = self.before.replace((now, total_ns)) else {
            return Rate::default();
        };
        let elapsed = now.since(at);
        let used_ns = total_ns.zip(before_ns).and_then(|(new, old)| new.checked_sub(old));
        let milli = |ns| u64::try_from(u128::from(ns) * 1_000 / elapsed.as_nanos().max(1)).ok();
        Rate { elapsed, milli: used_ns.and_then(milli) }
    }
}

fn lent_task(task: &TaskMeter) -> LentTask {
    let used = task.before.unwrap_or_default();
    LentTask {
        handle: task.handle(),
        since: task.since,
        work: Duration::from_nanos(
            used.cpu_ns.unwrap_or_default().saturating_sub(task.saved_cpu_ns),
        ),
        is_of_job: task.workload != Workload::FrameworkTask,
        memory_mib: used.memory_bytes.unwrap_or_default() >> 20,
    }
}

impl Meter {
    /// Returns the time until the next check.
    pub(super) fn check_pressure(&mut self) -> Duration {
        self.add_new();
        let checked_at = now();
        let guaranteed = self.guaranteed_usage.recent(&mut self.reader, checked_at);
        let memory = self.node_files.memory(&mut self.reader);
        let memory = memory.filter(|memory| memory.total_bytes > 0);
        let is_alive = |task: &&TaskMeter| !self.killer.is_dead(task.handle);
        let lent = self.meters.iter().filter(|task| task.class == Class::Revocable);
        let lent: Vec<_> = lent.filter(is_alive).map(lent_task).collect();
        let cache = memory.and_then(|it| self.guard.cache.check(checked_at, &it, !lent.is_empty()));
        let available =
            |memory: MemInfo| cache.map_or(memory.available_bytes, |it| it.available_bytes);
        let is_low = |memory: MemInfo, bytes: u64| {
            bytes / (memory.total_bytes / 1_000).max(1) < Policy::default().memory_low_milli
        };
        let is_short = !lent.is_empty() && memory.is_some_and(|it| is_low(it, available(it)));
        let freed_bytes = self.cpu_lists.freed_bytes(is_short, cpu_list_bytes);
        let protected = guaranteed.zip(self.system.cpus_milli);
        let signals = Signals {
            capacity_cpus_milli: self.capacity_cpus_milli,
            protected_cpus_milli: protected
                .map(|(guaranteed, system)| guaranteed.saturating_add(system)),
            memory_available_milli: memory
                .map(|it| (available(it) + freed_bytes).saturating_mul(1_000) / it.total_bytes),
            memory_total_mib: memory.map_or(0, |memory| memory.total_bytes >> 20),
            lent: &lent,
        };
        let is_for_cache = memory.is_some_and(|it| !is_low(it, it.available_bytes));
        if cache.is_some_and(|cache| cache.must_free_numa_node) {
            self.free_numa_node();
        }
        for action in self.reclaimer.check(checked_at, &signals) {
            if is_short && matches!(action, Action::Kill(..)) {
                self.cpu_lists.note_kill(cpu_list_bytes);
            }
            self.act(action, is_for_cache);
        }
        let interval = self.reclaimer.next_check(&signals);
        cache.filter(|_| !lent.is_empty()).map_or(interval, |cache| cache.interval.min(interval))
    }

    fn free_numa_node(&mut self) {
        let Some(node) = self.guard.cache.crowded_numa_node() else { return };
        let kill =
            Kill::immediate_preemption(&format!("owners need the memory of NUMA node {node}"));
        for handle in self.killer.largest_on_numa_node(node) {
            self.act(Action::Kill(TaskHandle::from_number(handle), kill.clone()), false);
        }
    }

    /// `is_for_cache`: it is the owners' hot page cache that makes memory short.
    fn act(&mut self, action: Action, is_for_cache: bool) {
        self.reclaims += u64::from(matches!(action, Action::Lending(false, _) | Action::Kill(..)));
        match action {
            Action::Lending(lending, reason) => {
                info!(lending, reason, "lending changed");
                self.tell_lending();
            }
            Action::FreeMemory(milli) => self.free_memory(milli),
            Action::Freeze(freeze) => {
                self.observation.is_short_of_memory = freeze;
                self.stop_or_continue_lent();
            }
            Action::Kill(task, mut kill) => {
                self.guard.lift_disk_limits();
                if kill.is_immediate_preemption() {
                    if is_for_cache {
                        FOR_CACHE.clone_into(&mut kill.why);
                    }
                    self.killer.kill(task.number(), &kill.why);
                }
                if !(self.outputs.kills)(super::KillOrder::Preempt(task.number(), kill)) {
                    warn!("cannot kill task {task} now: the task manager's queue is full");
                }
            }
        }
    }

    /// Has the kernel free memory of lent tasks, on another thread: that may take seconds.
    fn free_memory(&mut self, milli: u64) {
        if self.observation.freeing.as_ref().is_some_and(|freeing| !freeing.is_finished()) {
            return;
        }
        let memory = self.node_files.memory(&mut self.reader);
        let (Some(memory), Some(tree)) = (memory, &self.tree) else { return };
        let groups: Vec<_> = tree.with_predecessors().map(Tree::revocable).collect();
        let bytes = (memory.total_bytes / 1_000).saturating_mul(milli);
        self.observation.freeing = Some(tokio::task::spawn_blocking(move || {
            // The next group only has to give what one before it could not.
            for group in groups {
                let Err(error) = group.reclaim_memory(bytes) else { break };
                debug!("the kernel has freed less memory of lent tasks than needed: {error}");
            }
        }));
    }

    /// Sets the node's own switch for lending.
    pub(super) fn switch_lending(&mut self, lending: LocalLending, reason: String) {
        self.local_lending = (lending, reason);
        self.stop_or_continue_lent();
        self.tell_lending();
    }

    /// Tells the allocator between two reports whether the node lends.
    pub(super) fn tell_lending(&self) {
        let reason = report::why_not_lending(self);
        let change = wire::LendingChange {
            lending: reason.is_none(),
            reason: reason.unwrap_or_default().to_owned(),
        };
        self.outputs.lending.send_replace(Some(change));
    }
}
