//! Where this program's memory comes from.
//!
//! The allocator daemon uses mimalloc, which keeps its tables in huge pages (docs/performance.md). Everything else
//! uses the C library: a node has a supervisor for each task, and each of them would pay for huge pages.

use mimalloc::{MiMalloc, sys::mi_any_heap_contains};
use std::{
    alloc::{GlobalAlloc, Layout, System},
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
    HEAP.0.store(true, Ordering::Relaxed);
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
