//! Finds who pays for a block request or an fsync, and adds it to their rows.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    Global,
    btf_maps::{Array, HashMap},
    helpers::generated::bpf_get_current_task_btf,
    macros::btf_map,
};
use headroom_agent_ebpf::io_row::{
    IoKind, IoRow, Payer, ROWS_PER_ACCOUNT, RowKey, TOTAL_ROWS, cgroup_key, io_bucket_of,
};

use crate::{
    atomic::{add, add_32, compare_exchange},
    kernel::{Css, Task, load},
    maps::MMAPABLE,
    offsets::{TASK_FLAGS, TASK_TGID},
};

/// Key: [`cgroup_key`]. The agent fills it. A cgroup without an entry belongs to its parent's payer.
#[btf_map]
static IO_PAYERS: HashMap<u64, u32, 1> = HashMap::new();

/// Index: `account * ROWS_PER_ACCOUNT`, and the following rows in the order of their first use.
#[btf_map]
static IO_ROWS: Array<IoRow, 1, MMAPABLE> = Array::new();

/// A hash table by [`RowKey`], without deletions.
#[btf_map]
static IO_TOTALS: Array<IoRow, { TOTAL_ROWS as usize }, MMAPABLE> = Array::new();

/// The agent's PID. 0: unknown.
#[unsafe(no_mangle)]
static AGENT_PID: Global<u32> = Global::new(0);

/// `PF_KTHREAD` from include/linux/sched.h.
const KERNEL_THREAD: u32 = 0x0020_0000;

/// How many rows of the totals are tried for a key.
const MAX_PROBES: u32 = 16;

/// A completed request or call.
pub(crate) struct Event {
    pub(crate) is_write: bool,
    pub(crate) bytes: u64,
    pub(crate) requests: u64,
    /// 0: nobody waited for it, or its start is unknown.
    pub(crate) wait_ns: u64,
}

/// The payer of the cgroup, or of its nearest ancestor that has one.
#[inline(always)]
pub(crate) fn payer_of(css: Css, is_of_io_controller: bool) -> Option<Payer> {
    css.nearest(|inode| IO_PAYERS.get_ptr(cgroup_key(inode, is_of_io_controller))).map(Payer)
}

/// The payer of the running thread, by the hierarchy in which the agent searches for owners.
#[inline(always)]
pub(crate) fn current_payer() -> Payer {
    // SAFETY: the helper returns a `struct task_struct *`, and the offsets are those of its fields.
    let css = unsafe {
        let task = bpf_get_current_task_btf().cast_const().cast::<u8>();
        if load::<u32>(task, &TASK_FLAGS) & KERNEL_THREAD != 0
            || load::<u32>(task, &TASK_TGID) == AGENT_PID.load()
        {
            return Payer::BACKGROUND;
        }
        Task { task, pid: 0 }.css()
    };
    payer_of(css, false).unwrap_or(Payer::UNOWNED)
}

/// Adds an event to the totals of the payer's class, and to its account.
#[inline(always)]
pub(crate) fn charge(payer: Payer, kind: IoKind, device: u32, event: &Event) {
    let key = RowKey::new(payer, kind, device).0;
    let bucket = io_bucket_of(event.wait_ns);
    charge_total(key, event, bucket);
    if payer.account() != 0 {
        charge_account(payer.account(), key, event, bucket);
    }
}

#[inline(never)]
fn charge_total(key: u64, event: &Event, bucket: usize) {
    let first = (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as u32;
    for probe in 0..MAX_PROBES {
        let Some(row) = IO_TOTALS.get_ptr_mut((first + probe) & (TOTAL_ROWS - 1)) else { return };
        if claim(row, key) {
            return count(row, event, bucket);
        }
    }
}

#[inline(never)]
fn charge_account(account: u32, key: u64, event: &Event, bucket: usize) {
    for index in 0..ROWS_PER_ACCOUNT {
        let Some(row) = IO_ROWS.get_ptr_mut(account * ROWS_PER_ACCOUNT + index) else { return };
        if claim(row, key) {
            return count(row, event, bucket);
        }
    }
}

/// Whether the row has this key, or was free and has it now.
#[inline(always)]
fn claim(row: *mut IoRow, key: u64) -> bool {
    // SAFETY: `row` is in a map.
    unsafe {
        let word = &raw mut (*row).key.0;
        let mut found = word.read_volatile();
        if found == 0 {
            found = compare_exchange(word, 0, key);
        }
        found == 0 || found == key
    }
}

#[inline(always)]
fn count(row: *mut IoRow, event: &Event, bucket: usize) {
    // SAFETY: `row` is in a map.
    unsafe {
        let direction = usize::from(event.is_write) & 1;
        add(&raw mut (*row).bytes[direction], event.bytes);
        add(&raw mut (*row).requests[direction], event.requests);
        if event.wait_ns != 0 {
            add(&raw mut (*row).waits, 1);
            add(&raw mut (*row).wait_ns, event.wait_ns);
            let latencies = &mut (*row).latencies;
            // The barrier keeps the compiler from dropping the bounds check, which the verifier needs.
            if let Some(count) = latencies.get_mut(core::hint::black_box(bucket)) {
                add_32(count, 1);
            }
        }
    }
}
