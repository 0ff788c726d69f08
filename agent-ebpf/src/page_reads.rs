//! `mm_filemap_get_pages` (Linux 6.12): which pages of files owners read again and again.
//!
//! The multi-generation LRU does not call a page active that is only read with `read` or `sendfile`. So this
//! program follows every n-th page of each file, and the agent multiplies by n.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    btf_maps::Array,
    helpers::bpf_ktime_get_ns,
    macros::{btf_map, btf_tracepoint},
    programs::BtfTracePointContext,
};
use headroom_agent_ebpf::row::{PAGE_LIFETIME_S, PAGE_ROWS, PageRow};

use crate::{
    accounts::current_payer,
    kernel::load,
    maps::MMAPABLE,
    offsets::{INODE_NUMBER, INODE_SB, INODE_SIZE, MAPPING_HOST, PAGE_SHIFT, PAGE_STRIDE, SB_DEV},
};

/// Index: a hash of the file and the page's number.
#[btf_map]
static PAGE_READS: Array<PageRow, PAGE_ROWS, MMAPABLE> = Array::new();

/// The kernel serves a longer read in several calls.
const MAX_PAGES: u64 = 16;
/// One pass over a file can touch a page several times within this time.
const SAME_PASS_S: u32 = 2;

#[btf_tracepoint(function = "mm_filemap_get_pages")]
pub(crate) fn mm_filemap_get_pages(ctx: BtfTracePointContext) -> i32 {
    // SAFETY: the first argument is a `struct address_space *`.
    let (file, size) = unsafe {
        let inode = load::<*const u8>(ctx.arg(0), &MAPPING_HOST);
        let device = u64::from(load::<u32>(load(inode, &INODE_SB), &SB_DEV));
        (hash(device << 32 ^ load::<u64>(inode, &INODE_NUMBER)), load::<u64>(inode, &INODE_SIZE))
    };
    let first: u64 = ctx.arg(1);
    let last = ctx.arg::<u64>(2).min(size >> PAGE_SHIFT.load());
    let stride = u64::from(PAGE_STRIDE.load());
    // Each file has its own offset, so that small files are sampled too.
    let mut page = first + (file.wrapping_sub(first) & (stride - 1));
    if page > last || !current_payer().is_owner() {
        return 0;
    }
    // SAFETY: the function has no preconditions.
    let now_s = (unsafe { bpf_ktime_get_ns() } / 1_000_000_000) as u32;
    for _ in 0..MAX_PAGES {
        note_read(hash(file ^ page), now_s);
        page += stride;
        if page > last {
            break;
        }
    }
    0
}

#[inline(never)]
fn note_read(key: u64, now_s: u32) {
    let Some(row) = PAGE_READS.get_ptr_mut(key as u32 % PAGE_ROWS as u32) else { return };
    let tag = (key >> 48) as u16;
    // SAFETY: the row is in the map. CPUs that race here miscount one page.
    let row = unsafe { &mut *row };
    if row.tag == tag && now_s < row.read_s + PAGE_LIFETIME_S {
        if now_s >= row.read_s + SAME_PASS_S {
            row.read_s = now_s;
            row.is_reread = 1;
        }
    } else if !row.is_hot(now_s) {
        *row = PageRow { read_s: now_s, tag, is_reread: 0 };
    }
}

#[inline(always)]
fn hash(value: u64) -> u64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let value = value.wrapping_mul(GOLDEN_RATIO);
    let value = (value ^ value >> 32).wrapping_mul(GOLDEN_RATIO);
    value ^ value >> 32
}
