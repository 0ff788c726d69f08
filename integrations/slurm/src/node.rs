//! What runs inside a job, on its node, as its user.

mod diagnosis;
pub(crate) mod exec;
mod files;
pub(crate) mod job_dir;
pub(crate) mod runner;
pub(crate) mod step;
mod time_limit;

/// The commands that a job's task runs, and that `scancel` and `srun` run beside it.
pub(crate) const RUN: &str = "run-job";
pub(crate) const SIGNAL: &str = "signal-job";
pub(crate) const STDIN: &str = "feed-job";
pub(crate) const EXEC: &str = "exec-task";

/// A task begins as a fork of its node's `headroom`. By this path it finds that binary, even if the file is hidden from
/// it or was replaced by an upgrade.
pub(crate) fn command(name: &str, arguments: impl IntoIterator<Item = String>) -> Vec<String> {
    ["/proc/self/exe", "slurm", name].map(str::to_owned).into_iter().chain(arguments).collect()
}
