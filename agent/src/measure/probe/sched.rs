//! Counters of `sched_switch`: CPU time, run-queue waits and preemptions.
//!
//! The kernel program counts a time slice, and the wait before it, when the thread leaves the CPU.
//! Counters are therefore up to one time slice late.

use aya::Ebpf;
use headroom_agent_ebpf::{CpuRow, Identity, Preemptor, SchedRow};

use super::{
    error::LoadError,
    histogram::WaitHistogram,
    key::{CgroupKey, Counters},
    mapped::Mapped,
    object::{self, Size},
};

pub(crate) const TRACEPOINT: &str = "sched_switch";
/// Name of the program in the object.
pub(crate) const PROGRAM: &str = "sched_switch";

/// A task's scheduling counters since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchedCounters {
    /// CPU time.
    pub run_ns: u64,
    /// Time spent runnable, but waiting for a CPU.
    pub wait_ns: u64,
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

impl Counters for SchedCounters {
    fn merge(&mut self, other: &Self) {
        self.run_ns = self.run_ns.saturating_add(other.run_ns);
        self.wait_ns = self.wait_ns.saturating_add(other.wait_ns);
        self.switches = self.switches.saturating_add(other.switches);
        self.involuntary = self.involuntary.saturating_add(other.involuntary);
        for (count, more) in self.preempted_by.iter_mut().zip(&other.preempted_by) {
            *count = count.saturating_add(*more);
        }
        self.wait_histogram.merge(&other.wait_histogram);
        self.add_network(other.network.unwrap_or_default());
    }
}

/// Where a task has run and how long it has waited, since its cgroups were created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunTimes {
    /// Tells tasks apart: the serial number of one of its cgroups.
    pub cgroup: u64,
    /// By the CPU's number.
    pub run_ns: Vec<u64>,
    /// Time spent runnable, but waiting for a CPU.
    pub wait_ns: u64,
    /// Number of context switches away from its threads.
    pub switches: u64,
}

/// Identifies a task by its cgroups in the cpu controller.
pub type SchedKey = CgroupKey<SchedCounters>;

/// Time slices that the program could not count, since it was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchedHealth {
    /// The start of the slice is unknown. This happens once for each thread that is older than the
    /// program, and when the kernel's sums for a thread go back.
    pub discontinuities: u64,
    /// The cgroup's css ID exceeds the table.
    pub overflow: u64,
}

/// The counters of the attached program.
pub(crate) struct Sched {
    rows: Mapped<SchedRow>,
    ids: Mapped<Identity>,
    cpus: Mapped<CpuRow>,
    slots: usize,
    pub(super) has_network_bytes: bool,
}

impl Sched {
    pub(crate) fn open(ebpf: &Ebpf, size: Size) -> Result<Self, LoadError> {
        // SAFETY: the object declares these maps with these types (agent-ebpf/src/maps.rs).
        unsafe {
            Ok(Self {
                rows: object::map(ebpf, "SCHED_ROWS", size.cpus * size.slots)?,
                ids: object::map(ebpf, "SCHED_IDS", size.slots)?,
                cpus: object::map(ebpf, "CPUS", size.cpus)?,
                slots: size.slots,
                has_network_bytes: false,
            })
        }
    }

    pub(crate) fn read(&self, key: &mut SchedKey) -> SchedCounters {
        let mut counters = key.read(&self.ids, |slot, serial| self.sum(slot as usize, serial));
        counters.network = self.has_network_bytes.then(|| counters.network.unwrap_or_default());
        counters
    }

    /// Adds up a cgroup's rows of all CPUs. On a CPU where the cgroup never ran, the row still
    /// belongs to an older cgroup.
    fn sum(&self, slot: usize, serial: u64) -> Option<SchedCounters> {
        let mut sum = SchedCounters::default();
        for cpu in 0..self.cpus.len() {
            let row = self.rows.row(cpu * self.slots + slot)?;
            // SAFETY: the pointer is inside the mapping.
            let owner = unsafe { (&raw const (*row).serial).read_volatile() };
            if owner > serial {
                return None;
            }
            if owner == serial {
                add(&mut sum, &self.rows.copy(cpu * self.slots + slot)?);
            }
        }
        Some(sum)
    }

    /// Reads a few words of each row, and no histogram. `None`: the key has no rows yet.
    fn run_times(&self, key: &SchedKey) -> Option<RunTimes> {
        let (cgroup, run_ns) = (key.slots().next()?.1, vec![0; self.cpus.len()]);
        let mut times = RunTimes { cgroup, run_ns, ..RunTimes::default() };
        for (slot, serial) in key.slots() {
            for (cpu, sum_ns) in times.run_ns.iter_mut().enumerate() {
                let row = self.rows.row(cpu * self.slots + slot)?;
                // SAFETY: the pointers are inside the mapping.
                let [owner, run_ns, wait_ns, switches] = unsafe {
                    [
                        &raw const (*row).serial,
                        &raw const (*row).run_ns,
                        &raw const (*row).wait_ns,
                        &raw const (*row).switches,
                    ]
                    .map(|field| field.read_volatile())
                };
                if owner == serial {
                    *sum_ns = sum_ns.saturating_add(run_ns);
                    times.wait_ns = times.wait_ns.saturating_add(wait_ns);
                    times.switches = times.switches.saturating_add(switches);
                }
            }
        }
        Some(times)
    }

    #[cfg(test)]
    pub(crate) fn waiting(&self) -> Vec<u32> {
        let rows = (0..self.cpus.len()).filter_map(|cpu| self.cpus.copy(cpu));
        rows.flat_map(|row| row.waiting).collect()
    }

    pub(crate) fn health(&self) -> SchedHealth {
        let mut health = SchedHealth::default();
        for row in (0..self.cpus.len()).filter_map(|cpu| self.cpus.copy(cpu)) {
            health.discontinuities = health.discontinuities.saturating_add(row.discontinuities);
            health.overflow = health.overflow.saturating_add(row.overflow);
        }
        health
    }
}

impl super::Probe {
    /// Cheap enough for every step. `None` until [`Self::sched`] has found the task.
    pub fn run_times(&self, key: &SchedKey) -> Option<RunTimes> {
        self.sched.as_ref()?.run_times(key)
    }
}

fn add(sum: &mut SchedCounters, row: &SchedRow) {
    sum.run_ns = sum.run_ns.saturating_add(row.run_ns);
    sum.wait_ns = sum.wait_ns.saturating_add(row.wait_ns);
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
        let now =
            headroom_agent_ebpf::TaskRow { pid: 7, pcount: 2, sum_exec_ns: 50, run_delay_ns: 9 };
        assert_eq!(now.since((20, 4)), Some((30, 5)));
        assert_eq!((now.since((20, 10)), now.since((51, 4))), (None, None));
    }

    #[test]
    fn counters_at_the_end_of_their_range_saturate() {
        let [run_ns, wait_ns, switches, involuntary] = [u64::MAX - 1; 4];
        let (preempted_by, wait_histogram) = ([u64::MAX; Preemptor::COUNT], Default::default());
        let mut sched = SchedCounters {
            run_ns,
            wait_ns,
            switches,
            involuntary,
            preempted_by,
            wait_histogram,
            network: None,
        };
        sched.merge(&sched.clone());
        assert_eq!([sched.run_ns, sched.wait_ns, sched.preempted_by[0]], [u64::MAX; 3]);
    }
}
