//! The rows of the maps. The programs write them, and the agent maps them read-only.

use crate::bucket::BUCKETS;

/// Whose threads the scheduler programs see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum SchedClass {
    /// Headroom has not started them.
    Other = 0,
    Guaranteed = 1,
    Lent = 2,
}

/// A [`SchedClass`], and the slot of the task or owner that a cgroup belongs to. Slot 0 has no counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub struct Member(pub u32);

impl Member {
    pub const NONE: Self = Self::new(SchedClass::Other, 0);

    #[inline(always)]
    pub const fn new(class: SchedClass, slot: u32) -> Self {
        Self(slot << 2 | class as u32)
    }

    #[inline(always)]
    pub const fn slot(self) -> u32 {
        self.0 >> 2
    }

    #[inline(always)]
    pub const fn is(self, class: SchedClass) -> bool {
        self.0 & 3 == class as u32
    }
}

/// Who preempted a runnable thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Preemptor {
    /// Another thread of the same container.
    Same = 0,
    /// Another container below the guaranteed parent.
    Guaranteed = 1,
    /// Another container below the revocable parent, which runs on lent resources.
    Revocable = 2,
    /// Any other process of the node.
    System = 3,
}

impl Preemptor {
    /// Number of variants.
    pub const COUNT: usize = 4;
}

/// Counters of one slot on one CPU. Only that CPU writes them, at its context switches. A time
/// slice is counted when it ends.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct SchedRow {
    /// CPU time.
    pub run_ns: u64,
    /// Time spent runnable on a run queue. A wait is counted when the thread next leaves the CPU.
    pub wait_ns: u64,
    /// Number of context switches away from threads of the cgroup.
    pub switches: u64,
    /// Number of those at which the thread was still runnable.
    pub involuntary: u64,
    /// Involuntary switches by [`Preemptor`]. The sum is smaller than `involuntary` if the CPU went
    /// idle, which means that a quota stopped the thread.
    pub preempted_by: [u64; Preemptor::COUNT],
    /// Histogram of waits, by [`crate::bucket_of`]. The counters wrap.
    pub waits: [u32; BUCKETS],
    /// Payload that the cgroup's threads read from IP sockets, and wrote to them.
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Time in uninterruptible sleep, as for a disk or a file server. It is counted when `wait_ns` is.
    pub blocked_ns: u64,
    /// Pads the row to eight cache lines.
    pub spare: [u64; 4],
}

/// A thread's counters at its last switch away from a CPU.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct TaskRow {
    /// 0 while the row is being written.
    pub pid: u32,
    /// The low half of `sched_info.pcount`: how often the thread was switched to a CPU.
    pub pcount: u32,
    /// The thread's `se.sum_exec_runtime`.
    pub sum_exec_ns: u64,
    /// The thread's `sched_info.run_delay`.
    pub run_delay_ns: u64,
    /// When it went into uninterruptible sleep. 0: it did not.
    pub blocked_since_ns: u64,
}

/// No thread runs or waits for two years between two context switches.
const MAX_SLICE_NS: u64 = 1 << 56;

impl TaskRow {
    /// The CPU time and the wait since the thread had these two sums. `None`: a sum went back or leapt, so the
    /// earlier ones were those of another thread with this PID, or the kernel added a negative time.
    #[inline(always)]
    #[must_use]
    pub const fn since(&self, (sum_exec_ns, run_delay_ns): (u64, u64)) -> Option<(u64, u64)> {
        let run_ns = self.sum_exec_ns.wrapping_sub(sum_exec_ns);
        let wait_ns = self.run_delay_ns.wrapping_sub(run_delay_ns);
        if run_ns | wait_ns < MAX_SLICE_NS { Some((run_ns, wait_ns)) } else { None }
    }
}

/// The search for waiting threads knows this many for each CPU.
pub const MAX_WAITING: usize = 4;

