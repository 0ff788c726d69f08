//! Time from the request of a gang of 100 until all its places are offered, in a cluster that is in
//! use.

use crate::{
    cluster::{BenchError, Shape, amounts},
    metric::{Metrics, histogram, quantiles},
    placements::World,
};
use headroom_allocator_core::{
    command::{Command, Want},
    gang::Gang,
};
use std::time::Duration;

const SIZE: usize = 100;

pub(crate) fn measure(
    shape: Shape,
    samples: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let mut world = World::new(shape)?;
    for (name, per_agent) in [("on few agents", None), ("on 100 agents", Some(1))] {
        let mut latencies = histogram();
        for at in 0..samples + samples / 10 {
            let took = place(&mut world, per_agent)?;
            if at >= samples / 10 {
                latencies.saturating_record(took.as_nanos() as u64);
            }
        }
        for (quantile, us) in quantiles(&latencies) {
            let case = format!("gang of {SIZE} {name}, {quantile}");
            let metric = metrics.add(case, shape, us / 1e3, "ms");
            if quantile == "p99" {
                metric.target(2.0);
            }
        }
    }
    Ok(())
}

/// Requests a gang, and declines its offers.
fn place(world: &mut World, per_agent: Option<usize>) -> Result<Duration, BenchError> {
    let cluster = &mut world.cluster;
    let framework = cluster.random_below(cluster.callers.len());
    let caller = cluster.callers[framework];
    let wants = (0..SIZE).map(|_| {
        let request = amounts(1, 256, 256).into();
        Want { name: cluster.new_name(), role: None, request }
    });
    let wants = wants.collect();
    let gang = Gang { at_least: SIZE, per_agent, ..Gang::default() };
    let took = cluster.apply(Command::WantGang { caller, wants, gang })?;
    let offers: Vec<_> = cluster.out[framework].drain(..).map(|made| made.offer).collect();
    if offers.is_empty() {
        return Err(BenchError("a gang got no offers".to_owned()));
    }
    cluster.apply(Command::Decline { caller, offers, refusal: Duration::ZERO })?;
    Ok(took.wall)
}
