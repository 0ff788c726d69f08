//! Agents return to the cluster though something has changed meanwhile: their node, their state directory,
//! or who else has a copy of it.

use headroom_test_support::{skip, write_script};
use std::{
    fs, os::unix::fs::symlink, path::PathBuf, process::Command, thread::available_parallelism,
};

use headroom_tests::{Cluster, Daemon, Settings, Workspace, can_run, get, program, wait_until};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// Runs until the file `go` is in its sandbox, then ends with code 5.
const WAITS: &str = "echo ready; while [ ! -e go ]; do sleep 0.05; done; exit 5";

fn let_go(cluster: &Cluster) {
    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    fs::write(output.with_file_name("go"), "").expect("go");
}

/// The allocator refused it for ever; its task was lost, and killed later.
#[test]
fn a_node_that_is_smaller_than_its_reservations_keeps_its_tasks() {
    if !can_run() {
        return;
    }
    let reserved = "reserved = \"cpus(db):2\"\n";
    let mut cluster =
        Cluster::start_separately(&Settings::quick().agent(&format!("cpus = 2.0\n{reserved}")));
    let line = ["--role", "db", "--cpus", "2", "--", "sh", "-c", WAITS];
    let run = cluster.run_named("one", &line);
    cluster.kill_agent();
    cluster.start_agent(&Settings::quick().agent(&format!("cpus = 1.0\n{reserved}")), &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("one", "running");
    let node = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    let why = cluster.headroom(&["why", &node]).out;
    assert!(why.contains("its tasks hold 1 CPU more than it has"), "{why}");
    let warnings = cluster.status()["warnings"].to_string();
    assert!(warnings.contains("has too little"), "{warnings}");
    let_go(&cluster);
    assert_eq!(run.done().code, 5);
}

/// It refused to start, and asked for what was done.
#[test]
fn a_state_directory_can_move_to_another_disk_and_leave_a_link() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
    wait_until("the task is ready", || run.out().contains("ready"));
    cluster.kill_agent();
    let (old, new) =
        (cluster.workspace.state().join("agent"), cluster.workspace.path().join("new"));
    fs::rename(&old, &new).expect("moved");
    symlink(&new, &old).expect("a link");
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("one", "running");
    fs::write(cluster.sandbox_file("stdout").expect("a sandbox").with_file_name("go"), "")
        .expect("go");
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (5, "ready\n"), "{done:?}");
    cluster.wait_until_empty();
}

/// They took each other's place ten times a second, and the first one's task was lost.
#[test]
fn a_copied_agent_is_told_apart_though_its_node_has_the_same_name() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    cluster.wait_until_connected();
    let copy = cluster.workspace.path().join("copy");
    let mut copying = Command::new("cp");
    copying.arg("-a").arg(cluster.workspace.state().join("agent")).arg(&copy);
    assert!(copying.status().expect("cp").success());
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);

    let place = Workspace::new();
    let mut command = program("headroom agent");
    command.arg("--state-dir").arg(&copy).args(["--listen", "127.0.0.1:0"]);
    command.args(["--allocator", &format!("http://{}", cluster.address())]);
    command.args(["--cgroup-parent", place.cgroups.parent()]);
    let second = Daemon::start(command, &place.path().join("second.log"));
    let way_out = "start this agent with a new --state-dir";
    wait_until("the copy is refused", || second.log().contains(way_out));
    let log = second.log();
    let address = log.split_once("metrics on http://").and_then(|(_, rest)| rest.lines().next());
    let page = |path| get(address.expect("an address"), path);
    let (code, text) = page("/healthz");
    let text = String::from_utf8_lossy(&text);
    assert!(code == 503 && text.contains("a new --state-dir"), "{code} {text}");
    let metrics = String::from_utf8(page("/metrics/snapshot").1).expect("text");
    assert!(metrics.contains("\"slave/registered\":0"), "{metrics}");
    let identity = fs::read(copy.join("meta/agent.json")).expect("an identity");
    let identity: serde_json::Value = serde_json::from_slice(&identity).expect("JSON");
    let start = identity["starts"][0].as_str().expect("a start");
    let registry = cluster.workspace.state().join("allocator/registry.redb");
    wait_until("the allocator has noted which one is the copy", || {
        String::from_utf8_lossy(&fs::read(&registry).expect("a registry")).contains(start)
    });
    // The first one may restart meanwhile.
    cluster.kill_agent();
    let refused = || cluster.allocator().log().matches(way_out).count();
    let before = refused();
    wait_until("the copy tries again", || refused() > before);
    assert_eq!(cluster.node()["connected"], false);
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("one", "running");
    let_go(&cluster);
    assert_eq!(run.done().code, 5);
    second.kill();
}

