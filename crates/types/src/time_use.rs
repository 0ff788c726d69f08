//! Where the run time of a task went.

use serde::{Deserialize, Serialize};

/// The parts add up to the run time. While several threads are active, they share that time in proportion.
/// `None`: it was not measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeUse {
    pub computing_ms: u64,
    pub cpu_wait_ms: Option<u64>,
    pub disk_wait_ms: Option<u64>,
    pub throttled_ms: Option<u64>,
    pub frozen_ms: Option<u64>,
    /// It is known only if both waits are.
    pub asleep_ms: Option<u64>,
    /// The part of `throttled_ms` that is due to the task's own CPU limit.
    pub cpu_limit_ms: u64,
    /// The rest of that, and the part of `frozen_ms` that is due to the disk guard.
    pub guard_ms: u64,
    /// For how long it has done next to nothing, up to now or to its exit.
    pub idle_ms: u64,
    /// The most CPUs that it has used or waited for in one step.
    pub peak_cpus_milli: Option<u64>,
    pub read_bytes: Option<u64>,
    pub write_bytes: Option<u64>,
    /// What it has read again soon after the kernel had evicted it.
    pub refault_bytes: Option<u64>,
}

/// Of a running task, since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct TaskTotals {
    pub time_use: TimeUse,
    pub cpu_seconds: f64,
    pub peak_memory_mib: Option<f64>,
}

impl TimeUse {
    /// For a task of which only its cgroup's totals are known.
    #[must_use]
    pub fn of_totals(run_ms: u64, cpu_ms: u64, cpu_wait_ms: Option<u64>) -> Self {
        let active_ms = cpu_ms.saturating_add(cpu_wait_ms.unwrap_or(0));
        let share = (run_ms as f64 / active_ms.max(1) as f64).min(1.0);
        let part = |ms: u64| (ms as f64 * share) as u64;
        Self { computing_ms: part(cpu_ms), cpu_wait_ms: cpu_wait_ms.map(part), ..Self::default() }
    }

    /// Of the parts that are known.
    #[must_use]
    pub fn sum_ms(&self) -> u64 {
        let others = [
            self.cpu_wait_ms,
            self.disk_wait_ms,
            self.throttled_ms,
            self.frozen_ms,
            self.asleep_ms,
        ];
        others.into_iter().flatten().fold(self.computing_ms, u64::saturating_add)
    }

    /// The sum of two tasks. What either lacks is absent.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        let sum = |of: fn(&Self) -> Option<u64>| Some(of(&self)?.saturating_add(of(&other)?));
        Self {
            computing_ms: self.computing_ms.saturating_add(other.computing_ms),
            cpu_wait_ms: sum(|it| it.cpu_wait_ms),
            disk_wait_ms: sum(|it| it.disk_wait_ms),
            throttled_ms: sum(|it| it.throttled_ms),
            frozen_ms: sum(|it| it.frozen_ms),
            asleep_ms: sum(|it| it.asleep_ms),
            cpu_limit_ms: self.cpu_limit_ms.saturating_add(other.cpu_limit_ms),
            guard_ms: self.guard_ms.saturating_add(other.guard_ms),
            idle_ms: self.idle_ms.min(other.idle_ms),
            peak_cpus_milli: self.peak_cpus_milli.zip(other.peak_cpus_milli).map(|(a, b)| a.max(b)),
            read_bytes: sum(|it| it.read_bytes),
            write_bytes: sum(|it| it.write_bytes),
            refault_bytes: sum(|it| it.refault_bytes),
        }
    }
}
