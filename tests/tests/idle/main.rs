//! A node that only lends what the programs of others leave idle, and the trial that shows whether they are
//! harmed. The programs are real, in cgroups as systemd makes them.
//!
//! These tests need idle CPUs. They have a binary of their own, because cargo runs one binary at a time.

mod report;

use headroom_test_support::needs;
use headroom_tests::{Cluster, Json, Program, Settings, can_run, get, get_json, wait_for};
use nix::sys::signal::Signal;

/// Computes for 5 ms and sleeps for 10 ms, like a server with some load.
const SERVER: &str = "import time\nwhile True:\n    end = time.time() + 0.005\n    \
    while time.time() < end: pass\n    time.sleep(0.01)";
/// Writes and syncs a file 50 times a second, like a database with some load.
const DATABASE: &str = "import os, time\nfile = os.open('/var/tmp', os.O_TMPFILE | os.O_WRONLY)\n\
    while True:\n    os.pwrite(file, b'x', 0)\n    os.fsync(file)\n    time.sleep(0.02)";
const BUSY: [&str; 4] = ["sh", "-c", "while :; do :; done", "busy"];

fn lend_only() -> Settings {
    Settings::quick().agent("lend_only = true\n")
}

fn server(name: &str) -> Program {
    Program::start(name, &["python3", "-c", SERVER])
}

#[test]
fn idle_cpus_are_lent_and_nothing_is_promised() {
    needs!(Python);
    if !can_run() {
        return;
    }
    let server = server("web-one");
    let cluster = Cluster::up(&lend_only());
    let done =
        cluster.run(&["--revocable", "--here", "--env", "X=1", "--", "sh", "-c", "pwd; echo $X"]);
    let here = std::env::current_dir().expect("a directory");
    assert_eq!((done.code, done.out), (0, format!("{}\n1\n", here.display())));

    let mut guaranteed = cluster.command(&["run", "--timeout", "1s", "--", "true"]);
    let refused = guaranteed.env("HEADROOM_REVOCABLE", "0").output().expect("headroom");
    assert_eq!(refused.status.code(), Some(125), "{refused:?}");
    let of = |name: &str| {
        let owners = cluster.node()["owners"].as_array().cloned().unwrap_or_default();
        owners.into_iter().find(|owner| owner["name"] == name)
    };
    let known =
        |owner: &Json| owner["used_cpus"].as_f64() > Some(0.05) && !owner["wait_ms"].is_null();
    let owner = wait_for("the server is measured", || of("web-one").filter(known));
    assert_eq!(owner["kind"], "service", "{owner}");
    let metrics = String::from_utf8(get(cluster.address(), "/metrics").1).expect("a text");
    for name in ["used_cpus", "used_memory_mib", "wait_seconds_total"] {
        let is_one = |line: &str| {
            line.starts_with(&format!("headroom_owner_{name}{{")) && line.contains("web-one")
        };
        assert!(metrics.lines().any(is_one), "{name} is missing");
    }
    let waits = || get_json(cluster.address(), "/page/cluster")["owners"].clone();
    let waits = wait_for("the web UI", || Some(waits()).filter(|it| it["wait_ms"].is_number()));
    assert_eq!(waits["longest"][0]["framework"], "", "a service: {waits}");
    drop(server);
    wait_for("the server is gone", || of("web-one").is_none().then_some(()));
}

#[test]
fn disk_latency_and_fsync_time_are_shown_for_owners_and_tasks() {
    needs!(Python);
    if !can_run() {
        return;
    }
    let _database = Program::start("db-one", &["python3", "-c", DATABASE]);
    let cluster = Cluster::up(&Settings::quick());
    let _task = cluster.run_named("syncer", &["--", "python3", "-c", DATABASE]);
    let times_fsync = !cluster.node()["absences"].to_string().contains("fsync time");
    let is_measured = |record: &Json| {
        record["io"]["disks"][0]["latency_p99_ms"].as_f64() > Some(0.0)
            && (!times_fsync || record["io"]["fsync_ms"].as_f64() > Some(0.0))
    };
    wait_for("the task is measured", || is_measured(&cluster.task("syncer")).then_some(()));
    wait_for("the owner is measured", || {
        let owners = cluster.node()["owners"].as_array()?.clone();
        owners.into_iter().find(|owner| owner["name"] == "db-one" && is_measured(owner))
    });
    for (command, heading) in
        [(&["owners"][..], "DISK ms"), (&["ps", "-l"], "DISK ms"), (&["top", "--once"], "SYNC")]
    {
        wait_for(heading, || cluster.expect_success(command).contains(heading).then_some(()));
    }
    for (name, label) in
        [("owner_disk_waits_total", "db-one"), ("tasks_disk_latency_seconds", "guaranteed")]
    {
        let is_it =
            |line: &str| line.starts_with(&format!("headroom_{name}{{")) && line.contains(label);
        let metrics = || String::from_utf8(get(cluster.address(), "/metrics").1).expect("a text");
        wait_for(name, || metrics().lines().any(is_it).then_some(()));
    }
    let id = cluster.node()["agent_id"].as_str().expect("an ID").to_owned();
    let details = get_json(cluster.address(), &format!("/page/node?id={id}"));
    assert_eq!(details["guard"]["protection"], "balanced", "{details}");
}

/// How many trials may look for the harm.
const TRIALS: u32 = 3;

/// What a trial says of the server.
fn verdict(settings: &Settings, name: &str) -> Option<String> {
    let _server = server(name);
    let cluster = Cluster::up(settings);
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let line = [&["--revocable", "--here", "--"][..], &BUSY].concat();
    let busy: Vec<_> = (0..cpus).map(|at| cluster.run_named(&format!("busy{at}"), &line)).collect();
    for at in 0..cpus {
        let task = format!("busy{at}");
        wait_for("lent tasks run", || (cluster.task(&task)["state"] == "running").then_some(()));
    }
    let done = cluster.headroom(&["lending", "trial", "--for", "30s", "--json"]);
    assert_eq!(done.code, 0, "{}", done.err);
    let report: Json = serde_json::from_str(&done.out).expect("a report");
    println!("{} {}", report["owners"], report["idle_used"]);
    assert!(report["pairs"].as_array().is_some_and(|pairs| pairs.len() >= 3), "{report}");
    for busy in busy {
        busy.signal(Signal::SIGINT);
        let _ = busy.done();
    }
    let owner = report["owners"]
        .as_array()?
        .iter()
        .find(|owner| owner["name"] == format!("{name} (service)"))?;
    owner["verdict"].as_str().map(str::to_owned)
}

#[test]
fn a_trial_finds_who_is_harmed_and_accuses_nobody_else() {
    needs!(Python);
    if !can_run() {
        return;
    }
    let unharmed = verdict(&lend_only(), "web-two").expect("measured");
    assert_ne!(unharmed, "harmed", "lent tasks are in the idle class");
    // They compete with the weight of a CPU each. Beside other tests, a short trial may be unsure.
    let settings = lend_only().agent("reclaim = \"off\"\n");
    let verdicts = (0..TRIALS).filter_map(|_| verdict(&settings, "web-three"));
    assert!(verdicts.into_iter().any(|verdict| verdict == "harmed"));
}
