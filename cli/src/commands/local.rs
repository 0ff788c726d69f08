//! The commands of a node's owner, with `--local`. They read the agent's state directory and ask the agent, so they need
//! neither an allocator nor rights in the cluster.

mod kill;
mod ps;
mod status;

use crate::commands::Command;
use crate::commands::{lending, owners};
use crate::failure::Failure;
use crate::local_node::{LocalFlag, Node};
use crate::render::output::Output;

/// `None`: the command has no such flag, or its other flags are about the cluster.
pub(crate) fn flag_of(command: &Command) -> Option<&LocalFlag> {
    match command {
        Command::Status(flag) => Some(flag),
        Command::Ps(args) => args.local_flag(),
        Command::Owners(args) => args.local_flag(),
        Command::Kill(args) => Some(&args.local),
        Command::Lending(args) => args.local_flag(),
        _ => None,
    }
}

/// Runs a command for which [`flag_of`] has returned `flag`.
pub(crate) async fn run(
    command: &Command,
    flag: &LocalFlag,
    output: Output,
) -> Result<(), Failure> {
    let node = Node::open(flag)?;
    match command {
        Command::Ps(args) => ps::ps(args, &node, output).await,
        Command::Owners(_) => owners::print(&[node.state().await?.agent], output),
        Command::Kill(args) => kill::kill(args, &node, output).await,
        Command::Lending(args) => match args.mode_on_node()? {
            Some(mode) => lending::on_node(args, mode, &node, output).await,
            None => status::status(&node, output).await,
        },
        _ => status::status(&node, output).await,
    }
}
