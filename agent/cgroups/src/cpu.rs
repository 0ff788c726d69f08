//! CPU: weight, quota, the idle class, and the exact run time used.

use cgroups_rs::fs::cpu::CpuController;
use headroom_linux::parse::pressure_us;

use super::{CgroupError, Controller, Group, GroupDir, Hierarchy, Tree, ceiling, control_file};

/// Both defaults stand for one CPU: the kernel maps weight 100 to 1024 shares (sched.h).
const SHARES_PER_CPU: f64 = 1024.0;
const WEIGHT_PER_CPU: f64 = 100.0;
const SHARES_MIN: u64 = 2;
const SHARES_MAX: u64 = 262_144;
const WEIGHT_MIN: u64 = 1;
const WEIGHT_MAX: u64 = 10_000;

/// The kernel's bounds on quota and period (sched-bwc.rst).
const QUOTA_MIN_US: f64 = 1_000.0;
const PERIOD_MAX_US: u64 = 1_000_000;

/// Files of v1, and the word for no quota.
const QUOTA_V1: &str = "cpu.cfs_quota_us";
const PERIOD_V1: &str = "cpu.cfs_period_us";
const NO_QUOTA_V1: &str = "-1";

/// A quota and its period, as the kernel takes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bandwidth {
    pub(super) quota_us: u64,
    pub(super) period_us: u64,
}

impl Bandwidth {
    /// `cpus` over about `period_us`; the period grows where the quota would be below 1 ms.
    pub(super) fn new(cpus: f64, period_us: u64) -> Bandwidth {
        let cpus = if cpus.is_finite() { cpus.max(0.0) } else { 0.0 };
        let needed = if cpus > 0.0 { (QUOTA_MIN_US / cpus).ceil() } else { f64::INFINITY };
        let needed = if needed < PERIOD_MAX_US as f64 { needed as u64 } else { PERIOD_MAX_US };
        let period_us = period_us.max(needed).min(PERIOD_MAX_US);
        let quota_us = (cpus * period_us as f64).max(QUOTA_MIN_US).round() as u64;
        Bandwidth { quota_us, period_us }
    }
}

/// Weight or shares for a request of `cpus`.
fn weight(cpus: f64, v2: bool) -> u64 {
    let cpus = if cpus.is_finite() { cpus.max(0.0) } else { 0.0 };
    if v2 {
        ((cpus * WEIGHT_PER_CPU).round() as u64).clamp(WEIGHT_MIN, WEIGHT_MAX)
    } else {
        ((cpus * SHARES_PER_CPU).round() as u64).clamp(SHARES_MIN, SHARES_MAX)
    }
}

impl Group {
    /// The group's part of the CPU when there is not enough, in proportion to its request.
    pub fn set_cpu_weight(&self, request_cpus: f64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Cpu)?;
        let weight = weight(request_cpus, dir.v2);
        let set = dir.controller(CpuController::new).set_shares(weight);
        set.map_err(|error| CgroupError::limit(dir, format!("the CPU weight {weight}"), &error))?;
        self.record(|limits| limits.cpu_weight = Some(weight));
        Ok(())
    }

    /// A ceiling, or none.
    pub(super) fn set_bandwidth(&self, bandwidth: Option<Bandwidth>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Cpu)?;
        match bandwidth {
            None if dir.v2 => control_file::write(&dir.path.join("cpu.max"), "max"),
            None => control_file::write(&dir.path.join(QUOTA_V1), NO_QUOTA_V1),
            Some(b) if dir.v2 => control_file::write(
                &dir.path.join("cpu.max"),
                &format!("{} {}", b.quota_us, b.period_us),
            ),
            Some(b) => set_bandwidth_v1(dir, b),
        }?;
        self.record(|limits| limits.cpu_max_us = bandwidth.map(|b| (b.quota_us, b.period_us)));
        Ok(())
    }

    /// Sets or removes the agent's quota of a parent, below the operator's.
    pub fn cap_cpus(&self, cpus: Option<f64>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Cpu)?;
        let file = dir.path.join(if dir.v2 { "cpu.max" } else { QUOTA_V1 });
        let text = control_file::read(&file)?;
        let (quota, period_us) = match text.trim().split_once(' ') {
            Some((quota, period)) => (quota, period.parse().unwrap_or(PERIOD_MAX_US)),
            None => (text.trim(), control_file::read_u64(&dir.path.join(PERIOD_V1))?),
        };
        let quota_us = cpus.map(|cpus| (cpus * period_us as f64).max(QUOTA_MIN_US) as u64);
        let tighten = |ceiling: &str| ceiling::lower(ceiling, quota_us);
        ceiling::apply(&dir.path, "quota", quota, tighten, |value| {
            control_file::write(&file, value)
        })
    }

    /// Puts the group into the idle class: it runs only when its siblings do not (Linux 5.15).
    pub(super) fn set_cpu_idle(&self, idle: bool) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Cpu)?;
        control_file::write(&dir.path.join("cpu.idle"), if idle { "1" } else { "0" })?;
        self.record(|limits| limits.is_idle = idle);
        Ok(())
    }

    /// The file with its CPU time.
    pub fn cpu_usage_file(&self) -> Option<std::path::PathBuf> {
        let dir = self.dir(Controller::Cpuacct)?;
        Some(dir.path.join(if dir.v2 { "cpu.stat" } else { "cpuacct.usage" }))
    }

    /// The run time used since the group was made.
    pub fn cpu_usage_ns(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Cpuacct)?;
        if dir.v2 {
            let usage_us = control_file::read_keyed(&dir.path.join("cpu.stat"), "usage_usec")?;
            Ok(usage_us.saturating_mul(1_000))
        } else {
            control_file::read_u64(&dir.path.join("cpuacct.usage"))
        }
    }

    /// The time for which at least one thread has waited for a CPU since the group was made.
    pub fn cpu_wait_ns(&self) -> Result<u64, CgroupError> {
        self.pressure_ns("cpu.pressure")
    }

    /// The same for block devices.
    pub fn disk_wait_ns(&self) -> Result<u64, CgroupError> {
        self.pressure_ns("io.pressure")
    }

    fn pressure_ns(&self, file: &str) -> Result<u64, CgroupError> {
        let path = self.need(Controller::Unified)?.path.join(file);
        let text = control_file::read(&path)?;
        let wait_ns = pressure_us(text.as_bytes()).map(|us| us.saturating_mul(1_000));
        wait_ns.ok_or_else(|| control_file::content(&path, &text, "a total of waiting time"))
    }
}

