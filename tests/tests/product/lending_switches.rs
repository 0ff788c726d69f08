//! `headroom lending` takes back all lent resources, also on a node that has lost its allocator.

use headroom_tests::{Cluster, Json, Settings, Started, can_run, get, wait_until};

/// More CPUs than the machine has, so that some are idle even while other programs run.
const AGENT: &str =
    "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";
const SHADOW: &str = "[lending]\nmode = \"shadow\"\n";

/// With `reclaim`, the node would lend nothing more for as long as other tests keep the real CPUs busy.
fn settings() -> Settings {
    Settings::quick().agent(AGENT).agent("reclaim = \"off\"\n")
}

/// Starts a lent task, and waits until it runs.
fn lend(cluster: &Cluster, name: &str) -> Started {
    cluster.run_named(name, &["--no-requeue", "--revocable", "--cpus", "2", "--", "sleep", "1000"])
}

fn lending(cluster: &Cluster, line: &[&str]) -> Json {
    let done = cluster.headroom(&[&["lending"], line, &["--json"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    done.json()
}

#[test]
fn lent_tasks_end_when_lending_is_switched_off_and_a_restart_changes_nothing() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&settings());
    let node = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    for scope in [&["--all"][..], &["--node", &node], &["--role", "*"]] {
        let lent = lend(&cluster, "lent");
        lending(&cluster, &[&["off"], scope].concat());
        assert_ne!(lent.done().code, 0);
        assert_eq!(cluster.task("lent")["reason"], "preempted", "{scope:?}");
        lending(&cluster, &[&["on"], scope].concat());
        cluster.wait_until_empty();
    }
    assert_eq!(lending(&cluster, &["off"])["lending"], "off");
    cluster.kill_allocator();
    cluster.start_allocator(&settings().allocator("[lending]\nmode = \"on\"\n"));
    cluster.wait_until_connected();
    assert_eq!(lending(&cluster, &[])["lending"], "off", "the file does not undo it");
    let status = cluster.headroom(&["status"]);
    assert!(status.out.contains("lending is off"), "{status:?}");
}

#[test]
fn a_node_takes_back_what_it_lent_without_its_allocator() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&settings());
    let lent = lend(&cluster, "lent");
    let keeps = cluster.run_named("keeps", &["--", "sleep", "1000"]);
    cluster.kill_allocator();
    let local = format!("--local={}", cluster.workspace.state().join("agent").display());
    let done = cluster.headroom(&["lending", "off", &local]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.contains("no lent task runs"), "{done:?}");
    wait_until("the lent task has ended", || {
        cluster.workspace.cgroups.pids_by_container().len() == 1
    });
    cluster.start_allocator(&settings());
    cluster.wait_until_connected();
    wait_until("the allocator knows why", || {
        let node = cluster.node();
        node["lending_reason"].as_str().is_some_and(|why| why.contains("on the node itself"))
    });
    let done = cluster.headroom(&["lending", "on", &local]);
    assert_eq!(done.code, 0, "{done:?}");
    wait_until("it lends again", || cluster.node()["lending"] == true);
    drop((lent, keeps));
    let wrong = cluster.headroom(&["lending", "off", "--local=/nowhere"]);
    assert!(wrong.code == 2 && wrong.err.contains("--local=DIR"), "{wrong:?}");
}

#[test]
fn shadow_mode_lends_nothing_and_shows_what_it_would_lend() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent(AGENT).allocator(SHADOW));
    wait_until("the node would lend", || cluster.node()["would_lend"]["cpus"].as_f64() > Some(4.0));
    let node = cluster.node();
    assert_eq!((&node["lending"], &node["lendable"]["cpus"]), (&false.into(), &0.0.into()));
    let page = cluster.headroom(&["lending"]).out;
    assert!(page.contains("shadow mode"), "{page}");
    wait_until("forecasts are judged", || {
        cluster.headroom(&["lending"]).out.contains("% (aim 1.00%)")
    });
    let (_, metrics) = get(cluster.address(), "/metrics");
    let metrics = String::from_utf8_lossy(&metrics);
    assert!(metrics.contains("headroom_agent_would_lend_cpus"), "{metrics}");
    assert_eq!(lending(&cluster, &["on"])["lending"], "on");
    assert_eq!(cluster.run(&["--revocable", "--cpus", "2", "--", "true"]).code, 0);
}
