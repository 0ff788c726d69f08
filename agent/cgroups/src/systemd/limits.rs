//! The limits of a slice, from cgroup files to systemd's properties (systemd.resource-control(5)).

use std::path::Path;

use cgroups_rs::systemd::{
    CPU_QUOTA_PER_SEC_US, CPU_WEIGHT, MEMORY_LOW, MEMORY_MAX, Property, TASKS_MAX,
};

use crate::control_file;

/// `CPUWeight=idle` on the bus, since systemd 252.
const IDLE_WEIGHT: u64 = 0;
/// Older releases refuse that, and never write `cpu.idle`.
const LEAST_WEIGHT: u64 = 1;
/// Older releases store a quota in whole percent, rounded down.
const PERCENT_US: u64 = 10_000;

/// `None`: the agent sets no such value, and leaves the property as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) cpu_weight: Option<u64>,
    pub(crate) is_idle: bool,
    /// Quota and period.
    pub(crate) cpu_max_us: Option<(u64, u64)>,
    pub(crate) memory_max_bytes: Option<u64>,
    /// `memory.oom.group` stays off.
    pub(crate) oom_kills_one_process: bool,
    pub(crate) memory_low_bytes: Option<u64>,
    pub(crate) swap_max_bytes: Option<u64>,
    pub(crate) pids_max: Option<u64>,
}

impl Limits {
    /// Of the parent or a class. Their ceilings are the operator's to set.
    pub(crate) fn of_class(dir: &Path) -> Limits {
        Limits {
            cpu_weight: number(dir, "cpu.weight"),
            is_idle: number(dir, "cpu.idle") == Some(1),
            memory_low_bytes: number(dir, "memory.low"),
            ..Limits::default()
        }
    }

    pub(crate) fn of_container(dir: &Path) -> Limits {
        let cpu_max = control_file::read(&dir.join("cpu.max")).unwrap_or_default();
        let mut words = cpu_max.split_whitespace().map(|word| word.parse().ok());
        Limits {
            cpu_max_us: words.next().flatten().zip(words.next().flatten()),
            memory_max_bytes: number(dir, "memory.max"),
            swap_max_bytes: number(dir, "memory.swap.max"),
            pids_max: number(dir, "pids.max"),
            ..Limits::of_class(dir)
        }
    }

    /// `knows_idle`: whether systemd takes `CPUWeight=idle`.
    pub(super) fn properties(&self, knows_idle: bool) -> Vec<Property<'static>> {
        let weight = match (self.is_idle, knows_idle) {
            (true, true) => Some(IDLE_WEIGHT),
            (true, false) => Some(LEAST_WEIGHT),
            (false, _) => self.cpu_weight.map(|weight| weight.max(LEAST_WEIGHT)),
        };
        let quota = self.cpu_max_us.and_then(|(quota_us, period_us)| {
            let per_second_us = quota_us.checked_mul(1_000_000)?.checked_div(period_us)?;
            per_second_us.checked_next_multiple_of(PERCENT_US)
        });
        let values = [
            (CPU_WEIGHT, weight),
            (CPU_QUOTA_PER_SEC_US, quota),
            (MEMORY_MAX, self.memory_max_bytes),
            (MEMORY_LOW, self.memory_low_bytes),
            ("MemorySwapMax", self.swap_max_bytes),
            (TASKS_MAX, self.pids_max),
        ];
        values.into_iter().filter_map(|(name, value)| Some((name, value?.into()))).collect()
    }
}

/// `None`: there is no such file, or it says `max`.
fn number(dir: &Path, file: &str) -> Option<u64> {
    control_file::read_u64(&dir.join(file)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn numbers(limits: Limits, knows_idle: bool) -> Vec<(&'static str, u64)> {
        let properties = limits.properties(knows_idle).into_iter();
        properties.map(|(name, value)| (name, u64::try_from(value).unwrap())).collect()
    }

    #[test]
    fn files_become_properties() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file, text| fs::write(dir.path().join(file), text).unwrap();
        write("cpu.weight", "50\n");
        write("cpu.max", "12500 100000\n");
        write("memory.max", "4096\n");
        write("pids.max", "max\n");
        assert_eq!(
            numbers(Limits::of_container(dir.path()), true),
            [("CPUWeight", 50), ("CPUQuotaPerSecUSec", 130_000), ("MemoryMax", 4096)]
        );
        write("cpu.max", "max 100000\n");
        assert_eq!(Limits::of_container(dir.path()).cpu_max_us, None);
        write("cpu.idle", "1\n");
        assert_eq!(numbers(Limits::of_class(dir.path()), true), [("CPUWeight", 0)]);
        assert_eq!(numbers(Limits::of_class(dir.path()), false), [("CPUWeight", 1)]);
    }
}
