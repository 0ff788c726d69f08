//! What the user selects.

use super::server::{self, Server};
use anyhow::bail;
use clap::{ValueEnum, value_parser};
use serde::Serialize;
use std::{fmt, time::Duration};

/// A row of the table. Those that make memory scarce run last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Row {
    /// PostgreSQL commits beside two writers, an unpacker and a random reader
    Disk,
    /// The first 5 s of these commits after a pause of 5 s and of 60 s, beside the writers
    DiskWake,
    /// A writer on another disk than that of PostgreSQL
    DiskOther,
    /// The speed of these jobs when no owner uses the disk
    DiskIdle,
    /// nginx on a shaped link, beside a download and an upload
    Link,
    /// memcached, nginx and PostgreSQL beside jobs that compute and build
    Cpu,
    /// memcached and PostgreSQL with a client on the same server, whose waits count too
    CpuLocal,
    /// As `cpu`, but the servers are guaranteed tasks; only on request
    CpuTasks,
    /// The agent's own CPU time
    Agent,
    /// A service with a hot file cache, beside jobs that read or allocate more than is free
    Cache,
    /// An owner takes back half of the lent memory, 50 times
    TakeBack,
}

/// How a job is kept from harming the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Contender {
    /// Headroom with `protection = "cpu-only"`
    CpuOnly,
    /// Headroom with `protection = "balanced"`
    Balanced,
    /// Headroom with `protection = "strict"`
    Strict,
    /// `chrt --idle 0 ionice -c3`
    Chrt,
    /// A cgroup with the lowest weights
    Weights,
    /// Nothing is done
    Plain,
}

impl Contender {
    pub(super) const USUAL: [Self; 2] = [Self::Balanced, Self::Chrt];

    pub(super) const fn is_headroom(self) -> bool {
        matches!(self, Self::CpuOnly | Self::Balanced | Self::Strict)
    }
}

/// What a lent job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum JobKind {
    Writer,
    Direct,
    Unpacker,
    Reader,
    Download,
    Upload,
    Compute,
    Build,
    Scanner,
    Hog,
}

/// Shows a value as the command line spells it.
macro_rules! display_as_value {
    ($($name:ty),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.to_possible_value().map_or(Ok(()), |value| formatter.pad(value.get_name()))
            }
        }
    )*};
}
display_as_value!(Row, Contender, JobKind);

#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub(crate) struct Options {
    /// Only these rows, separated by commas
    #[arg(long, value_delimiter = ',')]
    pub(crate) rows: Vec<Row>,
    /// Only these jobs; rows without them are left out
    #[arg(long, value_delimiter = ',')]
    pub(crate) jobs: Vec<JobKind>,
    /// The contenders [default: balanced, and its rival in the row]
    #[arg(long, value_delimiter = ',')]
    pub(crate) contenders: Vec<Contender>,
    /// The servers of the CPU rows: memcached, nginx, postgresql or redis [default: the first three]
    #[arg(long, value_delimiter = ',')]
    pub(crate) servers: Vec<String>,
    /// Rounds [default: 7; disk-idle 2, cache 1, take-back 50]
    #[arg(long, value_parser = value_parser!(u32).range(1..=1_000))]
    pub(crate) rounds: Option<u32>,
    /// The length of each measurement [default: long enough for 1,000 requests]
    #[arg(long, value_parser = value_parser!(u64).range(1..=3_600))]
    pub(crate) seconds: Option<u64>,
    /// The request rate, in percent of the row's own [default: 100]
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) load: Option<u32>,
    /// A line for the agent's settings file, such as 'reclaim = "off"'; repeatable
    #[arg(long = "setting", value_name = "LINE")]
    pub(crate) settings: Vec<String>,
}

impl Options {
    /// Those of a row's jobs that were selected.
    pub(super) fn jobs(&self, of_row: &[JobKind]) -> Vec<JobKind> {
        let is_selected = |job: &JobKind| self.jobs.is_empty() || self.jobs.contains(job);
        of_row.iter().copied().filter(is_selected).collect()
    }

    pub(super) fn contenders(&self, default: &[Contender]) -> Vec<Contender> {
        let mut all = if self.contenders.is_empty() { default } else { &self.contenders }.to_vec();
        all.sort();
        all.dedup();
        all
    }

    pub(super) fn servers(&self) -> anyhow::Result<Vec<&'static Server>> {
        let all = [&server::MEMCACHED, &server::NGINX, &server::POSTGRESQL, &server::REDIS];
        if self.servers.is_empty() {
            return Ok(all[..3].to_vec());
        }
        let find = |name: &String| match all.iter().find(|server| server.name == name) {
            Some(server) => Ok(*server),
            None => bail!("no server is called {name:?}: use {}", all.map(|it| it.name).join(", ")),
        };
        self.servers.iter().map(find).collect()
    }

    pub(super) fn rounds(&self) -> u32 {
        self.rounds.unwrap_or(7)
    }

    pub(super) fn window(&self, default_s: u64) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(default_s))
    }

    pub(super) fn requests_per_s(&self, default: f64) -> f64 {
        default * f64::from(self.load.unwrap_or(100)) / 100.0
    }
}
