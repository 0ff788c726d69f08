//! Slurm's commands, as far as Dask, Nextflow, Snakemake, submitit and Parsl use them (docs/guides/slurm.md).
//!
//! `sbatch` submits an ordinary job, whose task is the node's own `headroom` binary: `node/runner` starts the script,
//! and enforces its time limit. The other commands read and change jobs through the job API. They store nothing.
//! A job on several nodes is a gang of such tasks (`node/gang`).
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, for a moment | each call is repeated, then fails with the error that clients take for temporary |
//! | the allocator, before it answers a submission | the job's name is random, so the repeated call finds that job |
//! | the allocator, while a job runs | the runner goes on; until its node is back, the job counts as running |
//! | `sbatch`, while nodes look for its marker | an empty hidden file stays in each probed directory |
//! | a node that is away at the submission | the job never runs there |
//! | the runner | the supervisor kills the script, and the job has failed |
//! | `salloc`, or `srun` outside of a job, by SIGKILL | the watchdog of `headroom` cancels the job, if the allocator answers within an hour |
//! | the machine of that `srun` | the job goes on, and `scancel` cancels it |
#![forbid(unsafe_code)]

mod cluster;
mod commands;
mod directories;
mod environment;
mod error;
mod image;
mod install;
mod interactive;
mod job;
mod layout;
mod limits;
mod node;
mod owned_job;
mod placement;
mod queue;
#[cfg(test)]
mod recorded_layouts;
mod request;
mod selection;
mod session;
mod session_link;
mod spec;
mod submission;
mod syntax;

pub use install::{InstallError, Installed, install};
pub use syntax::values::parse_signal;

use cluster::Cluster;
use commands::{
    accounts, sacct, salloc, sbatch, sbcast, scancel, scontrol, seff, sinfo, squeue, srun,
};
use error::Error;
use headroom_client::Allocators;
use std::{ffi::OsString, pin::Pin};

/// The names under which the `headroom` binary acts as Slurm.
pub const COMMANDS: [&str; 13] = [
    "sacct", "sacctmgr", "salloc", "sbatch", "sbcast", "scancel", "scontrol", "seff", "sinfo",
    "squeue", "srun", "sshare", "sstat",
];

/// Whether [`run`] knows this command. The others are what nodes run for a job.
#[must_use]
pub fn has_command(name: &str) -> bool {
    COMMANDS.contains(&name) || node::COMMANDS.contains(&name) || name == session::WATCHDOG
}

/// Whether this command submits a job that must not outlive it.
#[must_use]
pub fn owns_job(command: &str) -> bool {
    command == "salloc" || command == "srun" && node::job_dir::JobDir::of_this_job().is_none()
}

/// Cancels the job that a command [owns](owns_job), if the command ends without having seen to that.
#[derive(Clone, Copy)]
pub struct Watchdog {
    /// Takes the job's number and submission time.
    pub watch: fn(u64, u64),
    pub dismiss: fn(),
}

/// Runs a command, and returns its exit code. `address` is called only if the command needs the allocator.
pub fn run(
    command: &str,
    arguments: &[OsString],
    address: fn() -> Result<Allocators, String>,
    watchdog: Watchdog,
) -> u8 {
    if command == node::EXEC {
        return node::exec::run(arguments);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.map_err(Error::io("cannot start")).and_then(|runtime| {
        let cluster = Cluster::new(address);
        let running: Pin<Box<dyn Future<Output = _>>> =
            Box::pin(dispatch(command, arguments, &cluster, watchdog));
        let done = runtime.block_on(running);
        // A thread may be reading standard input.
        runtime.shutdown_background();
        done
    });
    done.unwrap_or_else(|error| error.report(command))
}

async fn dispatch(
    command: &str,
    arguments: &[OsString],
    cluster: &Cluster,
    watchdog: Watchdog,
) -> Result<u8, Error> {
    match command {
        "sacct" => sacct::run(arguments, cluster).await,
        "sacctmgr" | "sshare" => accounts::run(command, arguments),
        "salloc" => salloc::run(arguments, cluster, watchdog).await,
        "sbatch" => sbatch::run(arguments, cluster).await,
        "sbcast" => sbcast::run(arguments),
        "scancel" => scancel::run(arguments, cluster).await,
        "scontrol" => scontrol::run(arguments, cluster).await,
        "seff" => seff::run(arguments, cluster).await,
        "sstat" => sacct::run_sstat(arguments, cluster).await,
        "sinfo" => sinfo::run(arguments, cluster).await,
        "squeue" => squeue::run(arguments, cluster).await,
        "srun" => srun::run(arguments, cluster, watchdog).await,
        node::RUN | node::RUN_ON_SEVERAL | node::RUN_WITH_LAYOUT => node::runner::run().await,
        node::ENTER => node::enter::run(arguments).await,
        node::START_SESSION => node::session::start(arguments).await,
        node::HOLD_SESSION => node::session::hold(arguments).await,
        node::LEAD_SESSION => node::session::lead(arguments).await,
        node::ATTACH_SESSION => node::session::attach(arguments).await,
        session::WATCHDOG => session::hang_up_after_parent(cluster, arguments).await,
        node::WRITE_FILE => node::job_dir::write_file(arguments),
        node::SIGNAL => node::job_dir::signal(arguments),
        node::LIST_STEPS => node::step_list::print_all(),
        node::SIGNAL_STEP => node::step_list::signal(arguments),
        node::RECEIVE_FILE => sbcast::receive(arguments),
        node::STDIN => node::job_dir::feed_stdin(),
        _ => Err(Error::Usage(format!("Headroom has no Slurm command {command:?}"))),
    }
}
