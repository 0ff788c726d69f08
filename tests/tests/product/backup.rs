//! Backups of the registry: a running cluster saves one, and stopped allocators go on from it.

use std::{collections::BTreeSet, fs, thread::sleep, time::Instant};

use headroom_tests::{
    Allocators, Cluster, Done, Settings, Started, Workspace, ZooKeeper, can_run, program, wait_for,
    wait_until,
};
use nix::sys::signal::Signal;
use serde_json::json;

/// An ensemble needs several writes for this many records.
const MANY: usize = 4_000;

fn registry(workspace: &Workspace, line: &[&str]) -> Started {
    let mut command = program("headroom");
    command.arg("registry").args(line).current_dir(workspace.path());
    Started::new(command, workspace.path())
}

/// The weight of the role "web".
fn weight(listing: &Done) -> Option<f64> {
    let roles = (listing.code == 0).then(|| listing.json())?;
    roles["roles"].as_array()?.iter().find(|role| role["name"] == "web")?["weight"].as_f64()
}

#[test]
fn a_single_allocator_goes_on_from_a_backup() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let backup = cluster.workspace.path().join("backup.jsonl").display().to_string();
    let state = cluster.workspace.state().join("allocator").display().to_string();
    let set = |cluster: &Cluster, weight: &str| {
        let done = cluster.headroom(&["role", "set", "web", "--weight", weight]);
        assert_eq!(done.code, 0, "{done:?}");
    };
    let _task = cluster.run_named("one", &["--", "sleep", "1000"]);
    let containers = cluster.workspace.cgroups.containers();
    set(&cluster, "7");
    let saved = cluster.headroom(&["registry", "save", &backup]);
    assert!(saved.code == 0 && saved.out.contains("1 role"), "{saved:?}");
    let again = cluster.headroom(&["registry", "save", &backup]);
    assert!(again.code == 1 && again.err.contains("--replace"), "{again:?}");
    set(&cluster, "8");
    let in_use = cluster.headroom(&["registry", "restore", &backup, &state, "--replace"]);
    assert!(in_use.code == 1 && in_use.err.contains("in use"), "{in_use:?}");

    let epoch = cluster.status()["epoch"].as_u64();
    cluster.kill_allocator();
    let refused = cluster.headroom(&["registry", "restore", &backup, &state]);
    assert!(refused.code == 1 && refused.err.contains("--replace"), "{refused:?}");
    let restored = cluster.headroom(&["registry", "restore", &backup, &state, "--replace"]);
    assert_eq!(restored.code, 0, "{restored:?}");
    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    assert_eq!(weight(&cluster.headroom(&["roles", "--json"])), Some(7.0));
    assert!(cluster.status()["epoch"].as_u64() > epoch, "agents would refuse its orders");
    let _ = cluster.wait_for_state("one", "running");
    assert_eq!(cluster.workspace.cgroups.containers(), containers, "tasks ended or started");
}

#[test]
fn several_allocators_go_on_from_a_backup_when_the_ensemble_has_lost_everything() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let task = cluster.run(&["--name", "one", "--", "sh", "-c", "echo ready; sleep 1000"]);
    wait_until("the task is ready", || task.out().contains("ready"));
    let containers = cluster.workspace.cgroups.containers();
    assert_eq!(cluster.headroom(&["role", "set", "web", "--weight", "7"]).code, 0);
    let backup = cluster.workspace.path().join("backup.jsonl").display().to_string();
    let saved = cluster.headroom(&["registry", "save", &backup]);
    assert_eq!(saved.code, 0, "{saved:?}");
    // The backup does not know of these epochs.
    for _ in 0..2 {
        let _ = cluster.kill_leader();
    }
    let epoch = cluster.status()["epoch"].as_u64();

    (0..3).for_each(|number| cluster.kill(number));
    cluster.zookeeper.lose_everything();
    let url = cluster.zookeeper.url("headroom");
    let restored = registry(&cluster.workspace, &["restore", &backup, &url]).done();
    assert_eq!(restored.code, 0, "{restored:?}");
    // They have noted their cluster, and find it there.
    (0..3).for_each(|number| cluster.start_allocator(number));
    wait_until("the agent is back", || cluster.status()["agents"][0]["connected"] == true);
    assert_eq!(weight(&cluster.headroom(&["roles", "--json"])), Some(7.0));
    assert!(cluster.status()["epoch"].as_u64() > epoch, "{epoch:?}: {}", cluster.status());
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    assert_eq!(cluster.workspace.cgroups.containers(), containers, "tasks ended or started");
}

/// Saves a backup with `MANY` roles of each weight.
fn save_backups(workspace: &Workspace, backups: [(&str, u32); 2]) {
    let mut allocator = program("headroom allocator");
    allocator.args(["--listen", "127.0.0.1:0", "--state-dir"]).arg(workspace.path().join("first"));
    let allocator = Started::new(allocator, workspace.path());
    let address = wait_for("it listens", || {
        let log = allocator.err();
        let (_, rest) = log.split_once("address=")?;
        Some(rest.split([' ', '\u{1b}']).next()?.to_owned())
    });
    for (file, weight) in backups {
        let role = |number| json!({"role": format!("{number:0>200}"), "weight": weight});
        let roles: Vec<_> = (0..MANY).map(role).collect();
        let set = ureq::put(format!("http://{address}/weights"));
        set.send(json!(roles).to_string()).expect("the weights are set");
        let saved = registry(workspace, &["--address", &address, "save", file]).done();
        assert_eq!(saved.code, 0, "{saved:?}");
    }
    allocator.signal(Signal::SIGTERM);
    assert_eq!(allocator.done().code, 0);
}

/// The records in a backup, without what it says of itself, and what a restore adds about the numbers of jobs.
fn records(workspace: &Workspace, file: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(workspace.path().join(file)).expect("a backup");
    text.lines().skip(1).filter(|line| !line.contains("\"job_")).map(str::to_owned).collect()
}

/// Kills restores at different times. The registry has all records of one backup each time.
fn kill_restores(workspace: &Workspace, place: &str, kills: u32) {
    let [old, new] = ["old.jsonl", "new.jsonl"].map(|file| records(workspace, file));
    assert!(old.len() == MANY && new.len() == MANY && old != new);
    let restore = |file| registry(workspace, &["restore", file, place, "--replace"]);
    for kill in 0..kills {
        let start = Instant::now();
        wait_until("the old one is restored", || restore("old.jsonl").done().code == 0);
        let takes = start.elapsed();
        let restoring = restore("new.jsonl");
        sleep(takes * kill / kills);
        restoring.signal(Signal::SIGKILL);
        let _ = restoring.done();
        // The ensemble may take the killed program for an allocator until its session ends.
        wait_until("the registry is read", || {
            registry(workspace, &["copy", place, "found.jsonl", "--replace"]).done().code == 0
        });
        let found = records(workspace, "found.jsonl");
        assert!(found == old || found == new, "kill {kill} left {} records", found.len());
    }
}

#[test]
fn a_killed_restore_leaves_the_old_registry_or_the_new_one() {
    let workspace = Workspace::new();
    save_backups(&workspace, [("old.jsonl", 2), ("new.jsonl", 3)]);
    kill_restores(&workspace, "single", 12);
    let Some(zookeeper) = ZooKeeper::start(1, workspace.path()) else { return };
    kill_restores(&workspace, &zookeeper.url("headroom"), 4);
}
