//! Operators' commands for nodes: deactivate, drain, reactivate, gone and maintenance.

use headroom_tests::{Cluster, Settings, can_run, wait_until};

#[test]
fn a_node_is_deactivated_drained_and_reactivated() {
    let Some(cluster) = Cluster::quick() else { return };
    let name = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    // The task ignores SIGTERM, so only the end of the bounded grace period ends it.
    let deaf = "trap '' TERM; while :; do sleep 0.1; done";
    let runs =
        cluster.run_named("deaf", &["--no-requeue", "--grace", "10m", "--", "sh", "-c", deaf]);

    let done = cluster.headroom(&["deactivate", &name]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.contains("no new tasks; 1 tasks keep running"), "{done:?}");
    assert_eq!(cluster.node()["standing"], "deactivated");
    let waits = cluster.start(&["run", "--name", "waits", "--memory", "64MiB", "--", "true"]);
    wait_until("the second task waits", || {
        let why = cluster.headroom(&["why", "waits"]);
        why.out.contains("an operator has deactivated it")
            && why.out.contains("headroom reactivate")
    });
    assert_eq!(cluster.task("deaf")["state"], "running");

    let done = cluster.headroom(&["drain", &name, "--max-grace", "300ms", "--wait"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.contains("is drained"), "{done:?}");
    let ended = runs.done();
    assert_ne!(ended.code, 0, "{ended:?}");
    assert_eq!(cluster.task("deaf")["reason"], "agent_draining");
    cluster.wait_until_empty();
    let listed = cluster.headroom(&["agents"]);
    assert!(listed.out.contains("drained") && listed.out.contains(&name), "{listed:?}");
    let why = cluster.headroom(&["why", &name]);
    assert!(why.out.contains("an operator has drained it"), "{why:?}");

    let done = cluster.headroom(&["reactivate", &name]);
    assert!(done.out.contains("accepts tasks again"), "{done:?}");
    assert_eq!(waits.done().code, 0);
    let refused = cluster.headroom(&["reactivate", &name]);
    assert_ne!(refused.code, 0);
    assert!(refused.err.contains("was not deactivated"), "{refused:?}");
    let unknown = cluster.headroom(&["drain", "nowhere"]);
    assert!(unknown.err.contains("headroom agents"), "{unknown:?}");
}

#[test]
fn a_node_marked_gone_loses_its_tasks_and_can_not_return() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let id = cluster.node()["agent_id"].as_str().expect("an id").to_owned();
    let runs = cluster.run_named("t", &["--no-requeue", "--", "sleep", "1000"]);
    let done = cluster.headroom(&["gone", &id]);
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_until_empty();
    let ended = runs.done();
    assert_ne!(ended.code, 0, "{ended:?}");
    cluster.stop_agent();
    cluster.start_agent(&settings, &[]);
    wait_until("the agent is refused", || cluster.agent().log().contains("new state directory"));
    assert_eq!(cluster.status()["agents"].as_array().map(Vec::len), Some(0));
}

#[test]
fn a_machine_goes_through_scheduled_maintenance() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let cluster = Cluster::start_separately(&settings);
    let name = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    let runs = cluster.run_named("t", &["--no-requeue", "--", "sleep", "1000"]);
    let change = |line: &[&str]| cluster.headroom(&[&["maintenance"], line].concat());
    assert!(change(&[]).out.contains("no maintenance"), "{:?}", change(&[]));
    let early = change(&["down", &name]);
    assert!(early.err.contains("not part of a maintenance schedule"), "{early:?}");
    let done = change(&["schedule", &name, "--start", "2030-01-31T22:00:00Z", "--for", "30m"]);
    assert!(done.out.contains("2030-01-31T22:00:00Z") && done.out.contains("30m"), "{done:?}");
    let asked = cluster.headroom(&["maintenance", "--json"]).json();
    let machine = &asked["machines"][0];
    assert_eq!(
        (&machine["state"], machine["answers"][0]["answer"].is_null()),
        (&"draining".into(), true)
    );
    assert_eq!(cluster.task("t")["state"], "running");

    let done = change(&["down", &name]);
    assert!(done.out.contains("down"), "{done:?}");
    cluster.wait_until_empty();
    assert_ne!(runs.done().code, 0);
    let cancelled = change(&["cancel", &name]);
    assert!(cancelled.err.contains("cannot be removed"), "{cancelled:?}");
    let done = change(&["up", &name]);
    assert!(done.out.contains("no maintenance"), "{done:?}");
    cluster.wait_until_connected();
    assert_eq!(cluster.run(&["--", "true"]).code, 0);
}
