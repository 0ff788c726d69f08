//! A node is silent for longer than the allocator waits.

use super::{exit_code, inspect, submit, wait_for_state};
use headroom_tests::{Cluster, Settings, can_run, wait_until};
use std::fs;

fn start() -> Option<(Cluster, Settings)> {
    let settings =
        Settings::quick().allocator("agent_timeout = \"1s\"\n").agent("hostname = \"far\"\n");
    can_run().then(|| (Cluster::start_separately(&settings), settings))
}

fn is_lost(cluster: &Cluster) -> bool {
    cluster.headroom(&["nodes", "--json"]).json()["lost"][0]["hostname"] == "far"
}

#[test]
fn a_late_success_counts_and_a_task_can_run_at_most_once() {
    let Some((mut cluster, settings)) = start() else { return };
    let (starts, go) = (cluster.workspace.write("starts", ""), cluster.workspace.path().join("go"));
    let script = format!(
        "echo >> {0}; until [ -e {1} ]; do sleep 0.1; done; echo >> {0}",
        starts.display(),
        go.display()
    );
    submit(&cluster, "late", "--queue", &script);
    submit(&cluster, "once", "--queue --no-requeue", "exec sleep 1000");
    for job in ["late", "once"] {
        cluster.wait_for_state(job, "running");
    }
    cluster.kill_agent();
    wait_until("the node is lost", || is_lost(&cluster));
    wait_for_state(&cluster, "once", "failed");
    fs::write(go, "").expect("a file");
    wait_until("the task has exited", || {
        fs::read(&starts).is_ok_and(|it| it.len() == 2) && cluster.task_pids().len() == 1
    });
    cluster.start_agent(&settings, &[]);
    assert_eq!(exit_code(&cluster, "late"), 0);
    assert_eq!(fs::read(&starts).expect("a file").len(), 2, "{}", inspect(&cluster, "late"));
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
