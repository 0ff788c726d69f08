//! Sets of CPUs, their list format in the kernel (cpuset(7)), and which of them share a core.

use nix::{
    sched::{CpuSet, sched_getaffinity},
    unistd::Pid,
};
use std::{collections::BTreeSet, fs, path::Path};

/// Where the kernel describes the CPUs.
pub const TOPOLOGY: &str = "/sys/devices/system/cpu";

/// CPUs by their numbers.
pub type Cpus = BTreeSet<u32>;

/// Parses a list such as `0-3,8`.
#[must_use]
pub fn parse(list: &str) -> Option<Cpus> {
    let mut cpus = Cpus::new();
    for range in list.trim().split_terminator(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        cpus.extend((first.parse::<u16>().ok()?..=last.parse().ok()?).map(u32::from));
    }
    Some(cpus)
}

/// A list such as `0,1,8`.
#[must_use]
pub fn format(cpus: &Cpus) -> String {
    cpus.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
}

/// The CPUs on which a thread may run. Empty if the machine has more than a `CpuSet` holds.
#[must_use]
pub fn allowed(thread: Pid) -> Cpus {
    let Ok(set) = sched_getaffinity(thread) else { return Cpus::new() };
    (0..CpuSet::count()).filter(|cpu| set.is_set(*cpu) == Ok(true)).map(|cpu| cpu as u32).collect()
}

/// Empty if the kernel does not say.
#[must_use]
pub fn online() -> Cpus {
    fs::read_to_string(Path::new(TOPOLOGY).join("online"))
        .ok()
        .and_then(|list| parse(&list))
        .unwrap_or_default()
}

/// Groups CPUs by their cores. One whose siblings are unknown counts as a core.
#[must_use]
pub fn cores(topology: &Path, cpus: &Cpus) -> Vec<Vec<u32>> {
    let (mut left, mut cores) = (cpus.clone(), Vec::new());
    while let Some(cpu) = left.pop_first() {
        let list =
            fs::read_to_string(topology.join(format!("cpu{cpu}/topology/thread_siblings_list")));
        let siblings = list.ok().and_then(|list| parse(&list)).unwrap_or_default();
        let siblings = siblings.into_iter().filter(|sibling| left.remove(sibling));
        cores.push(std::iter::once(cpu).chain(siblings).collect());
    }
    cores
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_that_tasks_may_use_form_a_core() {
        let topology = tempfile::tempdir().expect("a directory");
        for (cpu, siblings) in [(0, "0,4\n"), (1, "1-2\n"), (3, "3,7\n")] {
            let dir = topology.path().join(format!("cpu{cpu}/topology"));
            fs::create_dir_all(&dir).expect("a directory");
            fs::write(dir.join("thread_siblings_list"), siblings).expect("a file");
        }
        let cpus = parse("0-4,9\n").expect("a list");
        assert_eq!(format(&cpus), "0,1,2,3,4,9");
        assert_eq!(cores(topology.path(), &cpus), [vec![0, 4], vec![1, 2], vec![3], vec![9]]);
        assert_eq!((parse("\n"), parse("0-x")), (Some(Cpus::new()), None));
    }
}
