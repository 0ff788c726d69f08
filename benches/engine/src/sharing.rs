//! The latency of decisions in a full cluster that only lends, while many users wait, and tasks are preempted and nodes
//! reserved for them.

mod workload;

use crate::{
    cluster::{BenchError, Shape},
    metric::Metrics,
};
use hdrhistogram::Histogram;
use workload::{Latencies, LatenciesByCommand, WAITING_PER_ARRAY, Workload};

const TARGET_P99_US: f64 = 1_000.0;
/// The core is asked for its reservations only so often, because that takes long.
const STEPS_PER_OUTLOOK: usize = 3;
/// With the array of each user, these come near the bound on frameworks at 1,000 users.
const SINGLE_JOBS_PER_USER: usize = 18;

/// Each framework of `shape` is a user. `steps` of one second are simulated.
pub(crate) fn measure(shape: Shape, steps: usize, metrics: &mut Metrics) -> Result<(), BenchError> {
    let Shape { agents, frameworks: users } = shape;
    let max_single_jobs = SINGLE_JOBS_PER_USER * users.min(1_000);
    for (name, single_jobs) in [("arrays", 0), ("single jobs", max_single_jobs)] {
        let mut workload = Workload::new(agents, users, single_jobs)?;
        let mut min_waiting = usize::MAX;
        let mut min_fill = f64::MAX;
        let mut max_reservations = 0;
        for step in 0..steps {
            workload.run_step()?;
            min_waiting = min_waiting.min(workload.waiting_tasks());
            min_fill = min_fill.min(workload.fill());
            if step.is_multiple_of(STEPS_PER_OUTLOOK) {
                max_reservations = max_reservations.max(workload.reservations());
            }
        }
        let counts = [
            ("fewest waiting tasks", min_waiting, users * WAITING_PER_ARRAY),
            ("least % of lendable CPUs held", (min_fill * 100.0) as usize, 80),
            ("launches", workload.counts.launches, steps),
            ("preemptions", workload.counts.preemptions, 1),
            ("most wide jobs with reservations", max_reservations, 1),
            ("starts of large tasks", workload.counts.large_starts, 1),
            ("starts of gangs", workload.counts.gang_starts, 1),
        ];
        if let Some((what, count, least)) = counts.iter().find(|(_, count, least)| count < least) {
            return Err(BenchError(format!(
                "the load with {name} did not run: {what}: {count}, instead of at least {least}"
            )));
        }
        let LatenciesByCommand { reports, steps, others } = &workload.latencies;
        // Most decisions are about reports, and those would hide the others.
        let without_reports = Latencies {
            wall: others.wall.clone() + &steps.wall,
            cpu: others.cpu.clone() + &steps.cpu,
        };
        let all = Latencies {
            wall: without_reports.wall.clone() + &reports.wall,
            ..Latencies::default()
        };
        add_latencies(&format!("{name}: all decisions"), &all, shape, metrics);
        add_latencies(&format!("{name}: all but reports"), &without_reports, shape, metrics);
        add_latencies(&format!("{name}: steps"), steps, shape, metrics);
        for (what, count, _) in counts {
            metrics.add(format!("{name}: {what}"), shape, count as f64, "");
        }
    }
    Ok(())
}

fn add_latencies(case: &str, latencies: &Latencies, shape: Shape, metrics: &mut Metrics) {
    metrics.add(format!("{case}, count"), shape, latencies.wall.len() as f64, "");
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)] {
        let us =
            |histogram_ns: &Histogram<u64>| histogram_ns.value_at_quantile(quantile) as f64 / 1e3;
        let metric = metrics.add(format!("{case}, {name}"), shape, us(&latencies.wall), "us");
        metric.on_cpu = (!latencies.cpu.is_empty()).then(|| us(&latencies.cpu));
        metric.target((name == "p99").then_some(TARGET_P99_US));
    }
}
