//! The allocator daemon's heap. It can count its bytes, so that the memory of the core's state is measured, not
//! estimated.

use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    sync::atomic::{AtomicBool, AtomicIsize, Ordering},
};

static COUNTS: AtomicBool = AtomicBool::new(false);
static GROWTH: AtomicIsize = AtomicIsize::new(0);

pub(crate) struct Counted;

/// By how many bytes the heap grows during `work`, without its own overhead. Nothing is counted at other times:
/// that would slow down what is timed.
pub(crate) fn growth<R>(work: impl FnOnce() -> R) -> (R, f64) {
    COUNTS.store(true, Ordering::Relaxed);
    let result = work();
    COUNTS.store(false, Ordering::Relaxed);
    (result, GROWTH.swap(0, Ordering::Relaxed).max(0) as f64)
}

fn count(more: usize, less: usize) {
    if COUNTS.load(Ordering::Relaxed) {
        GROWTH.fetch_add(more.cast_signed() - less.cast_signed(), Ordering::Relaxed);
    }
}

// SAFETY: every call goes to mimalloc unchanged.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: the caller keeps `alloc`'s contract.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(0, layout.size());
        // SAFETY: `at` came from `alloc` above, with this layout.
        unsafe { MiMalloc.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size, layout.size());
        // SAFETY: `at` came from `alloc` above, with this layout.
        unsafe { MiMalloc.realloc(at, layout, size) }
    }
}
