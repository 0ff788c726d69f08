//! `block_getrq` and `block_rq_complete`: bytes, requests and latencies for each payer and disk.
//!
//! A request knows its start time and its cgroup in the I/O controller. That identifies tasks, and on
//! cgroup v2 also their writeback. Most services have no such cgroup of their own, so `block_getrq`
//! notes whose thread submitted the request.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    btf_maps::{Array, HashMap},
    helpers::bpf_ktime_get_ns,
    macros::{btf_map, btf_tracepoint},
    programs::BtfTracePointContext,
};
use headroom_agent_ebpf::io_row::{IoKind, Payer};

use crate::{
    accounts::{Event, charge, current_payer, payer_of},
    kernel::{Css, load},
    offsets::{
        BDEV_DISK, BIO_BDEV, BIO_BLKG, BLKCG_CSS, BLKG_BLKCG, DISK_MAJOR, DISK_MINOR,
        DISK_SEQUENCE, RQ_BIO, RQ_CMD_FLAGS, RQ_DATA_LEN, RQ_START_TIME,
    },
};

/// `REQ_OP_MASK`, two operations and `REQ_SYNC` from include/linux/blk_types.h, unchanged since Linux
/// 4.10.
const OP_MASK: u32 = 0xff;
const OP_READ: u32 = 0;
const OP_WRITE: u32 = 1;
const SYNC: u32 = 1 << 11;

const SUBMITTER_BITS: u32 = 14;

/// Index: a hash of the address of a request's first bio. Value: the low half of that address, and the
/// payer. A request whose entry is overwritten in flight counts as background.
#[btf_map]
static SUBMITTERS: Array<u64, { 1 << SUBMITTER_BITS }> = Array::new();

/// The `dev_t` of a multipath NVMe namespace, by the `diskseq` of each of its hidden paths. The agent fills it.
#[btf_map]
static PATH_HEADS: HashMap<u64, u32, 1024> = HashMap::new();

#[btf_tracepoint(function = "block_getrq")]
pub(crate) fn block_getrq(ctx: BtfTracePointContext) -> i32 {
    let tag = tag(ctx.arg(0));
    if let Some(entry) = submitter(tag) {
        // SAFETY: `entry` is in the map.
        unsafe { entry.write_volatile(u64::from(tag) << 32 | u64::from(current_payer().0)) };
    }
    0
}

#[btf_tracepoint(function = "block_rq_complete")]
pub(crate) fn block_rq_complete(ctx: BtfTracePointContext) -> i32 {
    let request: *const u8 = ctx.arg(0);
    // SAFETY: the argument is a `struct request *`.
    let bio = unsafe { load::<*const u8>(request, &RQ_BIO) };
    let device = disk_of(bio);
    // The kernel's own flush request has no bio. Each caller waits for it with an empty write, which counts.
    if device != 0 {
        let error: u32 = ctx.arg(1);
        // The error is a `blk_status_t` of one byte, or a negative int.
        let event = event(request, ctx.arg(2), error as u8 != 0);
        charge(payer(bio), IoKind::Disk, device, &event);
    }
    0
}

#[inline(always)]
fn event(request: *const u8, bytes: u32, has_failed: bool) -> Event {
    // SAFETY: `request` is a `struct request *`.
    let (flags, left, start_ns) = unsafe {
        (
            load::<u32>(request, &RQ_CMD_FLAGS),
            load::<u32>(request, &RQ_DATA_LEN),
            load::<u64>(request, &RQ_START_TIME),
        )
    };
    let op = flags & OP_MASK;
    // Otherwise the hook runs again for the rest.
    let is_complete = bytes >= left;
    let is_awaited = op == OP_READ || (op == OP_WRITE && flags & SYNC != 0);
    // A queue with `iostats` off records no start time.
    let has_latency = is_complete && is_awaited && start_ns != 0;
    Event {
        is_write: op != OP_READ,
        bytes: if has_failed || op > OP_WRITE { 0 } else { u64::from(bytes) },
        requests: u64::from(is_complete),
        // SAFETY: the function has no preconditions.
        wait_ns: if has_latency {
            unsafe { bpf_ktime_get_ns() }.saturating_sub(start_ns)
        } else {
            0
        },
    }
}

/// The `dev_t` of the whole disk. 0: there is no bio.
#[inline(always)]
fn disk_of(bio: *const u8) -> u32 {
    // SAFETY: `bio` is a `struct bio *`. Loads from null return zero.
    unsafe {
        let disk = load::<*const u8>(load(bio, &BIO_BDEV), &BDEV_DISK);
        if DISK_SEQUENCE.load() != 0
            && let Some(head) = PATH_HEADS.get_ptr(load::<u64>(disk, &DISK_SEQUENCE))
        {
            return *head;
        }
        load::<u32>(disk, &DISK_MAJOR) << 20 | load::<u32>(disk, &DISK_MINOR)
    }
}

#[inline(always)]
fn payer(bio: *const u8) -> Payer {
    // SAFETY: `bio` is a `struct bio *`. Loads from null return zero.
    let css = unsafe {
        let blkcg = load::<*const u8>(load(bio, &BIO_BLKG), &BLKG_BLKCG);
        Css::new(blkcg.add(BLKCG_CSS.load() as usize))
    };
    if let Some(payer) = payer_of(css, true) {
        return payer;
    }
    let tag = tag(bio);
    // SAFETY: the entry is in the map.
    let entry = submitter(tag).map_or(0, |entry| unsafe { entry.read_volatile() });
    if (entry >> 32) as u32 == tag { Payer(entry as u32) } else { Payer::BACKGROUND }
}

/// The low half of an address. The verifier allows arithmetic on it only after a 32-bit move.
#[inline(always)]
fn tag(bio: *const u8) -> u32 {
    let tag: u32;
    // SAFETY: copies a register.
    unsafe { core::arch::asm!("{0} = {1}", out(wreg) tag, in(wreg) bio as usize as u32) };
    tag
}

#[inline(always)]
fn submitter(tag: u32) -> Option<*mut u64> {
    SUBMITTERS.get_ptr_mut(tag.wrapping_mul(0x9e37_79b1) >> (32 - SUBMITTER_BITS))
}
