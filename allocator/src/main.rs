//! `headroom allocator` as a separate program, as earlier releases had it.

use clap::Parser;
use headroom_allocator::command::{self, Arguments};
use std::process::ExitCode;

#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Decide which work gets which resources of the cluster
#[derive(Parser)]
#[command(name = "headroom-allocator", version, max_term_width = 100)]
struct Program {
    #[command(flatten)]
    arguments: Arguments,
}

fn main() -> ExitCode {
    match command::run(&Program::parse().arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("headroom-allocator: {error:#}");
            ExitCode::FAILURE
        }
    }
}
