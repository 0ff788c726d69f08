//! Compares the programs' counters with the kernel's own. These tests need root and BTF.

mod account;
mod block;
mod btf;
mod loads;
mod network;
mod page_reads;
mod sched;

use headroom_test_support::{copy_program, skip};
use std::{fs, os::unix::process::CommandExt, path::Path, process::Command};

use super::{btf::KERNEL_BTF, *};

const CPU: &str = "/sys/fs/cgroup/cpu";
const CPUACCT: &str = "/sys/fs/cgroup/cpuacct";
const UNIFIED: &str = "/sys/fs/cgroup";
const BLKIO: &str = "/sys/fs/cgroup/blkio";

impl Probe {
    fn health(&self) -> Option<SchedHealth> {
        self.sched.as_ref().map(super::sched::Sched::health)
    }
}

/// Whether to skip a test because this machine cannot run it.
fn skip() -> bool {
    let reason = if let Some(reason) = headroom_test_support::missing_privilege() {
        reason
    } else if !Path::new(KERNEL_BTF).exists() {
        "this kernel has no BTF"
    } else if !account::unified() && ![CPU, CPUACCT].iter().all(|path| Path::new(path).exists()) {
        "needs the cpu controller, on v2 or on v1 with cpuacct"
    } else {
        return false;
    };
    skip!("{reason}");
    true
}

fn within(got: u64, truth: u64, parts_per_10_000: u64) -> bool {
    got.abs_diff(truth) * 10_000 <= truth * parts_per_10_000
}

fn layout() -> CgroupLayout {
    if account::unified() { CgroupLayout::Unified } else { CgroupLayout::Legacy }
}

fn loaded(config: &ProbeConfig) -> Probe {
    let probe = Probe::load(&ProbeConfig { layout: layout(), ..config.clone() });
    // The machine may have a file system whose fsync cannot be timed, or Debian 12's kernel.
    let is_debian_12 =
        fs::read_to_string("/proc/sys/kernel/osrelease").unwrap().starts_with("6.1.");
    let is_expected = |reason: &str| {
        reason.starts_with("not on ") || (is_debian_12 && reason == "that needs Linux 6.3")
    };
    let absent = probe.absences().iter().find(|absence| !is_expected(&absence.reason));
    assert_eq!(absent, None, "this kernel supports all programs");
    probe
}

#[test]
fn both_programs_load_on_this_kernel() {
    if skip() {
        return;
    }
    let probe = loaded(&ProbeConfig::default());
    assert_eq!(probe.mode(), MeasurementMode::Ebpf(layout()));
    assert!(probe.health().is_some());
}

/// Set in a child process that runs only this test.
const ALONE: &str = "HEADROOM_TEST_ALONE";
/// The memory that a loaded probe may add to the process, including mapped rows.
const LEFT_BEHIND_BYTES: u64 = 6 << 20;

#[test]
fn a_loaded_probe_uses_little_memory() {
    if skip() {
        return;
    }
    if std::env::var_os(ALONE).is_none() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["a_loaded_probe_uses_little_memory", "--nocapture"])
            .env(ALONE, "1")
            .output()
            .unwrap();
        let reported = String::from_utf8_lossy(&output.stdout);
        println!("{reported}");
        assert!(output.status.success(), "{reported}");
        return;
    }
    let before = resident_bytes();
    let probe = loaded(&ProbeConfig::default());
    let after = resident_bytes();
    let peak = status_bytes("VmHWM:");
    println!("resident {before} -> {after} bytes, peak {peak}");
    assert!(after.saturating_sub(before) < LEFT_BEHIND_BYTES, "{before} -> {after}");
    drop(probe);
}

/// Without the program's own file: how much of that is resident depends on where the linker has put
/// its code.
fn resident_bytes() -> u64 {
    let program = fs::read_link("/proc/self/exe").unwrap();
    let program = program.to_str().unwrap();
    let (mut is_own, mut sum_kb) = (false, 0);
    for line in fs::read_to_string("/proc/self/smaps").unwrap().lines() {
        match line.strip_prefix("Rss:") {
            Some(_) if is_own => {}
            Some(size) => sum_kb += size.trim().trim_end_matches(" kB").parse::<u64>().unwrap(),
            // The first line of a mapping: `55d0-55d9 r-xp 0 08:01 17 /path`.
            None if line.split_once(' ').is_some_and(|(range, _)| range.contains('-')) => {
                is_own = line.ends_with(program);
            }
            None => {}
        }
    }
    sum_kb * 1024
}

fn status_bytes(field: &str) -> u64 {
    let text = fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

#[test]
fn a_disabled_probe_reports_absences() {
    let config = ProbeConfig { sched: false, block: false, ..ProbeConfig::default() };
    let mut probe = Probe::load(&config);
    assert_eq!(probe.absences().len(), 4);
    assert_eq!(probe.mode(), MeasurementMode::Cgroup);
    assert!(probe.watch(2, SchedClass::Other).is_none());
    assert!(probe.io().is_none());
}

#[test]
fn a_probe_can_be_shared_between_threads() {
    fn shared<T: Send + Sync>() {}
    shared::<Probe>();
}

#[test]
fn the_mode_depends_on_programs_and_cgroups() {
    assert_eq!(
        MeasurementMode::of(true, CgroupLayout::Unified),
        MeasurementMode::Ebpf(CgroupLayout::Unified)
    );
    assert_eq!(
        MeasurementMode::of(true, CgroupLayout::Legacy),
        MeasurementMode::Ebpf(CgroupLayout::Legacy)
    );
    assert_eq!(MeasurementMode::of(false, CgroupLayout::Unified), MeasurementMode::Cgroup);
    assert_eq!(MeasurementMode::of(true, CgroupLayout::None), MeasurementMode::None);
}

#[test]
fn this_machine_has_cpus() {
    assert!(cpus_present().unwrap() >= 1);
}

/// Set in a child process that runs without privileges.
const AS_NOBODY: &str = "HEADROOM_TEST_AS_NOBODY";
const NOBODY: u32 = 65_534;

#[test]
fn missing_privileges_are_reported() {
    if std::env::var_os(AS_NOBODY).is_some() {
        for absence in Probe::load(&ProbeConfig::default()).absences() {
            println!("{}: {}", absence.signal, absence.reason);
        }
        return;
    }
    if skip() {
        return;
    }
    // Copies the test program to a place where every user can read it.
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    fs::set_permissions(folder.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .unwrap();
    let copy = folder.path().join("probe-tests");
    copy_program(std::env::current_exe().unwrap(), &copy);
    let output = Command::new(&copy)
        .args(["missing_privileges_are_reported", "--nocapture"])
        .env(AS_NOBODY, "1")
        .uid(NOBODY)
        .gid(NOBODY)
        .output()
        .unwrap();
    let reported = String::from_utf8_lossy(&output.stdout);
    println!("{reported}");
    for signal in [SIGNAL_SCHED, SIGNAL_BLOCK] {
        let reason = "the kernel does not permit it: run as root, or with CAP_BPF and CAP_PERFMON";
        assert!(reported.contains(&format!("{signal}: {reason}")), "{reported}");
    }
}
