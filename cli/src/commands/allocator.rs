//! `headroom allocator`: the daemon that decides.

use std::process::ExitCode;

use clap::Args;
use headroom_allocator::daemon::command;

use crate::failure::Failure;

/// Run the allocator, which assigns resources to jobs and frameworks
///
/// Each node runs `headroom agent`. `headroom up` is both in one process.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom allocator --listen 10.0.0.1:5050
  headroom allocator --config /etc/headroom/allocator.toml")]
pub(crate) struct AllocatorArgs {
    #[command(flatten)]
    flags: command::Arguments,
}

pub(crate) fn allocator(args: &AllocatorArgs) -> Result<ExitCode, Failure> {
    crate::malloc::use_mimalloc();
    let ended = command::run(&args.flags).map(|()| ExitCode::SUCCESS);
    ended.map_err(|error| Failure::Call { action: "cannot run", message: format!("{error:#}") })
}
