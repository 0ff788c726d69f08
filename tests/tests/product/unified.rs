//! On a host with only cgroup v2 (`cargo xtask vm` provides one), the kernel's files contain the
//! requested limits, and the agent reports their counters.

use headroom_test_support::skip;
use std::{
    fs,
    path::{Path, PathBuf},
};

use headroom_tests::{Cluster, Settings, can_run, uses_only_cgroup_v2, wait_for, wait_until};
use nix::sys::signal::Signal;

/// The node reports more CPUs than the machine has, and a service reserves most of them.
const LENDS: &str =
    "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";

/// Sleeps until the file `busy` is in its sandbox. Then keeps every CPU busy.
const SERVICE: &str = "while [ ! -e busy ]; do sleep 0.1; done; \
    for cpu in $(seq $(nproc)); do while :; do :; done & done; wait";

fn skip() -> bool {
    if can_run() && uses_only_cgroup_v2() {
        return false;
    }
    skip!("not all controllers are on cgroup v2 here; `cargo xtask vm` has such a kernel");
    true
}

fn read(dir: &Path, file: &str) -> String {
    fs::read_to_string(dir.join(file)).unwrap_or_else(|e| panic!("{file}: {e}")).trim().to_owned()
}

/// Directory of the only container.
fn container(cluster: &Cluster) -> PathBuf {
    wait_for("a container", || cluster.workspace.cgroups.containers().into_iter().next())
}

/// The value of `key` in a file with one key and value per line.
fn keyed(dir: &Path, file: &str, key: &str) -> u64 {
    let text = read(dir, file);
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("{file} has no {key}: {text}"))
}

fn end(cluster: &Cluster, run: headroom_tests::Started) {
    run.signal(Signal::SIGINT);
    let _ = run.done();
    cluster.wait_until_empty();
}

#[test]
fn all_measurements_are_available() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let node = cluster.node();
    assert_eq!(node["rung"], "B", "{node}");
    let absences = node["absences"].as_array().expect("a list");
    // Docker is absent where no daemon answers, and that is no measurement.
    assert!(absences.iter().all(|absence| absence["signal"] == "Docker"), "{node}");
}

#[test]
fn limits_of_a_guaranteed_task_are_in_the_kernel_files() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("pids_limit = 77\n"));
    let line = ["--cpus", "0.5", "--limit-cpus", "0.8", "--", "sleep", "1000"];
    let run = cluster.run_named("held", &line);
    let dir = container(&cluster);
    assert_eq!(dir.parent().and_then(Path::file_name), Some("guaranteed".as_ref()));
    assert_eq!(read(&dir, "cpu.weight"), "50");
    assert_eq!(read(&dir, "cpu.max"), "80000 100000");
    assert_eq!(read(&dir, "memory.max"), (64 << 20).to_string());
    assert_eq!(read(&dir, "memory.oom.group"), "1");
    assert_eq!(read(&dir, "pids.max"), "77");
    end(&cluster, run);
}

#[test]
fn revocable_tasks_run_in_the_idle_class_and_give_way() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent(LENDS));
    let service = cluster.run_named("service", &["--cpus", "63", "--", "sh", "-c", SERVICE]);
    let busy = wait_for("a sandbox", || cluster.sandbox_file("stdout")).with_file_name("busy");
    let owner = container(&cluster);
    wait_until("idle resources are available as revocable", || {
        cluster.node()["lendable"]["cpus"].as_f64() > Some(4.0)
    });
    let line = ["--revocable", "--cpus", "2", "--", "sh", "-c", "while :; do :; done"];
    let lent = cluster.run_named("lent", &line);
    assert_eq!(cluster.task("lent")["revocable"], true);
    let dirs = cluster.workspace.cgroups.containers();
    let dir = dirs.iter().find(|dir| **dir != owner).expect("the lent one");
    let (slice, promised) = (dir.parent().expect("a class"), owner.parent().expect("a class"));
    assert!(slice.to_string_lossy().ends_with("-revocable"), "{}", slice.display());
    assert_eq!((read(slice, "cpu.idle"), read(promised, "cpu.idle")), ("1".into(), "0".into()));
    cluster.wait_for_usage("lent", "cpus", 0.05);
    fs::write(busy, "").expect("busy");
    wait_until("the owner has its CPUs", || {
        let used = |name: &str| cluster.task(name)["used"]["cpus"].as_f64().unwrap_or(0.0);
        used("service") > 5.0 * used("lent")
    });
    lent.signal(Signal::SIGINT);
    let _ = lent.done();
    end(&cluster, service);
}

#[test]
fn the_memory_limit_kills_all_processes_of_the_task() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let line = "sleep 1000 & tail /dev/zero; echo survived; wait";
    let done = cluster.run(&["--name", "hog", "--", "sh", "-c", line]);
    assert_eq!((done.code, done.out.as_str()), (137, ""), "{done:?}");
    let task = cluster.task("hog");
    assert_eq!((&task["state"], &task["reason"]), (&"failed".into(), &"memory_limit".into()));
    cluster.wait_until_empty();
}

#[test]
fn a_task_with_child_cgroups_is_limited_measured_and_removed() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    // The task does what a container engine does: it moves its process into a child cgroup and
    // enables controllers for the children.
    let line = "own=/sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup); mkdir $own/inner && \
                echo $$ > $own/inner/cgroup.procs && \
                echo '+cpu +memory' > $own/cgroup.subtree_control && mkdir $own/empty && \
                echo ready; while :; do :; done";
    let run = cluster
        .run_named("nests", &["--cpus", "0.5", "--limit-cpus", "0.5", "--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    let dir = container(&cluster);
    assert!(read(&dir, "cgroup.procs").is_empty() && !read(&dir, "inner/cgroup.procs").is_empty());
    cluster.wait_for_usage("nests", "cpus", 0.02);
    wait_until("the task is throttled", || keyed(&dir, "cpu.stat", "nr_throttled") > 0);
    end(&cluster, run);
}

#[test]
fn a_kill_reaches_forking_processes_in_a_frozen_cgroup() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let line = "while :; do sleep 0.01 & sleep 0.01; done";
    let run = cluster.run_named("forks", &["--grace", "300ms", "--", "sh", "-c", line]);
    let dir = container(&cluster);
    fs::write(dir.join("cgroup.freeze"), "1").expect("freeze");
    wait_until("the cgroup is frozen", || keyed(&dir, "cgroup.events", "frozen") == 1);
    let killed = cluster.headroom(&["kill", "forks"]);
    assert_eq!(killed.code, 0, "{killed:?}");
    assert!([137, 143].contains(&run.done().code));
    cluster.wait_until_empty();
}

#[test]
fn without_ebpf_psi_measures_the_waiting_time() {
    if skip() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("ebpf = \"off\"\n"));
    let run = cluster.run_named("busy", &["--", "sh", "-c", "while :; do :; done"]);
    assert_eq!(cluster.node()["rung"], "E");
    wait_until("the waiting time is reported", || cluster.task("busy")["wait_ms"].is_number());
    end(&cluster, run);
}