/// A reboot asks all processes to end. Its framework heard that it had killed the task itself.
#[test]
fn a_task_that_the_system_has_ended_is_lost() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--no-requeue", "--", "sleep", "1000"]);
    cluster.kill_agent();
    kill(supervisor(&cluster), Signal::SIGTERM).expect("asked to end");
    wait_until("the task ends", || cluster.workspace.cgroups.task_pids().is_empty());
    cluster.start_agent(&settings, &[]);
    cluster.wait_for_state("one", "lost");
    let done = run.done();
    assert!(done.err.contains("sent it a signal, not Headroom"), "{done:?}");
}

/// The network, Docker and mounts went before the tasks did.
#[test]
fn tasks_end_with_an_agent_that_stops_because_its_machine_does() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    write_script(workspace.path().join("systemctl"), "#!/bin/sh\necho stopping\n");
    let path = std::env::var("PATH").expect("a path");
    let path = format!("{}:{path}", workspace.path().display());
    let settings = Settings::quick().variable("PATH", &path);
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--no-requeue", "--", "sleep", "1000"]);
    cluster.stop_agent();
    assert!(cluster.workspace.cgroups.task_pids().is_empty());
    let done = run.done();
    assert!(done.err.contains("lost") && done.err.contains("its machine shuts down"), "{done:?}");
}

/// The supervisor of the only task.
fn supervisor(cluster: &Cluster) -> Pid {
    let containers = cluster.workspace.state().join("agent/meta/containers");
    let mut found = fs::read_dir(containers).expect("containers").flatten();
    let record = found.next().expect("a container").path().join("supervisor.json");
    let record: serde_json::Value =
        serde_json::from_slice(&fs::read(record).expect("a record")).expect("JSON");
    Pid::from_raw(record["pid"].as_i64().and_then(|pid| pid.try_into().ok()).expect("a pid"))
}

/// All tasks together had the weight of one CPU against a login.
#[test]
fn the_group_above_all_tasks_weighs_what_it_has_promised() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 8.0\n"));
    let run = cluster.run_named("one", &["--cpus", "2.5", "--", "sleep", "1000"]);
    let file = cluster.workspace.cgroups.container_file(&["cpu.shares", "cpu.weight"]);
    let Some(file) = file else { return skip!("no cgroup has CPU weights") };
    let name = file.file_name().expect("a name");
    let top: PathBuf = file.ancestors().nth(3).expect("the agent's group").join(name);
    let of_a_cpu = if name == "cpu.shares" { 1_024 } else { 100 };
    let cpus = || {
        let weight = fs::read_to_string(&top).expect("a weight");
        weight.trim().parse::<u64>().expect("a number") / of_a_cpu
    };
    let there = available_parallelism().expect("CPUs").get() as u64;
    assert_eq!(cpus(), 3.min(there), "{}", top.display());
    // The agent gives more CPUs than the machine has, and still gets its turn.
    let more = cluster.run_named("more", &["--cpus", "5", "--", "sleep", "1000"]);
    wait_until("it weighs no more than the machine", || cpus() == 8.min(there));
    for run in [run, more] {
        run.signal(Signal::SIGINT);
        let _ = run.done();
    }
    wait_until("it weighs less", || cpus() == 1);
}
