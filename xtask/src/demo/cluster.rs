//! `cargo xtask demo cluster`: one cluster runs a web service, a Spark job, an MPI program and a Mesos
//! framework at once, first without lending, then with it.
//!
//! Three agents share this machine. Everything is real: the programs are as published, and the times
//! are those of a user who waits for them.

mod job;
mod load;
mod nodes;
mod phase;
mod programs;
mod table;
pub(super) mod web;

use phase::Phase;
use programs::Programs;
use std::thread::available_parallelism;
use table::Metrics;

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Print one JSON object instead of the table
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let programs = Programs::prepare()?;
    let nodes = nodes::layout()?;
    let run = |lending| Phase { programs: &programs, nodes: &nodes, lending }.run();
    let phases = [run(false)?, run(true)?];
    let metrics = Metrics::new(available_parallelism()?.get(), nodes, phases);
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&metrics)?);
    } else {
        println!("\n{metrics}");
    }
    Ok(())
}
