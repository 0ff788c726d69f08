//! The flags of `headroom simulate long-jobs`, and what can be wrong with them.

use crate::trace::{Format, TraceError};
use headroom_allocator_core::machine::Refusal;
use std::{io, path::PathBuf, time::Duration};
use thiserror::Error;

/// Maximum number of jobs in one replay.
pub(super) const MAX_JOBS: f64 = 1e6;

/// Run long jobs on servers that lend, and show the work that they lose and their time to finish
///
/// Each series of the trace is the usage of one server. Series that cover less than 95 % of the trace are left out.
/// docs/guides/simulating-schedules.md explains the metrics.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The trace (plain, .xz, .gz, or an archive or folder of files)
    #[arg(long, value_name = "FILE")]
    pub trace: PathBuf,
    /// The format of the trace
    #[arg(long, value_enum)]
    pub format: Format,
    /// How much of the idle resources the jobs need on average; each value is a replay of its own
    #[arg(long, value_name = "PERCENT", value_delimiter = ',', default_value = "30,70")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100))]
    pub demand: Vec<u64>,
    /// How long a job takes on a machine of its own
    #[arg(long, value_name = "DURATION", default_value = "10h", value_parser = length)]
    pub job_time: Duration,
    /// CPUs of a job
    #[arg(long, value_name = "CPUS", default_value_t = 2.0, value_parser = size)]
    pub job_cpus: f64,
    /// Memory of a job
    #[arg(long, value_name = "MIB", default_value_t = 2_048.0, value_parser = size)]
    pub job_memory_mib: f64,
    /// Jobs save a checkpoint after so much work, and need a minute to load one [default: never]
    #[arg(long, value_name = "DURATION", value_parser = length)]
    pub checkpoint: Option<Duration>,
    /// No job arrives in this first part of the trace, in which nodes learn their usage
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = humantime::parse_duration)]
    pub history: Duration,
    /// CPUs of a server, unless the format has sizes
    #[arg(long, value_name = "CPUS", default_value_t = 8.0, value_parser = size)]
    pub node_cpus: f64,
    /// Memory of a server, unless the format has sizes
    #[arg(long, value_name = "MIB", default_value_t = 16_384.0, value_parser = size)]
    pub node_memory_mib: f64,
    /// Leave out servers with fewer CPUs
    #[arg(long, value_name = "CPUS", default_value_t = 4.0, value_parser = size)]
    pub min_node_cpus: f64,
    /// Leave out servers with less memory
    #[arg(long, value_name = "MIB", default_value_t = 7_500.0, value_parser = size)]
    pub min_node_memory_mib: f64,
    /// Use only every second server
    #[arg(long, value_enum)]
    pub half: Option<Half>,
    /// Seed for the arrivals of jobs
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Half {
    /// The first, third and so on
    Odd,
    /// The second, fourth and so on
    Even,
}

fn size(text: &str) -> Result<f64, &'static str> {
    let size = text.parse().ok().filter(|size| (0.01..=1e9).contains(size));
    size.ok_or("must be a number between 0.01 and 1e9")
}

fn length(text: &str) -> Result<Duration, String> {
    let length = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let is_sound = (60..=30 * 86_400).contains(&length.as_secs());
    is_sound.then_some(length).ok_or_else(|| "must be between a minute and 30 days".to_owned())
}

/// The simulation failed.
#[derive(Debug, Error)]
pub enum LongJobsError {
    #[error(transparent)]
    Trace(#[from] TraceError),
    #[error(
        "no server covers the whole trace and has idle resources for a job; choose smaller jobs, or \
         a lower --min-node-cpus and --min-node-memory-mib"
    )]
    NoServers,
    #[error(
        "no job arrives, because the trace lasts only {}; choose a shorter --history or --job-time",
        humantime::format_duration(*.0)
    )]
    NoJobs(Duration),
    #[error("{0:.0} jobs would arrive, more than {MAX_JOBS}; choose larger or longer jobs")]
    TooManyJobs(f64),
    #[error(
        "{0} jobs never finish, because no node lends enough for long enough; choose smaller jobs"
    )]
    NeverDone(usize),
    #[error("the core rejected a command of the simulation: {0}")]
    Refused(#[from] Refusal),
    #[error("cannot write the result: {0}")]
    Write(#[from] io::Error),
}
