//! Where this program's memory comes from.
//!
//! The allocator daemon uses mimalloc, which keeps its tables in huge pages (docs/performance.md). Everything else
//! uses the C library: a node has a supervisor for each task, and each of them would pay for huge pages.

use mimalloc::{MiMalloc, sys::mi_any_heap_contains};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::atomic::{AtomicBool, Ordering},
};

#[global_allocator]
static HEAP: Heap = Heap(AtomicBool::new(false));

/// Whether new memory comes from mimalloc.
struct Heap(AtomicBool);

/// From now on, and for good.
pub(crate) fn use_mimalloc() {
    HEAP.0.store(true, Ordering::Relaxed);
}

impl Heap {
    fn current(&self) -> &'static dyn GlobalAlloc {
        if self.0.load(Ordering::Relaxed) { &MiMalloc } else { &System }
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
        unsafe { self.current().alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { self.current().alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        unsafe { self.owner(at).dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { self.owner(at).realloc(at, layout, size) }
    }
}
