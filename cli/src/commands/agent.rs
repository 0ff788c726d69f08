//! `headroom agent`: the daemon of a node.

use std::process::ExitCode;

use clap::Args;
use headroom_agent::daemon::command;

use crate::failure::Failure;

/// Run the agent, which starts and measures this node's tasks
///
/// It connects to an allocator on this machine or another. `headroom up` runs both in one process.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom agent --allocator http://10.0.0.1:5050
  headroom agent --config /etc/headroom/agent.toml")]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    flags: command::Arguments,
}

pub(crate) fn agent(args: &AgentArgs) -> Result<ExitCode, Failure> {
    let ended = command::run(&args.flags);
    ended.map_err(|error| Failure::Call { action: "cannot run", message: format!("{error:#}") })
}
