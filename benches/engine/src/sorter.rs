//! Sorting the frameworks (Mesos' benchmark FullSort). All of them have resources on many agents.
//! Each sort runs once after all their allocations have changed, and once after none has.

use crate::{
    cluster::{BenchError, Cluster, Shape},
    metric::Metrics,
    timing::{self, Took, median},
};
use std::{hint::black_box, time::Duration};

pub(crate) fn measure(
    agents: usize,
    frameworks: usize,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let shape = Shape { agents, frameworks };
    let mut cluster = Cluster::with_one_role(shape)?;
    for at in 0..agents {
        cluster.add_used_agent(at)?;
    }
    let (mut changed, mut same) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        cluster.decline_all(Duration::ZERO)?;
        changed.push(sort(&mut cluster));
        same.push(sort(&mut cluster));
        cluster.offer()?;
    }
    metrics.time("order of all frameworks, all changed", shape, median(&changed)).bound(0.02);
    metrics.time("order of all frameworks, none changed", shape, median(&same));
    Ok(())
}

fn sort(cluster: &mut Cluster) -> Took {
    timing::timed(|| black_box(cluster.machine.demanding_in_order(false))).1
}
