//! `cargo xtask demo failover`: kills leading allocators before the user's eyes.
//!
//! The demo itself is `tests/examples/failover.rs`: it uses the tests' ensemble.

use super::{PROGRAMS, build};
use crate::workspace;
use anyhow::bail;
use std::process::Command;

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Print one JSON object instead of the table
    #[arg(long)]
    json: bool,
    /// Number of leaders to kill
    #[arg(long, default_value_t = 10)]
    kills: u32,
    /// Number of agents
    #[arg(long, default_value_t = 1)]
    agents: u32,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    build(&PROGRAMS)?;
    let programs = workspace::target().join("debug");
    let mut demo = Command::new(programs.join("examples/failover"));
    demo.env(workspace::PROGRAMS, workspace::programs()).args(arguments.json.then_some("--json"));
    demo.args(["--agents", &arguments.agents.to_string()]);
    let status = demo.args(["--kills", &arguments.kills.to_string()]).status()?;
    if !status.success() {
        bail!("the demo ended early ({status})");
    }
    Ok(())
}
