//! Where this program's memory comes from.
//!
//! The allocator daemon uses mimalloc, with huge pages for a large cluster (docs/performance.md). Everything else
//! uses the C library, whose heap is smaller when idle: a node has a supervisor for each task.

use headroom_allocator_service::driver::on_large_cluster;
use mimalloc::{
    MiMalloc,
    sys::{mi_any_heap_contains, mi_option_arena_purge_min_size, mi_option_set_default},
};
use nix::sys::prctl::{get_thp_disable, set_thp_disable};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    env,
    ops::RangeInclusive,
    sync::atomic::{AtomicBool, Ordering},
};

/// HTTP/2 has three byte buffers of these sizes for each connection, and an agent's uses only parts of them. In a huge
/// page all of them would be resident.
const BUFFER_BYTES: RangeInclusive<usize> = 4 << 10..=16 << 10;

#[global_allocator]
static HEAP: Heap = Heap(AtomicBool::new(false));

/// Whether new memory comes from mimalloc.
struct Heap(AtomicBool);

/// From now on, and for good.
pub(crate) fn use_mimalloc() {
    let operator_has_chosen =
        env::var_os("MIMALLOC_ALLOW_THP").is_some() || get_thp_disable() != Ok(false);
    if !operator_has_chosen {
        allow_huge_pages(false);
        on_large_cluster(|| allow_huge_pages(true));
    }
    HEAP.0.store(true, Ordering::Relaxed);
}

/// Huge pages make large tables faster. But one live block keeps all 2 MiB resident, so the heap grows as it fragments.
fn allow_huge_pages(is_allowed: bool) {
    // Only speed and size depend on it.
    let _ = set_thp_disable(!is_allowed);
    // With 0, mimalloc returns only whole huge pages to the kernel.
    let min_purge_kib = if is_allowed { 0 } else { 4 };
    // SAFETY: the option is an atomic integer, which mimalloc reads for each purge.
    unsafe { mi_option_set_default(mi_option_arena_purge_min_size, min_purge_kib) };
}

impl Heap {
    fn current(&self, layout: Layout) -> &'static dyn GlobalAlloc {
        let is_buffer = layout.align() == 1 && BUFFER_BYTES.contains(&layout.size());
        if self.0.load(Ordering::Relaxed) && !is_buffer { &MiMalloc } else { &System }
    }

    fn owner(&self, at: *mut u8) -> &'static dyn GlobalAlloc {
        // SAFETY: it takes any address, and reads nothing there.
        let is_new = self.0.load(Ordering::Relaxed) && unsafe { mi_any_heap_contains(at.cast()) };
        if is_new { &MiMalloc } else { &System }
    }
}

// SAFETY: each block is resized and freed by the heap that made it. The callers keep the rest of the contract.
#[allow(clippy::undocumented_unsafe_blocks, reason = "the reason above holds for all")]
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { self.current(layout).alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { self.current(layout).alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        unsafe { self.owner(at).dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { self.owner(at).realloc(at, layout, size) }
    }
}
