//! Compares a container's counters with the kernel's files.

use std::{fs, path::Path, thread::sleep, time::Duration};

use super::{CPU, CPUACCT, UNIFIED, within};
use crate::probe::{
    Probe, SchedClass, SchedCounters, SchedKey,
    workload::{Cgroup, Process},
};

/// The enabled controllers on cgroup v2.
const CONTROLLERS: &str = "/sys/fs/cgroup/cgroup.subtree_control";

/// Whether cgroup v2 has the cpu controller for child cgroups.
pub(crate) fn unified() -> bool {
    fs::read_to_string(CONTROLLERS).is_ok_and(|list| list.split_whitespace().any(|c| c == "cpu"))
}

/// The hierarchy that the program uses.
pub(crate) fn cpu_root() -> &'static Path {
    Path::new(if unified() { UNIFIED } else { CPU })
}

/// Creates a cgroup inside another. On v2 it has no cpu controller, like most services. With one, and with processes
/// in the outer cgroup, the kernel would let no process enter it.
pub(crate) fn inside(outer: &Cgroup, name: &str) -> Cgroup {
    Cgroup::create(&outer.path().join(name)).unwrap()
}

/// The cgroups of a test container: one on v2, and two (cpu and cpuacct) on v1.
pub(crate) struct Container {
    pub(crate) cpu: Cgroup,
    acct: Option<Cgroup>,
}

impl Container {
    pub(crate) fn create(name: &str) -> Self {
        let name = format!("headroom-test-{}-{name}", std::process::id());
        let acct = (!unified()).then(|| Cgroup::create(&Path::new(CPUACCT).join(&name)).unwrap());
        let cpu = Cgroup::create(&cpu_root().join(&name)).unwrap();
        Self { cpu, acct }
    }

    pub(crate) fn cgroups(&self) -> Vec<&Cgroup> {
        std::iter::once(&self.cpu).chain(&self.acct).collect()
    }

    pub(crate) fn key(&self, probe: &mut Probe) -> SchedKey {
        probe.watch(self.cpu.inode().unwrap(), SchedClass::Other).unwrap()
    }

    pub(crate) fn usage_ns(&self) -> u64 {
        let Some(acct) = &self.acct else {
            let text = fs::read_to_string(self.cpu.path().join("cpu.stat")).unwrap();
            let usage = text.lines().find_map(|line| line.strip_prefix("usage_usec "));
            return usage.unwrap().parse::<u64>().unwrap() * 1_000;
        };
        number(&acct.path().join("cpuacct.usage"))
    }
}

pub(crate) fn number(path: &Path) -> u64 {
    fs::read_to_string(path).unwrap().trim().parse().unwrap()
}

/// Total run-queue wait in nanoseconds, for processes with one thread each.
pub(crate) fn schedstat_wait_ns(processes: &[Process]) -> u64 {
    let wait = |process: &Process| -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/schedstat", process.pid())).unwrap();
        text.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    processes.iter().map(wait).sum()
}

/// Returns (voluntary, involuntary) switches.
pub(crate) fn status_switches(processes: &[Process]) -> (u64, u64) {
    let mut sum = (0, 0);
    for process in processes {
        let text = fs::read_to_string(format!("/proc/{}/status", process.pid())).unwrap();
        let field = |name: &str| -> u64 {
            let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().parse().unwrap()
        };
        sum.0 += field("voluntary_ctxt_switches:");
        sum.1 += field("nonvoluntary_ctxt_switches:");
    }
    sum
}

/// The counters from both sources. The container's processes are stopped meanwhile.
pub(crate) struct Account {
    ours: SchedCounters,
    usage_ns: u64,
    wait_ns: u64,
    switches: (u64, u64),
}

pub(crate) fn account(
    probe: &Probe,
    key: &mut SchedKey,
    container: &Container,
    processes: &[Process],
) -> Account {
    Account {
        ours: probe.sched(key).unwrap(),
        usage_ns: container.usage_ns(),
        wait_ns: schedstat_wait_ns(processes),
        switches: status_switches(processes),
    }
}

/// Compares the growth of both sources between two stops.
pub(crate) fn compare(name: &str, before: &Account, after: &Account) -> (u64, u64) {
    let run = after.ours.run_ns - before.ours.run_ns;
    let wait = after.ours.wait_ns - before.ours.wait_ns;
    let usage = after.usage_ns - before.usage_ns;
    let delay = after.wait_ns - before.wait_ns;
    let waits = after.ours.wait_histogram.since(&before.ours.wait_histogram);
    let switches = after.ours.switches - before.ours.switches;
    let involuntary = after.ours.involuntary - before.ours.involuntary;
    let (voluntary, forced) =
        (after.switches.0 - before.switches.0, after.switches.1 - before.switches.1);
    println!(
        "{name}: run {run} of {usage} ns, wait {wait} of {delay} ns, p99 {:?} ns, \
          switches {switches} of {}, involuntary {involuntary} of {forced}, preempted {:?}",
        waits.quantile_ns(0.99),
        voluntary + forced,
        after.ours.preempted_by,
    );
    assert!(within(run, usage, 10), "{name}: run time");
    assert!(within(wait, delay, 100) || delay < 1_000_000, "{name}: wait");
    assert!(within(switches, voluntary + forced, 100), "{name}: switches");
    assert_eq!(waits.count(), switches, "{name}: the histogram has one wait for each slice");
    (run, wait)
}

/// Compares the counters before and after two seconds of run time.
pub(crate) fn run_two_seconds(
    probe: &mut Probe,
    containers: &[(&'static str, &Container, &[Process])],
) -> Vec<(u64, u64)> {
    let mut keys: Vec<SchedKey> =
        containers.iter().map(|(_, container, _)| container.key(probe)).collect();
    let mut round = || -> Vec<Account> {
        containers.iter().flat_map(|(_, _, processes)| *processes).for_each(|p| p.stop().unwrap());
        let each = containers.iter().zip(&mut keys);
        each.map(|((_, container, processes), key)| account(probe, key, container, processes))
            .collect()
    };
    sleep(Duration::from_millis(200));
    let before = round();
    containers.iter().flat_map(|(_, _, processes)| *processes).for_each(|p| p.resume().unwrap());
    sleep(Duration::from_secs(2));
    let after = round();
    let pairs = before.iter().zip(&after).zip(containers);
    pairs.map(|((before, after), (name, _, _))| compare(name, before, after)).collect()
}
