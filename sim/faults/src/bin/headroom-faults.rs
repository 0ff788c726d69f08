//! What `cargo xtask sim` runs: a simulated cluster under faults, one seed after the other.
#![forbid(unsafe_code)]

use clap::{Parser, ValueEnum};
use headroom_fault_sim::cluster::{self, Failure, Fault, Planted, Scenario};
use std::{
    num::NonZero,
    process::ExitCode,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    thread,
    time::Instant,
};

/// So many failures are printed; the rest is counted.
const PRINTED: usize = 5;

/// Run the allocator's core in simulated clusters under faults, and check what Headroom promises.
#[derive(Parser)]
#[command(name = "cargo xtask sim")]
struct Arguments {
    /// How many seeds to run
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Simulated seconds with faults; all work must come to its end after them
    #[arg(long, default_value_t = 1_000)]
    steps: u64,
    /// Run this seed alone
    #[arg(long, value_name = "SEED")]
    replay: Option<u64>,
    /// Print all events of the seed
    #[arg(long, requires = "replay")]
    trace: bool,
    /// Plant a fault that the run must find
    #[arg(long, value_name = "FAULT")]
    plant: Option<Planted>,
    /// Plant each fault, one after the other, and find the first seed that shows it
    #[arg(long, conflicts_with_all = ["plant", "replay"])]
    plant_all: bool,
    /// Maximum number of nodes
    #[arg(long)]
    nodes: Option<NonZero<usize>>,
    /// Maximum number of frameworks
    #[arg(long)]
    frameworks: Option<NonZero<usize>>,
    /// Leave out a kind of fault
    #[arg(long, value_name = "FAULT")]
    without: Vec<Fault>,
    /// Leave out a single fault: its kind, and which one of it, from 1
    #[arg(long, value_name = "FAULT:NUMBER", value_parser = single_fault)]
    spare: Vec<(Fault, u32)>,
}

fn single_fault(text: &str) -> Result<(Fault, u32), String> {
    let (fault, number) = text.split_once(':').ok_or("write it as agent-restarts:3")?;
    let number = number.parse().map_err(|_| format!("{number:?} is not a number"))?;
    Ok((Fault::from_str(fault, false)?, number))
}

impl Arguments {
    fn scenario(&self, seed: u64) -> Scenario {
        Scenario {
            nodes: self.nodes.map(NonZero::get),
            frameworks: self.frameworks.map(NonZero::get),
            without: self.without.iter().copied().collect(),
            spared: self.spare.iter().copied().collect(),
            ..Scenario::new(seed, self.steps, self.plant)
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let is_kept = match arguments.replay {
        Some(seed) => replay(&arguments, seed),
        None if arguments.plant_all => plant_all(&arguments),
        None => run(&arguments),
    };
    if is_kept { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(arguments: &Arguments, seed: u64) -> bool {
    let (events, outcome) = cluster::trace(&arguments.scenario(seed));
    if arguments.trace {
        print!("{events}");
    }
    match outcome {
        Ok(()) => println!("seed {seed} keeps all promises"),
        Err(failure) => {
            println!("{failure}");
            return false;
        }
    }
    true
}

fn run(arguments: &Arguments) -> bool {
    let Arguments { seeds, first, steps, .. } = *arguments;
    let (start, failed) = (Instant::now(), AtomicUsize::new(0));
    each_seed(first, seeds, |seed| {
        if let Err(failure) = cluster::run(&arguments.scenario(seed))
            && failed.fetch_add(1, Ordering::Relaxed) < PRINTED
        {
            print_smallest(failure);
        }
        true
    });
    let (failed, seconds) = (failed.into_inner(), start.elapsed().as_secs());
    println!("{seeds} seeds of {steps} steps in {seconds} s: {failed} broke a promise");
    failed == 0
}

fn print_smallest(failure: Box<Failure>) {
    let (seed, steps) = (failure.scenario.seed, failure.scenario.steps);
    let struck = failure.struck.len();
    let smallest = cluster::shrink(failure);
    println!("{smallest}");
    let left = smallest.struck.len();
    println!(
        "  (made smaller: seed {seed} broke it after {struck} faults in {steps} steps, now {left})\n"
    );
}

/// Looks for each planted fault. A seed shows one if it breaks a promise with it, and none without it.
fn plant_all(arguments: &Arguments) -> bool {
    let mut all_found = true;
    for planted in Planted::value_variants() {
        let found = AtomicU64::new(u64::MAX);
        each_seed(arguments.first, arguments.seeds, |seed| {
            let scenario = Scenario { planted: Some(*planted), ..arguments.scenario(seed) };
            let shows = cluster::run(&scenario).is_err()
                && cluster::run(&Scenario { planted: None, ..scenario }).is_ok();
            if shows {
                found.fetch_min(seed, Ordering::Relaxed);
            }
            found.load(Ordering::Relaxed) == u64::MAX
        });
        match found.into_inner() {
            u64::MAX => {
                println!("{planted}: not found");
                all_found = false;
            }
            seed => println!("{planted}: found by seed {seed}"),
        }
    }
    all_found
}

/// Runs seeds on all processors, until `goes_on` says no.
fn each_seed(first: u64, count: u64, goes_on: impl Fn(u64) -> bool + Sync) {
    let next = AtomicU64::new(first);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first.saturating_add(count) || !goes_on(seed) {
                        return;
                    }
                }
            });
        }
    });
}
