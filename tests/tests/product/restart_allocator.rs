//! The allocator is killed and restarted. Tasks keep running, and the state is complete again.

use std::{thread::sleep, time::Duration};

use headroom_tests::{Cluster, LONG, Settings, Started, can_run, wait_until};
use nix::sys::signal::Signal;

const WAITS: &str = "echo ready; while [ ! -e go ]; do sleep 0.05; done; echo bye; exit 6";

#[test]
fn tasks_keep_running_and_clients_reconnect() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
    wait_until("the task is ready", || run.out().contains("ready"));
    let requested = cluster.task("one")["requested"].clone();
    let epoch = cluster.status()["epoch"].clone();
    let agent_id = cluster.node()["agent_id"].clone();
    let before = cluster.workspace.cgroups.containers();
    assert!(!before.is_empty());

    cluster.kill_allocator();
    wait_until("the agent notices", || cluster.agent().log().contains("retrying in"));
    assert!(!cluster.workspace.cgroups.task_pids().is_empty(), "the task ended with the allocator");
    sleep(Duration::from_millis(300));

    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    let task = cluster.wait_for_state("one", "running");
    assert_eq!(task["requested"], requested, "the restored task has its old resources");
    assert_eq!(cluster.node()["agent_id"], agent_id);
    assert!(cluster.status()["epoch"].as_u64() > epoch.as_u64(), "a new epoch");
    assert_eq!(cluster.workspace.cgroups.containers(), before, "no container ended or started");
    wait_until("the framework reconnects", || {
        let done = cluster.headroom(&["frameworks", "--json"]).json();
        done["frameworks"].as_array().is_some_and(|all| all.iter().any(|f| f["connected"] == true))
    });

    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    std::fs::write(output.with_file_name("go"), "").expect("go");
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_task_that_ended_without_the_allocator_is_reported_later() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
    wait_until("the task is ready", || run.out().contains("ready"));
    cluster.kill_allocator();
    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    std::fs::write(output.with_file_name("go"), "").expect("go");
    cluster.wait_until_empty();
    cluster.start_allocator(&settings);
    let done = run.done();
    assert_eq!(done.code, 6, "{done:?}");
    let task = cluster.task("one");
    assert_eq!((&task["state"], &task["exit_code"]), (&"failed".into(), &6.into()), "{task}");
}

#[test]
fn a_detached_task_can_be_waited_for() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let start = ["run", "--memory", "64MiB", "--detach", "--name", "job", "--", "sh", "-c", WAITS];
    assert_eq!(cluster.headroom(&start).code, 0);
    let (mut wait, mut logs) =
        (cluster.start(&["wait", "job"]), cluster.start(&["logs", "-f", "job"]));
    logs.wait_for_output("ready", LONG);
    cluster.kill_allocator();
    let is_told = |run: &Started| run.err().contains("trying again");
    wait_until("both notice it", || is_told(&wait) && is_told(&logs));
    assert!(!wait.has_ended() && !logs.has_ended());
    cluster.start_allocator(&settings);
    cluster.wait_for_state("job", "running");
    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    std::fs::write(output.with_file_name("go"), "").expect("go");
    let done = wait.done();
    assert_eq!(done.code, 6, "{done:?}");
    assert_eq!(logs.done().out, "ready\nbye\n");
}

#[test]
fn headroom_up_finds_its_tasks_after_a_kill() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::up(&settings);
    let web = ["run", "--memory", "64MiB", "--detach", "--name", "web", "--", "sleep", "1000"];
    let started = cluster.headroom(&web);
    assert_eq!((started.code, started.out.as_str()), (0, "web\n"), "{started:?}");
    let pids = cluster.task_pids();
    assert_eq!(pids.len(), 1);
    cluster.kill_allocator();
    cluster.restart_up(&settings);
    cluster.wait_for_state("web", "running");
    assert_eq!(cluster.workspace.cgroups.task_pids(), pids);
    assert_eq!(cluster.headroom(&["kill", "web"]).code, 0);
    cluster.wait_for_state("web", "killed");
    cluster.wait_until_empty();
}

/// The agent is paused, so that the framework reconnects long before it.
#[test]
fn a_framework_that_reconnects_before_the_agent_keeps_its_tasks() {
    if !can_run() {
        return;
    }
    for interrupted in [false, true] {
        let settings = Settings::quick();
        let mut cluster = Cluster::start_separately(&settings);
        let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
        wait_until("the task is ready", || run.out().contains("ready"));
        cluster.agent().signal(Signal::SIGSTOP);
        cluster.kill_allocator();
        cluster.start_allocator(&settings);
        wait_until("the framework reconnects", || {
            let reported = cluster.headroom(&["frameworks", "--json"]);
            reported.code == 0 && reported.json()["frameworks"][0]["connected"] == true
        });
        if interrupted {
            run.signal(Signal::SIGINT);
            sleep(Duration::from_millis(300));
        }
        cluster.agent().signal(Signal::SIGCONT);
        if !interrupted {
            cluster.wait_for_state("one", "running");
            let output = cluster.sandbox_file("stdout").expect("a sandbox");
            std::fs::write(output.with_file_name("go"), "").expect("go");
        }
        let done = run.done();
        assert_eq!(done.code, if interrupted { 143 } else { 6 }, "{done:?}");
        cluster.wait_until_empty();
    }
}