/// Marks a waiting thread that belongs to no guaranteed task.
pub const OF_OTHERS: u32 = 1 << 31;

/// Owners saturate a CPU if it never idles, and lent work gets less than one of so many parts of its time.
const SATURATION_PARTS: u64 = 50;
/// Interrupts go on for so long, which covers a service's bursts.
const SATURATED_AFTER_NS: u64 = 5_000_000_000;
/// A longer saturation counts no more than this, so that interrupts return when owners pause for 20 ms.
const MAX_SATURATION_NS: u64 = 6_000_000_000;

/// For how long owners have saturated a CPU.
///
/// An interrupt takes about as long as the time slice that it ends. So on a saturated CPU, interrupts would use up the
/// idle class's share, and a lent task could neither save its work nor exit.
///
/// This goes by run time, because [`CpuRow::waiting`] forgets threads.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Saturation {
    /// On `CLOCK_MONOTONIC`. Each time slice of lent work moves it forward. 0: the CPU has idled.
    since_ns: u64,
}

impl Saturation {
    pub const NONE: Self = Self { since_ns: 0 };

    #[inline(always)]
    pub const fn note_lent_slice(&mut self, run_ns: u64) {
        if self.since_ns != 0 && run_ns < MAX_SATURATION_NS / SATURATION_PARTS {
            self.since_ns += run_ns * SATURATION_PARTS;
        } else {
            *self = Self::NONE;
        }
    }

    /// Notes that a lent thread has got the CPU before an owner. Returns whether the CPU is saturated.
    #[inline(always)]
    pub fn note_displacement(&mut self, now_ns: u64) -> bool {
        let lasted_ns = if self.since_ns == 0 { 0 } else { now_ns.saturating_sub(self.since_ns) };
        self.since_ns = now_ns - lasted_ns.min(MAX_SATURATION_NS);
        lasted_ns >= SATURATED_AFTER_NS
    }
}

/// State of one CPU: the counters of its current thread, and the programs' own health counters. One
/// cache line.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct CpuRow {
    /// The current thread.
    pub pid: u32,
    /// Threads that wait for this CPU, maybe with [`OF_OTHERS`]. 0: free.
    pub waiting: [u32; MAX_WAITING],
    /// Time slices that were not counted because their start is unknown. The counter wraps.
    pub discontinuities: u32,
    /// The thread's `se.sum_exec_runtime` when it was switched in.
    pub sum_exec_ns: u64,
    /// The thread's `sched_info.run_delay` when it was switched in, without the wait that ended
    /// then.
    pub run_delay_ns: u64,
    pub saturation: Saturation,
    /// The current thread's cgroup, and what that belongs to.
    pub cgroup_id: u64,
    pub member: Member,
    /// How often in a row a lent thread got the CPU before those in `waiting`.
    pub interrupts: u32,
}

/// Asks the agent to move a thread of a guaranteed task to a CPU that runs lent work, or, if `pid` is 0, to
/// visit the CPU.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub pid: u32,
    pub cpu: u32,
}

const _: () = assert!(size_of::<SchedRow>() == 512);
const _: () = assert!(size_of::<CpuRow>() == 64);
const _: () = assert!(size_of::<TaskRow>() == 32);

/// Rows of the table of sampled pages.
pub const PAGE_ROWS: usize = 1 << 16;
/// A page is forgotten when it has not been read for this long.
pub const PAGE_LIFETIME_S: u32 = 2 * 3_600;

/// A sampled page of a file that an owner has read.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct PageRow {
    /// On `CLOCK_MONOTONIC`.
    pub read_s: u32,
    /// Tells the pages apart that have the same row.
    pub tag: u16,
    /// 1 if it was read again after a pause.
    pub is_reread: u16,
}

impl PageRow {
    #[inline(always)]
    #[must_use]
    pub const fn is_hot(&self, now_s: u32) -> bool {
        self.is_reread != 0 && now_s < self.read_s + PAGE_LIFETIME_S
    }
}
