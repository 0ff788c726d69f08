//! The maps. Most are arrays that the agent maps into its memory. The agent sets their sizes when
//! it loads the programs.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    bindings::bpf_timer,
    btf_maps::{Array, HashMap, RingBuf},
    macros::{btf_map, map},
    maps::PerfEventArray,
};
use headroom_agent_ebpf::{CpuRow, MAX_WAITING, Member, Move, SchedRow, TaskRow, member_cache};

use crate::{kernel::Css, offsets::SLOTS};

/// `BPF_F_MMAPABLE`: the agent can read the map without system calls.
pub(crate) const MMAPABLE: usize = 1 << 10;

/// Index: `cpu * SLOTS + slot`. Only one CPU writes each row, so additions need not be atomic.
#[btf_map]
pub(crate) static SCHED_ROWS: Array<SchedRow, 1, MMAPABLE> = Array::new();

/// A `Member`, by the cgroup's ID. The agent fills it. A cgroup without an entry belongs to its parent's.
#[btf_map]
pub(crate) static SCHED_MEMBERS: HashMap<u64, u32, 1> = HashMap::new();

/// How often the agent has changed `SCHED_MEMBERS`.
#[btf_map]
static GENERATION: Array<u32, 1, 0> = Array::new();

/// Only the programs use it.
#[btf_map]
static MEMBER_CACHE: Array<u64, { member_cache::ENTRIES }, 0> = Array::new();

#[inline(always)]
pub(crate) fn member_of(css: Css) -> Member {
    let key = member_cache::Key::new(css.cgroup_id(), GENERATION.get(0).copied().unwrap_or(0));
    let Some(entry) = MEMBER_CACHE.get_ptr_mut(key.index) else { return Member::NONE };
    // SAFETY: the entry is an aligned word in the map, which each CPU reads and writes whole.
    if let Some(member) = key.decode(unsafe { entry.read_volatile() }) {
        return member;
    }
    let member = css.nearest(|id| SCHED_MEMBERS.get_ptr(id)).map_or(Member::NONE, Member);
    // SAFETY: as above.
    unsafe { entry.write_volatile(key.encode(member)) };
    member
}

/// `None`: the member has no counters.
#[inline(always)]
pub(crate) fn sched_row(cpu: u32, member: Member) -> Option<*mut SchedRow> {
    if member.slot() == 0 {
        None
    } else {
        SCHED_ROWS.get_ptr_mut(cpu * SLOTS.load() + member.slot())
    }
}

/// Index: CPU. Each row has its own cache line.
#[btf_map]
pub(crate) static CPUS: Array<CpuRow, 1, MMAPABLE> = Array::new();

/// Index: `pid % TASK_ROWS`. Only the programs use it.
#[btf_map]
pub(crate) static TASKS: Array<TaskRow, 1, 0> = Array::new();

/// One buffer for each CPU. It wakes the agent's interrupter there when a lent thread has displaced
/// a guaranteed one.
#[map]
pub(crate) static DISPLACED: PerfEventArray<u8> = PerfEventArray::new(0);

/// The timer of a CPU.
#[repr(C)]
pub(crate) struct Alarm {
    pub(crate) timer: bpf_timer,
    /// 1 while the timer runs.
    pub(crate) runs: u32,
    /// The threads that were waiting when the timer last fired, as in `CpuRow::waiting`.
    pub(crate) seen: [u32; MAX_WAITING],
    /// How often the timer has found them.
    pub(crate) polls: [u32; MAX_WAITING],
}

/// Index: CPU.
#[btf_map]
pub(crate) static ALARMS: Array<Alarm, 1, 0> = Array::new();

/// 1 while the agent searches for waiting threads: beside lent work.
#[btf_map]
pub(crate) static SEARCHES: Array<u32, 1, 0> = Array::new();

/// 1 while lent work is being saved or stopped.
#[btf_map]
pub(crate) static SAVING: Array<u32, 1, 0> = Array::new();

/// The threads that the agent shall move.
#[btf_map]
pub(crate) static MOVES: RingBuf<Move, 4096> = RingBuf::new();
