//! What `cargo xtask sim guard` runs.
#![forbid(unsafe_code)]

use clap::Parser;
use headroom_fault_sim::guard::{self, Planted};
use std::process::ExitCode;

/// So many failures are printed; the rest is counted.
const PRINTED: usize = 10;

/// Run the agent's disk guard on simulated disks under faults, and check what it promises.
#[derive(Parser)]
#[command(name = "cargo xtask sim guard")]
struct Arguments {
    /// How many seeds to run
    #[arg(long, default_value_t = 2_000)]
    seeds: u64,
    /// Plant a bug that the run must find
    #[arg(long, value_name = "BUG")]
    plant: Option<Planted>,
}

fn main() -> ExitCode {
    let Arguments { seeds, plant } = Arguments::parse();
    let broken: Vec<_> = (0..seeds).filter_map(|seed| guard::run(seed, plant).err()).collect();
    broken.iter().take(PRINTED).for_each(|broken| println!("{broken}"));
    println!("{seeds} seeds: {} broke a promise", broken.len());
    if broken.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