impl Hierarchy {
    /// The CPUs that all cgroups here may use together. Only a container's top cgroup has such a quota.
    #[must_use]
    pub fn cpu_quota(&self) -> Option<f64> {
        self.enclosing_dirs(Controller::Cpu)
            .iter()
            .filter_map(|dir| Self::quota_of(dir))
            .reduce(f64::min)
    }

    fn quota_of(root: &std::path::Path) -> Option<f64> {
        let of_v1 = || {
            let read = |name| control_file::read(&root.join(name)).ok();
            Some(format!("{} {}", read(QUOTA_V1)?, read(PERIOD_V1)?))
        };
        let text = control_file::read(&root.join("cpu.max")).ok().or_else(of_v1)?;
        // Without a quota, v2 has "max" and v1 -1.
        let numbers: Option<Vec<f64>> =
            text.split_whitespace().map(|word| word.parse().ok()).collect();
        match numbers?[..] {
            [quota, period] if quota > 0.0 && period > 0.0 => Some(quota / period),
            _ => None,
        }
    }
}

impl Tree {
    /// The part of the node's CPU time that all guaranteed tasks get together when other programs want
    /// it too: what they were promised. Supervisors always count as one CPU.
    pub fn set_promised_cpus(&self, cpus: f64) -> Result<(), CgroupError> {
        self.guaranteed().set_cpu_weight(cpus)?;
        self.root().set_cpu_weight(cpus)
    }
}

/// v1 has two files, and the kernel checks the ratio after each write: without a quota meanwhile
/// neither of the two steps can pass the parent's.
fn set_bandwidth_v1(dir: &GroupDir, bandwidth: Bandwidth) -> Result<(), CgroupError> {
    let (quota, period) = (dir.path.join(QUOTA_V1), dir.path.join(PERIOD_V1));
    if control_file::read_u64(&period)? != bandwidth.period_us {
        control_file::write(&quota, NO_QUOTA_V1)?;
        control_file::write(&period, &bandwidth.period_us.to_string())?;
    }
    control_file::write(&quota, &bandwidth.quota_us.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_ceiling_stretches_the_period_instead_of_passing_the_kernels_minimum() {
        let plain = Bandwidth::new(1.5, 20_000);
        assert_eq!(plain, Bandwidth { quota_us: 30_000, period_us: 20_000 });
        let small = Bandwidth::new(0.01, 20_000);
        assert_eq!(small, Bandwidth { quota_us: 1_000, period_us: 100_000 });
        for odd in [0.0, -1.0, f64::NAN, 1e-12] {
            let least = Bandwidth::new(odd, 20_000);
            assert_eq!(least, Bandwidth { quota_us: 1_000, period_us: 1_000_000 }, "{odd}");
        }
    }

    #[test]
    fn weights_follow_the_request_and_stay_in_the_kernels_range() {
        assert_eq!((weight(1.0, false), weight(1.0, true)), (1024, 100));
        assert_eq!((weight(0.5, false), weight(0.5, true)), (512, 50));
        assert_eq!((weight(0.0, false), weight(0.0, true)), (2, 1));
        assert_eq!((weight(1e9, false), weight(1e9, true)), (262_144, 10_000));
        assert_eq!(weight(f64::NAN, true), 1);
    }
}
