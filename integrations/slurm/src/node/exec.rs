//! Becomes a job's script, or a task of a step. Only that process knows its `SLURM_TASK_PID`, and the job's limits are
//! not meant for its runner.

use crate::{error::note, limits::Limits};
use std::{
    ffi::{OsStr, OsString},
    os::unix::process::CommandExt as _,
    process,
};
use tokio::process::Command;

/// What Slurm returns if it cannot execute the program.
pub(super) const NOT_STARTED: u8 = 2;

/// `failure`: the beginning of the message if the program cannot be executed.
pub(super) fn command(program: impl AsRef<OsStr>, limits: &Limits, failure: &str) -> Command {
    let words = super::command(
        super::EXEC,
        [serde_json::to_string(limits).unwrap_or_default(), failure.to_owned()],
    );
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).arg(program);
    command
}

pub(crate) fn run(arguments: &[OsString]) -> u8 {
    let [limits, failure, program, arguments @ ..] = arguments else { return NOT_STARTED };
    let limits: Limits = serde_json::from_slice(limits.as_encoded_bytes()).unwrap_or_default();
    let mut command = process::Command::new(program);
    command.args(arguments).env("SLURM_TASK_PID", process::id().to_string());
    let error = limits.apply().map_or_else(Into::into, |()| command.exec());
    note(&format!("{}: {error}", failure.display()));
    NOT_STARTED
}
