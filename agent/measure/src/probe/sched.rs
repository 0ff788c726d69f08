//! Counters of `sched_switch`: CPU time, run-queue waits and preemptions.
//!
//! The kernel program counts a time slice, and the wait before it, when the thread leaves the CPU.
//! Counters are therefore up to one time slice late.

use std::collections::VecDeque;

use aya::{
    Ebpf,
    maps::{Array, MapData},
};
use headroom_agent_ebpf::{CpuRow, Member, Preemptor, SchedClass, SchedRow};
use nix::sys::mman::ProtFlags;

use super::{
    error::LoadError,
    histogram::WaitHistogram,
    mapped::Mapped,
    members::Members,
    object::{self, Size},
};

pub(crate) const TRACEPOINT: &str = "sched_switch";
/// Name of the program in the object.
pub(crate) const PROGRAM: &str = "sched_switch";

/// A task's scheduling counters since it is watched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchedCounters {
    /// CPU time.
    pub run_ns: u64,
    /// Time spent runnable, but waiting for a CPU.
    pub wait_ns: u64,
    /// Time in uninterruptible sleep.
    pub blocked_ns: u64,
    /// Number of context switches away from the task's threads.
    pub switches: u64,
    /// Number of those at which the thread was still runnable.
    pub involuntary: u64,
    /// Involuntary switches by the cause, indexed by [`Preemptor`].
    pub preempted_by: [u64; Preemptor::COUNT],
    /// Histogram of waits.
    pub wait_histogram: WaitHistogram,
    /// `None` if that signal is absent.
    pub network: Option<NetworkBytes>,
}

/// Payload that a task's threads read from IP sockets and wrote to them, loopback included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkBytes {
    pub received: u64,
    pub sent: u64,
}

impl SchedCounters {
    /// Received and sent.
    #[must_use]
    pub fn network_bytes(&self) -> Option<(u64, u64)> {
        self.network.map(|bytes| (bytes.received, bytes.sent))
    }

    fn add_network(&mut self, more: NetworkBytes) {
        let sum = self.network.get_or_insert_default();
        sum.received = sum.received.saturating_add(more.received);
        sum.sent = sum.sent.saturating_add(more.sent);
    }
}

/// Where a task has run and how long it has waited, since it is watched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunTimes {
    /// Tells tasks apart: the ID of its cgroup.
    pub cgroup: u64,
    /// By the CPU's number.
    pub run_ns: Vec<u64>,
    /// Time spent runnable, but waiting for a CPU.
    pub wait_ns: u64,
    /// Number of context switches away from its threads.
    pub switches: u64,
}

/// The slot in which a task or an owner is counted, with all cgroups below its own.
#[derive(Debug)]
pub struct SchedKey {
    cgroup: u64,
    slot: u32,
}

/// Time slices that the program could not count, since it was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchedHealth {
    /// The start of the slice is unknown. This happens once for each thread that is older than the
    /// program, and when the kernel's sums for a thread go back.
    pub discontinuities: u64,
}

/// The counters of the attached program.
pub(crate) struct Sched {
    rows: Mapped<SchedRow>,
    members: Members,
    /// The slot that was freed first is used first, so that a running time slice misses its next user.
    free: VecDeque<u32>,
    cpus: Mapped<CpuRow>,
    saving: Array<MapData, u32>,
    slots: usize,
    pub(super) has_network_bytes: bool,
}

impl Sched {
    pub(crate) fn open(ebpf: &mut Ebpf, size: Size) -> Result<Self, LoadError> {
        let writable = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: the object declares these maps with these types (agent-ebpf/src/maps.rs).
        unsafe {
            Ok(Self {
                rows: object::map_with(ebpf, "SCHED_ROWS", size.cpus * size.slots, writable)?,
                members: Members::open(ebpf)?,
                free: (1..size.slots as u32).collect(),
                cpus: object::map(ebpf, "CPUS", size.cpus)?,
                saving: object::take_map(ebpf, "SAVING")?,
                slots: size.slots,
                has_network_bytes: false,
            })
        }
    }

    /// Gives a class to the cgroups below this one that have no slot.
    pub(super) fn classify(&mut self, cgroup: u64, class: SchedClass) {
        if let Err(error) = self.members.insert(cgroup, Member::new(class, 0)) {
            tracing::warn!("the scheduler program cannot tell the classes of new tasks: {error}");
        }
    }

    pub(super) fn watch(&mut self, cgroup: u64, class: SchedClass) -> Option<SchedKey> {
        let slot = *self.free.front()?;
        for cpu in 0..self.cpus.len() {
            // SAFETY: `rows` was mapped writable.
            unsafe { self.rows.clear(cpu * self.slots + slot as usize) };
        }
        self.members.insert(cgroup, Member::new(class, slot)).ok()?;
        self.free.pop_front();
        Some(SchedKey { cgroup, slot })
    }

    fn unwatch(&mut self, SchedKey { cgroup, slot }: SchedKey) {
        // A newer key may have taken over the cgroup.
        if self.members.get(cgroup).is_some_and(|member| member.slot() == slot) {
            let _ = self.members.remove(cgroup);
        }
        self.free.push_back(slot);
    }

    /// One for each CPU.
    fn rows_of(&self, key: &SchedKey) -> impl Iterator<Item = *const SchedRow> {
        (0..self.cpus.len()).filter_map(|cpu| self.rows.row(cpu * self.slots + key.slot as usize))
    }

