//! Jobs of processes: changes that are undone, sizes that follow use, and whole jobs by their name.

use headroom_tests::{Cluster, Done, Settings, can_run, wait_until};

const APP: &str = "\
name: app
services:
  web:
    x-headroom: {command: [sh, -c, 'COMMAND']}
    restart: always
    stop_grace_period: 200ms
    deploy: {replicas: 2}
";

fn cluster() -> Option<Cluster> {
    can_run().then(|| Cluster::up(&Settings::quick()))
}

fn job(cluster: &Cluster, verb: &str, text: &str) -> Done {
    let file = cluster.workspace.write("compose.yaml", text);
    cluster.headroom(&["job", verb, &file.display().to_string()])
}

#[test]
fn a_change_that_fails_is_undone_before_it_reaches_the_second_instance() {
    let Some(cluster) = cluster() else { return };
    let good = APP.replace("COMMAND", "echo good; exec sleep 1000");
    assert_eq!(job(&cluster, "run", &good).code, 0);
    wait_until("both run", || cluster.task_pids().len() == 2);
    let before = cluster.task_pids();

    let bad = APP.replace("COMMAND", "exit 3");
    let plan = job(&cluster, "plan", &bad);
    assert!(plan.out.contains("replaces  app-web-1, app-web-2"), "{plan:?}");
    let done = job(&cluster, "run", &bad);
    assert!(done.code == 1 && done.err.contains("failed with exit code 3"), "{done:?}");
    wait_until("both run again", || cluster.task_pids().len() == 2);
    assert_eq!(cluster.task_pids().intersection(&before).count(), 1);
    let status = cluster.headroom(&["job", "status", "app"]);
    assert!(status.out.contains("The last change was undone"), "{status:?}");
    assert!(!job(&cluster, "plan", &good).out.contains("replaces"));
}

#[test]
fn a_service_without_a_size_grows_in_place_and_a_written_size_stays() {
    let Some(cluster) = cluster() else { return };
    let holds = "head -c 200000000 /dev/zero | tail -c 200000000 | sleep 1000";
    let sized = "  sized:\n    x-headroom: {command: sleep 1000}\n    mem_reservation: 300m\n";
    let text = APP.replace("COMMAND", holds).replace("replicas: 2", "replicas: 1") + sized;
    assert_eq!(job(&cluster, "run", &text).code, 0);
    let held = |task| cluster.task(task)["requested"]["memory_mib"].as_f64().unwrap_or_default();
    wait_until("it holds what it uses", || held("app-web-1") > 190.0);
    assert!(held("app-web-1") < 300.0 && held("app-sized-1") == 300.0, "{}", cluster.status());
    let history = cluster.headroom(&["job", "history"]);
    assert!(!history.out.contains("app-web-1"), "it never ended: {history:?}");
    let advice = cluster.headroom(&["job", "advise", "app"]);
    assert!(advice.out.contains("follows use") && advice.out.contains("300 MiB"), "{advice:?}");
}

#[test]
fn a_detached_gang_starts_again_as_a_whole_and_is_found_after_its_end() {
    let Some(cluster) = cluster() else { return };
    let mark = cluster.workspace.path().join("failed").display().to_string();
    let script = format!(
        "if mkdir {mark}$RANK 2>/dev/null; then sleep 1; test $RANK = 1 && exit 1; sleep 1000; fi; \
         echo $RANK of $WORLD_SIZE"
    );
    let gang =
        ["gang", "--detach", "--name", "pair", "-n", "2", "--cpus", "0.1", "--max-restarts", "1"];
    let done = cluster.headroom(&[&gang[..], &["--", "sh", "-c", &script]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    let done = cluster.headroom(&["wait", "pair"]);
    assert_eq!(done.code, 0, "{done:?}");
    wait_until("it has ended", || !cluster.headroom(&["job", "list"]).out.contains("pair"));
    let logs = cluster.headroom(&["job", "logs", "pair"]);
    assert_eq!(logs.out, "==> pair-0 <==\n0 of 2\n==> pair-1 <==\n1 of 2\n", "{logs:?}");
}

#[test]
fn an_array_has_one_wait_and_one_kill() {
    let Some(cluster) = cluster() else { return };
    let array = |name, script| {
        let line = ["--name", name, "--array", "1-4", "--cpus", "0.1", "--", "sh", "-c", script];
        assert_eq!(cluster.run(&line).code, 0);
    };
    array("mixed", "test $HEADROOM_INDEX != 3 || exit 9");
    let done = cluster.headroom(&["wait", "mixed"]);
    assert!(done.code == 9 && done.err.contains("mixed-3"), "{done:?}");
    array("long", "exec sleep 1000");
    cluster.wait_for_state("long-4", "running");
    assert_eq!(cluster.headroom(&["kill", "long"]).code, 0);
    cluster.wait_until_empty();
}
