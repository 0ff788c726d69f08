//! Keeps the harm that lent work does to owners within a budget.
//!
//! Each resource has a controller. It gets measurements and the time, and answers with a limit on all
//! lent tasks together. `agent/src/guard` measures and applies the limits.

pub mod cache;
pub mod cores;
pub mod disk;
pub mod latency;
pub mod network;

use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr, time::Duration};

/// The trade-off between the owners' latency and the speed of lent work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protection {
    /// Owners come first, even if lent work nearly stops.
    Strict,
    /// Lent work keeps a useful share of each resource.
    #[default]
    Balanced,
    /// No guard: only the scheduler's idle class and the reclaim of memory protect owners.
    CpuOnly,
}

impl Protection {
    /// The value of the setting.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Strict => "strict",
            Self::Balanced => "balanced",
            Self::CpuOnly => "cpu-only",
        }
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for Protection {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let levels = [Self::Strict, Self::Balanced, Self::CpuOnly];
        let level = levels.into_iter().find(|level| level.name() == text);
        level.ok_or("expected strict, balanced or cpu-only")
    }
}

/// What owners and lent work compete for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Cpu,
    Disk,
    PageCache,
    Network,
}

/// How long a [`Harm`] is reported after it was measured.
const HARM_SHOWN: Duration = Duration::from_secs(10);

/// What an owner has felt beside lent work in the last seconds, for operators. The controllers act on a lasting
/// excess, so a value can be above its budget for a moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Harm {
    pub resource: Resource,
    /// As in [`ActiveLimit`], but an empty owner stands for all of them.
    pub device: String,
    pub owner: String,
    /// With its unit, such as `fsync_p99_ms`.
    pub metric: String,
    pub value: f64,
    /// Without lent work.
    pub baseline: f64,
    pub budget: f64,
}

impl Harm {
    fn new(resource: Resource, metric: String, [value, baseline, budget]: [f64; 3]) -> Self {
        let (device, owner) = (String::new(), String::new());
        Self { resource, device, owner, metric, value, baseline, budget }
    }
}

/// A limit that holds now, for operators. Amounts are for all lent tasks together.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveLimit {
    pub resource: Resource,
    /// The disk or network interface. Empty for the other resources.
    pub device: String,
    /// The owner whose harm caused the limit. Empty: it is a precaution.
    pub owner: String,
    pub since: Time,
    pub bytes_per_s: Option<u64>,
    pub iops: Option<u64>,
    pub cpus: Option<u32>,
    pub memory_mib: Option<u64>,
    /// The share of the time for which lent tasks that use the resource are frozen.
    pub frozen_share: Option<f64>,
}

impl ActiveLimit {
    /// A limit without a device or amounts.
    #[must_use]
    pub const fn new(resource: Resource, owner: String, since: Time) -> Self {
        Self {
            resource,
            device: String::new(),
            owner,
            since,
            bytes_per_s: None,
            iops: None,
            cpus: None,
            memory_mib: None,
            frozen_share: None,
        }
    }
}
