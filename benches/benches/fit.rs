//! The search for the best-fitting agent in one column of 10,000.

use criterion::{Criterion, criterion_group, criterion_main};
use headroom_allocator_core::fit::Columns;
use headroom_types::resources::Amounts;
use std::hint::black_box;

const AGENTS: u64 = 10_000;

/// Free resources of agents in random order, with 0 to 15 CPUs and 0 to 31 GiB each.
fn free() -> Vec<Amounts> {
    let scattered = |at: u64, factor: u64, below: u64| at.wrapping_mul(factor) % 7_919 % below;
    let free = |at| {
        let (cpus, memory_gib) =
            (scattered(at, 6_364_136_223, 16), scattered(at, 1_442_695_041, 32));
        Amounts::of(cpus * 1_000, memory_gib * 1_024_000).with_disk(50_000_000)
    };
    (0..AGENTS).map(free).collect()
}

fn scan(criterion: &mut Criterion) {
    let free = free();
    let columns = Columns::of(&free);
    let mut group = criterion.benchmark_group("fit");
    let mut add = |name: &str, request: Amounts, fits: bool| {
        assert_eq!(columns.best(request, |_| true).is_some(), fits);
        group.bench_function(name, |bencher| {
            bencher.iter(|| black_box(&columns).best(black_box(request), |_| true));
        });
    };
    add("10000 agents", Amounts::of(2_000, 4_096_000).with_disk(10_240_000), true);
    add("10000 agents, none fits", Amounts::of(64_000, 4_096_000).with_disk(10_240_000), false);
    group.finish();
}

criterion_group!(benches, scan);
criterion_main!(benches);
