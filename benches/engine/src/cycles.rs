//! Times for adding agents, for offering everything, and for declining and suppressing offers
//! (Mesos' benchmarks AddAndUpdateSlave, DeclineOffers and SuppressOffers).

use crate::{
    cluster::{BenchError, Cluster, FOR_EVER, Shape},
    metric::{Metrics, histogram, quantiles},
    timing::{Took, median, timed, worst},
};
use headroom_allocator_core::command::Command;
use std::time::Duration;

/// Time to take the first of 1,000 frameworks out of an ordered set and put it back, in ms.
const REORDER_MS: f64 = 116e-6;
/// One framework in this many keeps its offers.
const NOT_SUPPRESSED: usize = 100;

/// The value for this shape's number of agents.
fn of<const N: usize>(shape: Shape, table: [(usize, f64); N]) -> Option<f64> {
    table.into_iter().find(|(agents, _)| *agents == shape.agents).map(|(_, ms)| ms)
}

pub(crate) fn measure(
    shape: Shape,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let mut cluster = Cluster::with_one_role(shape)?;
    let (mut sum, mut each) = (Took::default(), histogram());
    for at in 0..shape.agents {
        let took = cluster.add_used_agent(at)?;
        sum += took;
        each.saturating_record(took.wall.as_nanos() as u64);
    }
    let offers = cluster.outstanding_offers();
    if offers < shape.agents {
        return Err(BenchError(format!("{offers} offers of {} agents", shape.agents)));
    }
    metrics
        .time("agents added one by one, with their offers", shape, sum)
        .target(of(shape, [(10_000, 50.0)]))
        .mesos(of(shape, [(1_000, 142.0), (5_000, 805.0), (10_000, 1_790.0), (20_000, 4_790.0)]));
    for (name, us) in quantiles(&each) {
        metrics.add(format!("- one of them, {name}"), shape, us, "us");
    }
    let steps: Vec<_> =
        (0..rounds).map(|_| cluster.apply(Command::Step)).collect::<Result<_, _>>()?;
    metrics
        .time("step, everything out in offers", shape, median(&steps))
        .target(0.1)
        .mesos(of(shape, [(1_000, 1.7), (5_000, 17.0), (10_000, 43.0), (20_000, 111.0)]));
    let copies: Vec<_> = (0..rounds).map(|_| timed(|| cluster.machine.state().clone()).1).collect();
    metrics.time("copy of the state for its readers", shape, median(&copies));
    let (mut declines, mut ends, mut cycles) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..=rounds {
        declines.push(cluster.decline_all(Duration::ZERO)?);
        ends.push(cluster.wait_a_step()?);
        cycles.push(cluster.offer()?);
    }
    let (declines, ends, cycles) = (declines.split_off(1), ends.split_off(1), cycles.split_off(1));
    let bound = REORDER_MS * offers as f64;
    metrics
        .time("full cycle, everything offered", shape, median(&cycles))
        .target(of(shape, [(10_000, 5.0), (20_000, 12.0), (50_000, 40.0)]))
        .bound(bound)
        .mesos(of(shape, [(1_000, 74.0), (5_000, 443.0), (10_000, 1_070.0), (20_000, 3_190.0)]));
    let one = median(&cycles).cpu.as_nanos() as f64 / offers as f64;
    metrics.add("- one offer, on the CPU", shape, one, "ns").bound(REORDER_MS * 1e6);
    metrics
        .time("all declines of a round", shape, median(&declines))
        .target(of(shape, [(10_000, 10.0)]))
        .mesos(of(shape, [(1_000, 112.0), (5_000, 528.0), (10_000, 1_070.0), (20_000, 2_010.0)]));
    metrics.time("- a step later their filters end", shape, median(&ends));
    let mut cycles = Vec::new();
    for _ in 0..rounds {
        cluster.decline_all(Duration::ZERO)?;
        cycles.push(cluster.offer()?);
    }
    metrics.time("full cycle, each agent just declined", shape, median(&cycles));
    suppress(&mut cluster, shape, rounds, metrics)
}

/// Suppresses the offers of 99 in 100 frameworks, then those of all.
fn suppress(
    cluster: &mut Cluster,
    shape: Shape,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    for at in (0..shape.frameworks).filter(|at| at % NOT_SUPPRESSED != 0) {
        cluster.out[at].clear();
        cluster.decide(Command::Suppress(cluster.callers[at], Vec::new()))?;
    }
    cluster.offer()?;
    let mut cycles = Vec::new();
    for _ in 0..rounds {
        cluster.decline_all(Duration::ZERO)?;
        cycles.push(cluster.offer()?);
    }
    metrics.time("full cycle, 99 % suppressed", shape, median(&cycles));
    for at in (0..shape.frameworks).step_by(NOT_SUPPRESSED) {
        cluster.out[at].clear();
        cluster.decide(Command::Suppress(cluster.callers[at], Vec::new()))?;
    }
    let mut cycles = Vec::new();
    for _ in 0..rounds {
        cluster.mark_all_changed()?;
        cycles.push(cluster.offer()?);
    }
    metrics
        .time("full cycle, all suppressed", shape, median(&cycles))
        .mesos(of(shape, [(1_000, 2.6), (5_000, 22.0), (10_000, 47.0), (20_000, 119.0)]));
    Ok(())
}

/// In each round the next framework is offered everything and declines it for the longest time.
pub(crate) fn measure_forever(
    shape: Shape,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let mut cluster = Cluster::with_one_role(shape)?;
    for at in 0..shape.agents {
        cluster.add_used_agent(at)?;
    }
    let (mut declines, mut cycles, mut filters) = (Vec::new(), Vec::new(), 0);
    while cluster.outstanding_offers() > 0 {
        filters += cluster.outstanding_offers();
        declines.push(cluster.decline_all(FOR_EVER)?);
        cycles.push(cluster.offer()?);
    }
    let all = shape.agents * shape.frameworks;
    if filters != all {
        return Err(BenchError(format!("{filters} offers were declined for ever, and not {all}")));
    }
    metrics
        .time("a round of declines for ever", shape, median(&declines))
        .target(of(shape, [(10_000, 10.0)]));
    metrics.time("- the slowest", shape, worst(&declines));
    metrics.time("cycle between rounds of declines", shape, median(&cycles));
    metrics.time("- the slowest", shape, worst(&cycles));
    let steps: Vec<_> =
        (0..rounds).map(|_| cluster.apply(Command::Step)).collect::<Result<_, _>>()?;
    metrics.time("step, everything declined for ever", shape, median(&steps)).target(1.0);
    let mut cycles = Vec::new();
    for _ in 0..rounds {
        cluster.mark_all_changed()?;
        cycles.push(cluster.offer()?);
    }
    metrics
        .time("cycle over all, everything declined for ever", shape, median(&cycles))
        .target(of(shape, [(10_000, 1.0)]))
        .mesos(of(shape, [(1_000, 1_050.0), (5_000, 30_600.0)]));
    Ok(())
}
