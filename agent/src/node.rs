//! The resources of this node.

use crate::config::Config;
use headroom_agent_cgroups::Hierarchy;
use headroom_agent_measure::files::memory_info;
use headroom_proto::v1 as wire;
use headroom_types::resources::{Amounts, MIB};
use nix::{
    sched::{CpuSet, sched_getaffinity},
    sys::{statvfs::statvfs, sysinfo::sysinfo},
    unistd::{Pid, gethostname},
};
use std::thread::available_parallelism;

/// Memory reserved for the system, as in Mesos' agent. A node with little memory keeps half.
const MEMORY_KEPT_MIB: f64 = 1_024.0;
/// Disk reserved for the system. A small disk keeps half.
const DISK_KEPT_MIB: f64 = 5.0 * 1_024.0;
/// Ports that tasks can request (Mesos' default).
const PORTS: (u32, u32) = (31_000, 32_000);

/// The configured hostname, or the system's.
#[must_use]
pub fn hostname(config: &Config) -> String {
    let system = || gethostname().ok().and_then(|name| name.into_string().ok());
    config.hostname.clone().or_else(system).unwrap_or_else(|| "localhost".into())
}

/// All resources that the agent offers to tasks.
#[must_use]
pub fn total(config: &Config) -> wire::Resources {
    let (first, last) = PORTS;
    wire::Resources {
        cpus: config.cpus.unwrap_or_else(cpus),
        memory_mib: config.memory_mib.unwrap_or_else(memory_mib).floor(),
        disk_mib: config.disk_mib.unwrap_or_else(|| disk_mib(config)).floor(),
        gpus: config.gpus.map_or(0.0, f64::from),
        ports: vec![wire::PortRange { first, last }],
    }
}

/// The number of CPUs that tasks may use together. They inherit the agent's CPUs, but not a quota of its
/// cgroup, which they leave. A quota of the container around both binds them.
#[must_use]
pub fn cpus() -> f64 {
    let own = sched_getaffinity(Pid::from_raw(0));
    let allowed =
        own.map(|own| (0..CpuSet::count()).filter(move |cpu| own.is_set(*cpu) == Ok(true)));
    // Machines with more CPUs than the set has room for.
    let many = |_| available_parallelism().map_or(1, usize::from);
    let count = allowed.map_or_else(many, Iterator::count).max(1) as f64;
    let quota = Hierarchy::detect().ok().and_then(|found| found.cpu_quota());
    quota.map_or(count, |quota| count.min(quota))
}

/// Whether a container or another cgroup limits this node to a part of the machine.
pub(crate) fn is_enclosed() -> bool {
    Hierarchy::detect().is_ok_and(|found| {
        found.cpu_quota().is_some()
            || found.memory_limit_bytes().is_some_and(|bytes| bytes as f64 / MIB < ram_mib())
    })
}

/// CPUs and memory of the machine, regardless of the configuration.
#[must_use]
pub fn capacity() -> Amounts {
    Amounts::of((cpus() * 1e3) as u64, (ram_mib() * 1e3) as u64)
}

fn ram_mib() -> f64 {
    let usable = memory_info().map(|info| info.total_bytes);
    usable.or(sysinfo().ok().map(|info| info.ram_total())).unwrap_or(0) as f64 / MIB
}

fn memory_mib() -> f64 {
    let limit = Hierarchy::detect().ok().and_then(|found| found.memory_limit_bytes());
    let all = ram_mib().min(limit.map_or(f64::MAX, |bytes| bytes as f64 / MIB));
    all - MEMORY_KEPT_MIB.min(all / 2.0)
}

/// The size counts, not what is free now: the agent's own tasks have used a part of it when it restarts.
fn disk_mib(config: &Config) -> f64 {
    let all = statvfs(&config.state_dir)
        .map_or(0.0, |disk| disk.blocks() as f64 * disk.fragment_size() as f64 / MIB);
    all - DISK_KEPT_MIB.min(all / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_measured_and_gpus_are_counted() {
        let state_dir = tempfile::tempdir().unwrap();
        let config = Config { state_dir: state_dir.path().into(), ..Config::default() };
        let measured = total(&config);
        let disk = statvfs(state_dir.path()).unwrap();
        let whole = disk.blocks() as f64 * disk.fragment_size() as f64 / MIB;
        let kept = (whole / 2.0).min(5_120.0);
        assert_eq!(measured.disk_mib, (whole - kept).floor(), "whatever is free of it");
        assert_eq!(measured.gpus, 0.0);
        let set = total(&Config { disk_mib: Some(7.9), gpus: Some(2), ..config });
        assert_eq!((set.disk_mib, set.gpus), (7.0, 2.0));
    }
}
