//! How long `headroom why` keeps the allocator from deciding, by what it is asked about.

use crate::{
    cluster::{BenchError, Cluster, Shape, TASKS_AN_AGENT, amounts, held, hello, info, total},
    metric::Metrics,
    timing::{median, timed},
};
use headroom_allocator_core::command::{AgentHello, Command, Want};
use headroom_types::time::Time;

/// All agents have tasks, and two frameworks want one that has no place.
fn cluster(shape: Shape) -> Result<Cluster, BenchError> {
    let mut cluster = Cluster::new(shape.agents, (0..shape.frameworks).map(|at| info(at, "role")))?;
    for at in 0..shape.agents {
        let one = |n| {
            let number = at * TASKS_AN_AGENT + n;
            held(number, number % shape.frameworks, amounts(2, 256, 256).into())
        };
        let hello =
            AgentHello { tasks: (0..TASKS_AN_AGENT).map(one).collect(), ..hello(at, total()) };
        cluster.apply(Command::AgentHello(hello))?;
    }
    for (name, cpus) in [("waiting", 20), ("too large", 1_000)] {
        let want = Want { name: name.to_owned(), role: None, request: amounts(cpus, 1, 1).into() };
        let other = cluster.callers[usize::from(cpus > 20)];
        cluster.apply(Command::Want(other, vec![want]))?;
    }
    Ok(cluster)
}

pub(crate) fn measure(
    shape: Shape,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let cluster = cluster(shape)?;
    let caller = cluster.callers[shape.frameworks - 1];
    let last = shape.agents * TASKS_AN_AGENT - 1;
    for (what, subject) in [
        ("a waiting task", "waiting".to_owned()),
        ("a task too large for any node", "too large".to_owned()),
        ("a running task", format!("task-{last:07}")),
        ("a framework", format!("framework-{}", shape.frameworks - 1)),
        ("a framework's id", caller.framework.to_string()),
        ("a node", format!("node-{:05}.example.com", shape.agents - 1)),
        ("nothing there is", "nobody".to_owned()),
    ] {
        let state = cluster.machine.state();
        if state.why(Time::ZERO, &subject).is_none() != (subject == "nobody") {
            return Err(BenchError(format!("nothing is known of {subject:?}")));
        }
        let why = |_| {
            // A copy leaves nothing else in the caches.
            drop(state.clone());
            timed(|| state.why(Time::ZERO, &subject)).1
        };
        let took: Vec<_> = (0..rounds).map(why).collect();
        metrics.time(format!("why: {what}"), shape, median(&took)).target(1.0);
    }
    Ok(())
}
