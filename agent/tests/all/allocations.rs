//! Sampling does not allocate memory after the first rounds, as a counting allocator shows.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use headroom_agent_cgroups::Class;
use headroom_agent_measure::files::{Cadence, Choice, NodeFiles, Reader, TaskFiles, TaskSampler};

use crate::support::{Bench, can_run};

struct Counting;

thread_local! {
    /// Other tests run on other threads.
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

// SAFETY: every call goes to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller guarantees a valid layout.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the pointer came from `alloc` above, with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn warm_sampling_does_not_allocate() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let groups: Vec<_> = (0..12)
        .map(|n| bench.tree.container(Class::Guaranteed, &format!("c{n}")).expect("group"))
        .collect();
    for choice in [Choice::Pread, Choice::Uring] {
        let mut reader = Reader::new(choice, &[]);
        let mut tasks: Vec<TaskFiles> =
            groups.iter().map(|c| TaskFiles::open(&mut reader, c)).collect();
        let mut node = NodeFiles::open(&mut reader);
        let mut sampler = TaskSampler::new();
        sampler.sample(&mut reader, &mut tasks, Cadence::All);
        node.sample(&mut reader);
        let started = std::time::Instant::now();
        let before = ALLOCATIONS.get();
        for _ in 0..50 {
            sampler.sample(&mut reader, &mut tasks, Cadence::All);
            node.sample(&mut reader);
        }
        let made = ALLOCATIONS.get() - before;
        println!("{choice:?}: {} files in {:?}", reader.len(), started.elapsed() / 50);
        assert_eq!(made, 0, "{choice:?}: {} files", reader.len());
    }
}
