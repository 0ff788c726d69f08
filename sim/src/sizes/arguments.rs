//! The flags of `headroom simulate sizes`, and the jobs that they describe.

use super::summary::Sizing;
use crate::{
    schedule::{
        self, JobsError,
        workload::{Job, Workload, WorkloadError},
    },
    trace::{Format, Reading, Resource},
};
use headroom_allocator_core::machine::Refusal;
use headroom_types::resources::Amounts;
use std::{io, path::PathBuf, time::Duration};
use thiserror::Error;

/// Run a trace's jobs on lent resources, and show what they hold for what they use
///
/// docs/guides/simulating-schedules.md explains the metrics.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The trace (plain, .xz, .gz, or an archive or folder of files)
    #[arg(long, value_name = "FILE")]
    pub trace: PathBuf,
    /// The format of the trace
    #[arg(long, value_enum)]
    pub format: Format,
    /// Number of nodes
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub nodes: u32,
    /// CPUs of a node
    #[arg(long, value_name = "CPUS", default_value_t = 16, value_parser = amount())]
    pub node_cpus: u64,
    /// Memory of a node
    #[arg(long, value_name = "MIB", default_value_t = 65_536, value_parser = amount())]
    pub node_memory_mib: u64,
    /// CPUs that each job requests, if the format has percentages or MHz
    #[arg(long, value_name = "CPUS", default_value_t = 2, value_parser = amount())]
    pub job_cpus: u64,
    /// Memory that each job requests in those formats
    #[arg(long, value_name = "MIB", default_value_t = 8_192, value_parser = amount())]
    pub job_memory_mib: u64,
    /// What jobs hold; each value is a replay of its own
    #[arg(long, value_enum, value_delimiter = ',', default_value = "request,use")]
    pub sizing: Vec<Sizing>,
    /// Length of a step, from 1s to 5m
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = step)]
    pub step: Duration,
}

fn amount() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(1..=100_000_000)
}

fn step(text: &str) -> Result<Duration, String> {
    let step = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    (1..=300)
        .contains(&step.as_secs())
        .then_some(step)
        .ok_or_else(|| "must be between 1s and 5m".to_owned())
}

impl Arguments {
    pub(super) const fn node(&self) -> Amounts {
        Amounts::of(self.node_cpus * 1_000, self.node_memory_mib * 1_000)
    }

    /// In CPUs and MiB.
    pub(super) fn read(&self) -> Result<Workload, SizesError> {
        let reading =
            Reading { format: self.format, resource: Resource::Cpu, step: None, only: None };
        let mut workload = schedule::read(&self.trace, &reading, true)?;
        if matches!(self.format, Format::Bitbrains | Format::Planetlab | Format::Gcd) {
            workload.jobs.iter_mut().for_each(|job| self.scale(job));
        }
        Ok(workload.fitting(self.node().cpus_milli(), self.node().memory_milli_mib())?)
    }

    fn scale(&self, job: &mut Job) {
        let scaled = |used: u64, before: u64, after: u64| {
            (used as f64 / before.max(1) as f64 * after as f64) as u64
        };
        let cpus_milli = self.job_cpus * 1_000;
        job.profile = job.profile.mapped(|used| scaled(used, job.request_cpus_milli, cpus_milli));
        job.request_cpus_milli = cpus_milli;
        if let Some(memory) = &mut job.memory {
            let milli_mib = self.job_memory_mib * 1_000;
            memory.profile =
                memory.profile.mapped(|used| scaled(used, memory.request_milli, milli_mib));
            memory.request_milli = milli_mib;
        }
    }
}

/// The simulation failed.
#[derive(Debug, Error)]
pub enum SizesError {
    #[error(transparent)]
    Trace(#[from] JobsError),
    #[error("the trace cannot be replayed: {0}")]
    Workload(#[from] WorkloadError),
    #[error(
        "{0} jobs never finish, because no node lends them enough; use larger nodes (--node-cpus, --node-memory-mib)"
    )]
    NeverDone(usize),
    #[error("the core rejected a command of the simulation: {0}")]
    Refused(#[from] Refusal),
    #[error("cannot write the result: {0}")]
    Write(#[from] io::Error),
}
