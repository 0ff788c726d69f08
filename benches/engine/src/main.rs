//! `headroom-engine-bench` measures the core alone, at the sizes of Mesos' own benchmarks. `cargo
//! xtask bench allocate` builds and runs it.

mod cluster;
mod cycles;
mod gangs;
mod heap;
mod memory;
mod metric;
mod mixed;
mod placements;
mod quota;
mod sharing;
mod sorter;
mod timing;
mod why;

use crate::{
    cluster::{BenchError, Shape},
    metric::Metrics,
};
use clap::{Parser, ValueEnum};
use std::process::ExitCode;

#[global_allocator]
static HEAP: heap::Counted = heap::Counted;

/// The sizes of Mesos' own benchmark.
const SHAPES: [Shape; 5] = [
    Shape { agents: 1_000, frameworks: 100 },
    Shape { agents: 5_000, frameworks: 500 },
    Shape { agents: 10_000, frameworks: 1_000 },
    Shape { agents: 20_000, frameworks: 2_000 },
    Shape { agents: 50_000, frameworks: 5_000 },
];

/// One benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Case {
    /// Adding agents one by one, full cycles, declines, steps, and cycles with suppressed offers
    Cycles,
    /// Declining every offer for the longest time
    Forever,
    /// Time from a request to its offer, and the rate of placements
    Placements,
    /// Time from the request of a gang to its offers
    Gangs,
    /// Many small frameworks beside a few large ones, until all their tasks run
    Mixed,
    /// Decisions in a full lent cluster with 1,000 users and 100,000 waiting tasks
    Sharing,
    /// 3,000 roles with a quota each
    Quota,
    /// Sorting the frameworks
    Sorter,
    /// Memory per agent, per task and per offer
    Memory,
    /// What `headroom why` costs the allocator
    Why,
}

/// Benchmarks the core at the size of large clusters.
#[derive(Debug, Parser)]
struct Arguments {
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
    /// Use small clusters and few rounds; the metrics are not worth quoting
    #[arg(long)]
    quick: bool,
    /// Run only this benchmark
    #[arg(long, value_name = "CASE")]
    only: Option<Case>,
    /// Run only the shape with this number of agents
    #[arg(long, value_name = "AGENTS")]
    agents: Option<usize>,
    /// Number of rounds of each cycle
    #[arg(long, default_value_t = 15)]
    rounds: usize,
}

impl Arguments {
    fn wants(&self, case: Case) -> bool {
        self.only.is_none_or(|only| only == case)
    }
}

fn measure(arguments: &Arguments) -> Result<Metrics, BenchError> {
    let mut metrics = Metrics::default();
    let rounds = if arguments.quick { 3 } else { arguments.rounds };
    let shapes = SHAPES.into_iter().filter(|shape| {
        let small = !arguments.quick || shape.agents <= 5_000;
        arguments.agents.map_or(small, |agents| shape.agents == agents)
    });
    let shapes: Vec<_> = shapes.collect();
    let large = shapes.iter().find(|shape| shape.agents == 10_000).or(shapes.last());
    let large = large.copied().unwrap_or(SHAPES[0]);
    let wanted = |case| arguments.wants(case);
    for shape in &shapes {
        if wanted(Case::Cycles) {
            cycles::measure(*shape, rounds, &mut metrics)?;
        }
        if wanted(Case::Forever) && shape.agents <= 10_000 {
            cycles::measure_forever(*shape, rounds * 4, &mut metrics)?;
        }
    }
    measure_once(arguments, large, rounds, &mut metrics)?;
    Ok(metrics)
}

/// The benchmarks that run at one size only.
fn measure_once(
    arguments: &Arguments,
    large: Shape,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let wanted = |case| arguments.wants(case);
    if wanted(Case::Placements) {
        placements::measure(large, if arguments.quick { 2_000 } else { 50_000 }, metrics)?;
    }
    if wanted(Case::Gangs) {
        gangs::measure(large, if arguments.quick { 100 } else { 2_000 }, metrics)?;
    }
    if wanted(Case::Mixed) {
        mixed::measure(metrics)?;
    }
    if wanted(Case::Sharing) {
        sharing::measure(large, if arguments.quick { 100 } else { 200 }, metrics)?;
    }
    if wanted(Case::Quota) {
        quota::measure(if arguments.quick { 300 } else { 3_000 }, rounds, metrics)?;
    }
    if wanted(Case::Sorter) {
        sorter::measure(if arguments.quick { 5_000 } else { 50_000 }, 1_000, rounds, metrics)?;
    }
    if wanted(Case::Memory) {
        memory::measure(large, metrics)?;
    }
    if wanted(Case::Why) {
        why::measure(large, rounds, metrics)?;
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let said = measure(&arguments).map_err(|error| error.to_string()).and_then(|metrics| {
        if !arguments.json {
            return Ok(metrics.to_string());
        }
        serde_json::to_string_pretty(&metrics).map_err(|error| error.to_string())
    });
    match said {
        Ok(text) => {
            println!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("headroom-engine-bench: {error}");
            ExitCode::FAILURE
        }
    }
}
