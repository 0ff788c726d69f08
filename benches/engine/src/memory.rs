//! Memory of the core's state: for an agent without tasks, for a task, and for an offer.

use crate::{
    cluster::{BenchError, Cluster, Shape, TASKS_AN_AGENT, amounts, held, hello, info, total},
    heap,
    metric::Metrics,
    timing::Took,
};
use headroom_allocator_core::command::{AgentHello, Command};

/// Length of an agent's host name, which is part of its memory.
const HOSTNAME_BYTES: usize = "node-00000.example.com".len();

pub(crate) fn measure(shape: Shape, metrics: &mut Metrics) -> Result<(), BenchError> {
    let mut cluster = Cluster::new(0, (0..shape.frameworks).map(|at| info(at, "role")))?;
    for at in 0..shape.frameworks {
        cluster.decide(Command::Suppress(cluster.callers[at], Vec::new()))?;
    }
    let alone = growth_per_agent(&mut cluster, shape, |cluster, at| {
        cluster.apply(Command::AgentHello(AgentHello { agent: None, ..hello(at, total()) }))
    })?;
    metrics.add("an agent alone", shape, alone, "bytes").target(2_048.0);
    metrics.add("- of which its name", shape, HOSTNAME_BYTES as f64, "bytes");
    let ids: Vec<_> = cluster.machine.state().agents.iter().map(|agent| agent.id).collect();
    let with_tasks = growth_per_agent(&mut cluster, shape, |cluster, at| {
        let one = |n| {
            let number = at * TASKS_AN_AGENT + n;
            held(number, number % shape.frameworks, amounts(1, 256, 256).into())
        };
        let tasks = (0..TASKS_AN_AGENT).map(one).collect();
        let hello = AgentHello { agent: Some(ids[at]), tasks, ..hello(at, total()) };
        cluster.apply(Command::AgentHello(hello))
    })?;
    let a_task = with_tasks / TASKS_AN_AGENT as f64;
    metrics.add("a task, with its name of 12 bytes", shape, a_task, "bytes").target(1_024.0);
    for caller in cluster.callers.clone() {
        cluster.decide(Command::Revive(caller, Vec::new()))?;
    }
    let (offered, bytes) = heap::growth(|| cluster.offer());
    offered?;
    metrics.add("an offer", shape, bytes / shape.agents as f64, "bytes");
    Ok(())
}

/// Growth of the core's memory per agent when `change` is applied to each.
fn growth_per_agent(
    cluster: &mut Cluster,
    shape: Shape,
    mut change: impl FnMut(&mut Cluster, usize) -> Result<Took, BenchError>,
) -> Result<f64, BenchError> {
    cluster.effects = Vec::new();
    let (changed, bytes) = heap::growth(|| {
        let changed = (0..shape.agents).try_for_each(|at| change(cluster, at).map(drop));
        cluster.effects = Vec::new();
        changed
    });
    changed.map(|()| bytes / shape.agents as f64)
}
