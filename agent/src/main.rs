//! `headroom agent` as a separate program, as earlier releases had it.

use clap::Parser;
use headroom_agent::{
    command::{self, Arguments},
    supervisor,
};
use std::process::ExitCode;

/// Run this node's tasks, and measure what they really use
#[derive(Parser)]
#[command(name = "headroom-agent", version, max_term_width = 100)]
struct Program {
    #[command(flatten)]
    arguments: Arguments,
}

fn main() -> ExitCode {
    // Before anything else: it forks, and must have no runtime.
    if supervisor::is_spawner() {
        return supervisor::run_spawner();
    }
    command::run(&Program::parse().arguments).unwrap_or_else(|error| {
        eprintln!("headroom-agent: {error:#}");
        ExitCode::FAILURE
    })
}
