//! An owner takes memory back that was lent. The kernel drops file pages of lent tasks, the agent stops the
//! tasks while memory is short, and ends one only if that does not suffice.

mod page_cache;
mod stalled_disk;

use headroom_test_support::skip;
use headroom_tests::{Cluster, Program, Settings, Started, can_run, uses_only_cgroup_v2, wait_for};
use nix::sys::signal::Signal;
use std::{fs, thread::sleep, time::Duration};

const ROUNDS: usize = 50;
/// The most lent tasks that may be ended in all rounds.
const MAX_ENDED: usize = 10;
/// The exit code of a program that the kernel killed for lack of memory.
const KILLED: &str = "137";

/// A value of /proc/meminfo.
fn meminfo_mib(key: &str) -> u64 {
    let text = fs::read_to_string("/proc/meminfo").expect("the node's memory");
    let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.expect("a metric") / 1_024
}

/// Half of its memory has pages of a file, which it goes on reading.
fn start_lent(cluster: &Cluster, half_mib: u64) -> Started {
    let script = format!(
        "dd if=/dev/zero of=pages bs=1M count={half_mib} 2> /dev/null; \
         (dd if=/dev/zero bs={half_mib}M count=1 2> /dev/null | sleep 100000) & \
         while :; do cat pages > /dev/null; sleep 0.5; done"
    );
    let memory = format!("{}MiB", 2 * half_mib + 32);
    cluster.run_named(
        "lent",
        &[
            "--no-requeue",
            "--revocable",
            "--cpus",
            "0.1",
            "--memory",
            &memory,
            "--",
            "sh",
            "-c",
            &script,
        ],
    )
}

#[test]
#[ignore = "needs an idle machine with cgroup v2 only: cargo test --test product memory:: -- --ignored"]
fn lent_memory_comes_back_and_owners_live_on() {
    if !can_run() {
        return;
    }
    if !uses_only_cgroup_v2() {
        skip!("needs all controllers on cgroup v2");
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("lend_only = true\nmemory_mib = 100000\n"));
    let half_mib = meminfo_mib("MemAvailable") * 2 / 5;
    let mut lent = start_lent(&cluster, half_mib);
    cluster.wait_for_usage("lent", "memory_mib", half_mib as f64);

    let ends = cluster.workspace.path().join("ends");
    let script = format!(
        "for round in $(seq {ROUNDS}); do \
         (dd if=/dev/zero bs={half_mib}M count=1 2> /dev/null; echo $? >> {}) | sleep 1; sleep 0.5; done",
        ends.display()
    );
    let owner = Program::start("memory-owner", &["sh", "-c", &script]);
    let mut ended = 0;
    let codes = loop {
        if lent.has_ended() {
            ended += 1;
            lent = start_lent(&cluster, half_mib);
        }
        let codes = fs::read_to_string(&ends).unwrap_or_default();
        if codes.lines().count() >= ROUNDS {
            break codes;
        }
        sleep(Duration::from_millis(200));
    };
    println!("{ROUNDS} times {half_mib} MiB; {ended} lent tasks were ended");
    assert!(codes.lines().all(|code| code != KILLED), "an owner was killed: {codes}");
    assert!(ended <= MAX_ENDED, "{ended} lent tasks were ended");
    drop(owner);
    lent.signal(Signal::SIGINT);
    wait_for("the lent task's end", || lent.has_ended().then_some(()));
    cluster.wait_until_empty();
}
