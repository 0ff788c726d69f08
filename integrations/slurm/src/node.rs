//! What runs inside a job, on its node, as its user.

mod connection;
mod container;
mod diagnosis;
pub(crate) mod enter;
mod environment;
pub(crate) mod exec;
mod fence;
mod files;
mod gang;
pub(crate) mod job_dir;
pub(crate) mod runner;
pub(crate) mod session;
pub(crate) mod step;
pub(crate) mod step_list;
mod step_server;
mod time_limit;

/// The commands that a job's task runs, and that `scancel` and `srun` run beside it.
pub(crate) const RUN: &str = "run-job";
/// Stored jobs of 0.13 have these two names for [`RUN`].
pub(crate) const RUN_ON_SEVERAL: &str = "run-job-on-several-nodes";
pub(crate) const RUN_WITH_LAYOUT: &str = "run-job-with-layout";
pub(crate) const SIGNAL: &str = "signal-job";
pub(crate) const STDIN: &str = "feed-job";
pub(crate) const EXEC: &str = "exec-task";
pub(crate) const LIST_STEPS: &str = "list-steps";
pub(crate) const SIGNAL_STEP: &str = "signal-step";
pub(crate) const RECEIVE_FILE: &str = "receive-file";
pub(crate) const ENTER: &str = "enter-job";
pub(crate) const WRITE_FILE: &str = "write-job-file";
pub(crate) const START_SESSION: &str = "start-session";
pub(crate) const HOLD_SESSION: &str = "hold-session";
pub(crate) const LEAD_SESSION: &str = "lead-session";
pub(crate) const ATTACH_SESSION: &str = "attach-session";
pub(crate) const COMMANDS: [&str; 15] = [
    START_SESSION,
    HOLD_SESSION,
    LEAD_SESSION,
    ATTACH_SESSION,
    ENTER,
    WRITE_FILE,
    RUN,
    RUN_ON_SEVERAL,
    RUN_WITH_LAYOUT,
    SIGNAL,
    STDIN,
    EXEC,
    LIST_STEPS,
    SIGNAL_STEP,
    RECEIVE_FILE,
];

/// A task begins as a fork of its node's `headroom`. By this path it finds that binary, even if the file is hidden from
/// it or was replaced by an upgrade.
pub(crate) fn command(name: &str, arguments: impl IntoIterator<Item = String>) -> Vec<String> {
    ["/proc/self/exe", "slurm", name].map(str::to_owned).into_iter().chain(arguments).collect()
}

/// The same as a child of this process.
fn process(name: &str) -> tokio::process::Command {
    let words = command(name, []);
    let mut process = tokio::process::Command::new(&words[0]);
    process.args(&words[1..]);
    process
}
