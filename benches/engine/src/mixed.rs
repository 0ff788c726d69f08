//! Launches all tasks of large and small frameworks side by side (Mesos' MultiFrameworkAllocations,
//! with frameworks like four Marathons, 500 Jenkins and 50 Spark dispatchers).

use crate::{
    cluster::{BenchError, Cluster, amounts, hello, info},
    metric::Metrics,
    timing::Took,
};
use headroom_allocator_core::command::{Command, RequestedTask};
use headroom_types::resources::Amounts;
use std::time::Duration;

const AGENTS: usize = 80;
/// For each kind of framework: name, number of frameworks, tasks per framework, tasks launched per
/// offer, and resources per task.
const KINDS: [(&str, usize, usize, usize, Amounts); 3] = [
    ("marathon", 4, 4_000, 100, Amounts::of(70, 400_000)),
    ("jenkins", 500, 5, 1, Amounts::of(100, 4_000_000)),
    ("spark", 50, 20, 5, Amounts::of(1_000, 1_000_000)),
];
/// With more rounds, some framework would be starving.
const MAX_ROUNDS: usize = 10_000;

struct Demand {
    left: usize,
    an_offer: usize,
    request: Amounts,
}

pub(crate) fn measure(metrics: &mut Metrics) -> Result<(), BenchError> {
    let roles = |(name, count, ..): (&'static str, usize, usize, usize, Amounts)| {
        // Each Marathon and each Spark dispatcher has its own role; all Jenkins share one.
        (0..count)
            .map(move |at| if name == "jenkins" { name.to_owned() } else { format!("{name}-{at}") })
    };
    let infos = KINDS.into_iter().flat_map(roles).enumerate().map(|(at, role)| info(at, &role));
    let mut cluster = Cluster::new(AGENTS, infos)?;
    let demands = KINDS.into_iter().flat_map(|(_, count, left, an_offer, request)| {
        (0..count).map(move |_| Demand { left, an_offer, request })
    });
    let mut demands: Vec<_> = demands.collect();
    let all: usize = demands.iter().map(|demand| demand.left).sum();
    let mut sum = Took::default();
    for at in 0..AGENTS {
        let hello = hello(at, amounts(64, 488_000, 0).into());
        sum += cluster.apply(Command::AgentHello(hello))?;
    }
    let mut rounds = 0;
    while demands.iter().any(|demand| demand.left > 0) {
        rounds += 1;
        if rounds > MAX_ROUNDS {
            return Err(BenchError("some tasks never found a place".to_owned()));
        }
        for (at, demand) in demands.iter_mut().enumerate() {
            sum += answer(&mut cluster, at, demand)?;
        }
        sum += cluster.offer()?;
    }
    let shape = format!("{AGENTS} x {}", demands.len());
    metrics.time(format!("mixed frameworks, {all} tasks launched"), &shape, sum);
    metrics.add("- rounds of offers", &shape, f64::from(u32::try_from(rounds).unwrap_or(0)), "");
    metrics.add("- one task, on the CPU", &shape, sum.cpu.as_secs_f64() * 1e6 / all as f64, "us");
    Ok(())
}

/// Launches the framework's remaining tasks on all its offers and declines the rest.
fn answer(cluster: &mut Cluster, at: usize, demand: &mut Demand) -> Result<Took, BenchError> {
    let (mut sum, caller) = (Took::default(), cluster.callers[at]);
    for made in std::mem::take(&mut cluster.out[at]) {
        let (mut free, mut launches) = (made.resources.amounts, Vec::new());
        while demand.left > 0 && launches.len() < demand.an_offer && demand.request.fits_in(free) {
            free = free.minus(demand.request);
            demand.left -= 1;
            let (name, request) = (cluster.new_name(), demand.request.into());
            launches.push(RequestedTask { name, request, ..RequestedTask::default() });
        }
        sum += cluster.decide(Command::Accept {
            caller,
            offers: vec![made.offer],
            actions: launches.into(),
            refusal: Duration::ZERO,
        })?;
        if demand.left == 0 {
            sum += cluster.decide(Command::Suppress(caller, Vec::new()))?;
        }
    }
    Ok(sum)
}
