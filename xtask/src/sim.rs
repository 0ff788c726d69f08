//! `cargo xtask sim`: builds and runs headroom-sim's fault simulation (CONTRIBUTING.md).

use std::{ffi::OsString, process::Command};

use anyhow::{Context, Result, bail};

use crate::shipped;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// For the simulation: --seeds, --steps, --replay; or `jobs` or `guard`, and what that takes
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<OsString>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let (program, options) = match arguments.options.split_first() {
        Some((first, options)) if first == "jobs" => ("headroom-jobs-sim", options),
        Some((first, options)) if first == "guard" => ("headroom-guard-sim", options),
        _ => ("headroom-faults", arguments.options.as_slice()),
    };
    let mut command = Command::new(shipped::build(program)?);
    command.args(options);
    let status = command.status();
    let status = status.with_context(|| format!("cannot run {command:?}"))?;
    if !status.success() {
        bail!("the simulation found a fault, or could not run: {status}");
    }
    Ok(())
}
