//! The steps that run, for `squeue --steps` and `scancel JOB.STEP`. Each `srun` has a locked file on its own node.

use super::job_dir::{JobDir, read_if_locked};
use crate::{
    error::{Error, print},
    syntax::values::parse_signal,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    path::PathBuf,
};

/// At this signal, `srun` kills its tasks.
pub(super) const KILL_TASKS: Signal = Signal::SIGALRM;
/// The signals that `srun` passes on.
pub(super) const FORWARDED: [Signal; 6] =
    [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2, KILL_TASKS];
const FOLDER: &str = "running-steps";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RunningStep {
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) tasks: u32,
    pub(crate) started_ms: u64,
    /// That of its `srun`.
    pub(super) pid: u32,
}

/// The step is listed until this is dropped, or its process is killed.
pub(super) struct Listed {
    path: PathBuf,
    _lock: File,
}

impl Drop for Listed {
    fn drop(&mut self) {
        // It is about to be unlocked, so it would be ignored.
        let _ = fs::remove_file(&self.path);
    }
}

pub(super) fn add(dir: &JobDir, step: &RunningStep) -> io::Result<Listed> {
    fs::create_dir_all(dir.0.join(FOLDER))?;
    let path = dir.0.join(FOLDER).join(step.number.to_string());
    let file = File::create(&path)?;
    file.lock()?;
    fs::write(&path, serde_json::to_vec(step)?)?;
    Ok(Listed { path, _lock: file })
}

pub(crate) fn all(dir: &JobDir) -> Vec<RunningStep> {
    let entries = fs::read_dir(dir.0.join(FOLDER)).into_iter().flatten().flatten();
    let mut steps: Vec<RunningStep> = entries
        .filter_map(|entry| serde_json::from_str(&read_if_locked(entry.path())).ok())
        .collect();
    steps.sort_by_key(|step| step.number);
    steps
}

/// For `squeue` on another machine.
pub(crate) fn print_all() -> Result<u8, Error> {
    print(&serde_json::to_string(&all(&JobDir::in_sandbox()?)).unwrap_or_default()).map(|()| 0)
}

/// For `scancel` on another machine.
pub(crate) fn signal(arguments: &[OsString]) -> Result<u8, Error> {
    signal_in(&JobDir::in_sandbox()?, arguments).map(|()| 0)
}

/// The arguments are a signal and the number of a step.
pub(crate) fn signal_in(dir: &JobDir, arguments: &[OsString]) -> Result<(), Error> {
    let word = |at: usize| arguments.get(at).and_then(|word| word.to_str()).unwrap_or_default();
    let signal = match parse_signal(word(0)) {
        Some(Signal::SIGKILL) => KILL_TASKS,
        Some(signal) if signal != KILL_TASKS && FORWARDED.contains(&signal) => signal,
        _ => {
            return Err(Error::Usage(
                "a step takes the signals KILL, TERM, INT, HUP, USR1 and USR2".into(),
            ));
        }
    };
    let step = all(dir).into_iter().find(|step| word(1).parse() == Ok(step.number));
    let pid = step.and_then(|step| i32::try_from(step.pid).ok()).filter(|pid| *pid > 1);
    kill(Pid::from_raw(pid.ok_or(Error::UnknownJob)?), signal).map_err(|_| Error::UnknownJob)
}