    fn read(&self, key: &SchedKey) -> SchedCounters {
        let mut sum = SchedCounters::default();
        for row in self.rows_of(key) {
            // SAFETY: the row is inside the mapping.
            unsafe {
                let signs = [
                    &raw const (*row).switches,
                    &raw const (*row).sent_bytes,
                    &raw const (*row).received_bytes,
                ];
                if signs.iter().any(|count| count.read_volatile() != 0) {
                    add(&mut sum, &row.read_volatile());
                }
            }
        }
        sum.network = self.has_network_bytes.then(|| sum.network.unwrap_or_default());
        sum
    }

    /// Reads a few words of each row, and no histogram.
    fn run_times(&self, key: &SchedKey) -> RunTimes {
        let mut times = RunTimes { cgroup: key.cgroup, ..RunTimes::default() };
        for row in self.rows_of(key) {
            // SAFETY: the row is inside the mapping.
            let [run_ns, wait_ns, switches] = unsafe {
                [&raw const (*row).run_ns, &raw const (*row).wait_ns, &raw const (*row).switches]
                    .map(|field| field.read_volatile())
            };
            times.run_ns.push(run_ns);
            times.wait_ns = times.wait_ns.saturating_add(wait_ns);
            times.switches = times.switches.saturating_add(switches);
        }
        times
    }

    #[cfg(test)]
    pub(crate) fn waiting(&self) -> Vec<u32> {
        let rows = (0..self.cpus.len()).filter_map(|cpu| self.cpus.copy(cpu));
        rows.flat_map(|row| row.waiting).collect()
    }

    #[cfg(test)]
    pub(crate) fn health(&self) -> SchedHealth {
        let mut health = SchedHealth::default();
        for row in (0..self.cpus.len()).filter_map(|cpu| self.cpus.copy(cpu)) {
            health.discontinuities =
                health.discontinuities.saturating_add(row.discontinuities.into());
        }
        health
    }
}

impl super::Probe {
    /// Begins to count a cgroup and those below it. `None`: the signal is absent, or all slots are in use.
    pub fn watch(&mut self, cgroup: u64, class: SchedClass) -> Option<SchedKey> {
        self.sched.as_mut()?.watch(cgroup, class)
    }

    /// While this is on, lent threads are not interrupted on saturated CPUs.
    pub fn set_saving(&mut self, on: bool) {
        if let Some(sched) = &mut self.sched
            && let Err(error) = sched.saving.set(0, u32::from(on), 0)
        {
            tracing::warn!(
                "cannot tell the scheduler program whether lent work is being saved: {error}"
            );
        }
    }

    /// Frees a slot.
    pub fn unwatch(&mut self, key: Option<SchedKey>) {
        if let Some((sched, key)) = self.sched.as_mut().zip(key) {
            sched.unwatch(key);
        }
    }

    /// The scheduling counters of a task or an owner.
    pub fn sched(&self, key: &SchedKey) -> Option<SchedCounters> {
        Some(self.sched.as_ref()?.read(key))
    }

    /// Cheap enough for every step.
    pub fn run_times(&self, key: &SchedKey) -> Option<RunTimes> {
        Some(self.sched.as_ref()?.run_times(key))
    }
}

fn add(sum: &mut SchedCounters, row: &SchedRow) {
    sum.run_ns = sum.run_ns.saturating_add(row.run_ns);
    sum.wait_ns = sum.wait_ns.saturating_add(row.wait_ns);
    sum.blocked_ns = sum.blocked_ns.saturating_add(row.blocked_ns);
    sum.switches = sum.switches.saturating_add(row.switches);
    sum.involuntary = sum.involuntary.saturating_add(row.involuntary);
    for (count, more) in sum.preempted_by.iter_mut().zip(&row.preempted_by) {
        *count = count.saturating_add(*more);
    }
    sum.wait_histogram.add_counts(&row.waits);
    sum.add_network(NetworkBytes { received: row.received_bytes, sent: row.sent_bytes });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_whose_sums_went_back_is_not_counted() {
        let now = headroom_agent_ebpf::TaskRow {
            pid: 7,
            pcount: 2,
            sum_exec_ns: 50,
            run_delay_ns: 9,
            blocked_since_ns: 0,
        };
        assert_eq!(now.since((20, 4)), Some((30, 5)));
        assert_eq!((now.since((20, 10)), now.since((51, 4))), (None, None));
    }

    #[test]
    fn a_cpu_is_saturated_only_while_owners_leave_almost_nothing_for_seconds() {
        let mut saturation = headroom_agent_ebpf::Saturation::NONE;
        let mut now_ms = 1;
        let mut saturated_after = |seconds, lent_us_in_100_ms: u64| {
            let steps = (0..seconds * 10).map(|_| {
                now_ms += 100;
                saturation.note_lent_slice(lent_us_in_100_ms * 1_000);
                saturation.note_displacement(now_ms * 1_000_000)
            });
            steps.fold(false, |_, last| last)
        };
        assert!(!saturated_after(3_600, 3_000), "owners use 97 %");
        assert!(!saturated_after(4, 300), "a burst");
        assert!(saturated_after(3, 300));
        assert!(saturated_after(3_600, 300));
        assert!(!saturated_after(1, 5_000), "an hour of saturation is soon forgotten");
    }

    #[test]
    fn counters_at_the_end_of_their_range_saturate() {
        // SAFETY: a row has only integers.
        let row: SchedRow = unsafe { std::mem::transmute([u8::MAX; size_of::<SchedRow>()]) };
        let mut sched = SchedCounters::default();
        (0..2).for_each(|_| add(&mut sched, &row));
        assert_eq!([sched.run_ns, sched.wait_ns, sched.preempted_by[0]], [u64::MAX; 3]);
    }
}
