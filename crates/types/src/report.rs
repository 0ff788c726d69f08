//! What agents report of their nodes and tasks in each step.

use crate::{
    forecast::{DayPeak, Quality, Warmup},
    ids::TaskHandle,
    ports::Ports,
    resources::Amounts,
    time_use::TaskTotals,
};
use std::{collections::BTreeMap, ops::AddAssign, sync::Arc};

/// The risk of a node of which nothing is known: it comes after the calm ones, and before those that are often busy.
pub const UNKNOWN_RISK_MILLI: u16 = 100;
/// The `lending_reason` of an agent without cgroups. Agents of all releases send these words.
pub const NO_CGROUPS: &str = "the agent has no cgroups, so it cannot reclaim lent resources";

/// CPUs and memory, each absent where it could not be measured or predicted; thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Thousandths of a CPU.
    pub cpus_milli: Option<u64>,
    /// Thousandths of a MiB.
    pub memory_milli_mib: Option<u64>,
}

impl Usage {
    /// Both amounts, those absent filled from `otherwise`.
    #[must_use]
    pub fn or(self, otherwise: Amounts) -> Amounts {
        Amounts::of(
            self.cpus_milli.unwrap_or(otherwise.cpus_milli()),
            self.memory_milli_mib.unwrap_or(otherwise.memory_milli_mib()),
        )
    }
}

/// What a process or a task uses of the GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GpuUsage {
    /// How busy it keeps them, in thousandths of a GPU.
    pub busy_milli: u32,
    /// Memory on them.
    pub memory_mib: u32,
}

impl AddAssign for GpuUsage {
    fn add_assign(&mut self, other: Self) {
        self.busy_milli = self.busy_milli.saturating_add(other.busy_milli);
        self.memory_mib = self.memory_mib.saturating_add(other.memory_mib);
    }
}

/// One task over the last step.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TaskUsage {
    /// What it used.
    pub usage: Usage,
    /// The predicted peak.
    pub forecast: Usage,
    /// Run-queue wait, summed over its threads, in milliseconds.
    pub wait_ms: Option<f64>,
    /// 99th percentile of its single waits, in milliseconds.
    pub wait_p99_ms: Option<f64>,
    /// Time stopped by a quota, in milliseconds.
    pub throttled_ms: Option<f64>,
    /// Bytes a second read from block devices.
    pub read_bytes_per_s: Option<f64>,
    /// Bytes a second written to block devices.
    pub write_bytes_per_s: Option<f64>,
    /// Use of its GPUs. None: it has no GPU, or they are not measured.
    pub gpus: Option<GpuUsage>,
    /// Of a lent task: the CPU time that it has used since its start.
    pub cpu_seconds: Option<f64>,
    /// Its memory without the page cache that the kernel can drop.
    pub needed_memory_milli_mib: Option<u64>,
}

impl TaskUsage {
    /// Where the need is not measured, the working set stands for it.
    #[must_use]
    pub fn memory_need_milli_mib(&self) -> Option<u64> {
        self.needed_memory_milli_mib.or(self.usage.memory_milli_mib)
    }
}

/// An image in the caches of nodes, which keep those of each principal apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageKey {
    pub hash: u64,
    pub principal: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageState {
    /// A total of 0 is not known yet.
    Pulling {
        done_bytes: u64,
        total_bytes: u64,
    },
    Cached,
}

/// How long the services of a node have waited for a CPU.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OwnerWaits {
    pub measured: usize,
    /// How many have waited so long that somebody could notice.
    pub waited: usize,
    /// The highest 99th percentile of one service's waits, and its name.
    pub longest_ms: f64,
    pub longest_owner: String,
}

/// One node over the last step.
#[derive(Clone, Debug, Default)]
pub struct AgentReport {
    /// The node's tasks. Those it does not name are taken to use their full request.
    pub tasks: Vec<(TaskHandle, TaskUsage)>,
    /// The whole node's use.
    pub usage: Usage,
    /// Predicted peak of everything but our tasks.
    pub system_forecast: Usage,
    /// Joint predicted peak of the tasks that have a forecast and of everything else on the node.
    /// It is lower than the sum of the single peaks.
    pub joint_forecast: Usage,
    /// The highest CPU usage of the last day.
    pub cpu_day_peak: Option<DayPeak>,
    /// In how many of a thousand half hours its owners are expected to need lent resources back.
    pub risk_milli: Option<u16>,
    /// How good such forecasts were of late.
    pub forecast_quality: Vec<Quality>,
    /// Whether it lends now.
    pub lending: bool,
    /// Why not.
    pub lending_reason: String,
    /// How often it has taken lent resources back since the agent started.
    pub reclaims: u64,
    /// Why it takes no new work; empty: it does.
    pub refusing_work: String,
    /// Its disk is too full to keep the results of further tasks.
    pub refuses_results: bool,
    /// Thousandths of the CPUs that everything but lent tasks used of late.
    pub owners_cpus_milli: Option<u64>,
    /// The same over the last few steps.
    pub owners_cpus_now_milli: Option<u64>,
    /// The most that the node's operator allows lent tasks to use.
    pub max_lent_cpus_milli: Option<u64>,
    /// The same for memory, in thousandths of a MiB.
    pub max_lent_memory_milli_mib: Option<u64>,
    /// Its operator has listed its GPUs for lending.
    pub lends_gpus: bool,
    /// Time until its lending hours end. None: it lends at all hours.
    pub lends_for_ms: Option<u64>,
    /// What lent tasks can still write.
    pub free_disk_mib: Option<u64>,
    pub free_inodes: Option<u64>,
    /// Those of the ports for lent tasks that its owners use.
    pub owner_ports: Ports,
    /// It comes with `owners`.
    pub owner_waits: Option<Arc<OwnerWaits>>,
    pub images: BTreeMap<ImageKey, ImageState>,
    /// What has no CPU forecast yet. None: the agent is of a release that does not report it.
    pub cpu_warmup: Option<Warmup>,
    /// The same for memory.
    pub memory_warmup: Option<Warmup>,
    /// The programs that others started there, encoded. None: as in the last report.
    pub owners: Option<Arc<[u8]>>,
    /// The guard's limits, encoded. None: the agent has no guard.
    pub guard: Option<Arc<[u8]>>,
    /// Disk, page cache and network metrics of the tasks that have some, encoded.
    pub task_io: Option<Arc<BTreeMap<TaskHandle, Vec<u8>>>>,
    /// Of the tasks of jobs.
    pub task_totals: Vec<(TaskHandle, TaskTotals)>,
}

impl AgentReport {
    /// The core has sorted them.
    #[must_use]
    pub fn totals_of(&self, task: TaskHandle) -> Option<&TaskTotals> {
        let at = self.task_totals.binary_search_by_key(&task, |(handle, _)| *handle).ok()?;
        Some(&self.task_totals[at].1)
    }
}
