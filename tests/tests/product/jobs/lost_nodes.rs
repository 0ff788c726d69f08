//! A node is silent for longer than the allocator waits.

use super::{submit, wait_for_state};
use headroom_tests::{Cluster, Settings, can_run, wait_until};

fn start() -> Option<(Cluster, Settings)> {
    let settings =
        Settings::quick().allocator("agent_timeout = \"1s\"\n").agent("hostname = \"far\"\n");
    can_run().then(|| (Cluster::start_separately(&settings), settings))
}

fn is_lost(cluster: &Cluster) -> bool {
    cluster.headroom(&["nodes", "--json"]).json()["lost"][0]["hostname"] == "far"
}

#[test]
fn a_task_that_may_start_only_once_fails_with_its_node() {
    let Some((mut cluster, settings)) = start() else { return };
    submit(&cluster, "once", "--queue --no-requeue", "exec sleep 1000");
    cluster.wait_for_state("once", "running");
    cluster.kill_agent();
    wait_until("the node is lost", || is_lost(&cluster));
    wait_for_state(&cluster, "once", "failed");
    let why = cluster.expect_success(&["why", "once"]);
    assert!(why.contains("was lost with its node") && why.contains("job retry"), "{why}");
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_empty();
    assert!(!is_lost(&cluster));
}

#[test]
fn it_is_listed_until_an_operator_removes_it() {
    let Some((mut cluster, settings)) = start() else { return };
    cluster.kill_agent();
    wait_until("the node is lost", || is_lost(&cluster));
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    assert!(cluster.expect_success(&["nodes"]).contains("lost"));
    assert!(cluster.status()["warnings"].to_string().contains("node far is lost"));
    assert!(cluster.headroom(&["why", "far"]).out.contains("is lost"));
    cluster.expect_success(&["gone", "far"]);
    assert!(!is_lost(&cluster));
}
