//! What the commands say about a job comes from its record, and names the cause.

use super::{exit_code, inspect, submit, try_submit, wait_for_state};
use headroom_tests::{Cluster, wait_until};

#[test]
fn submission_and_wait_say_that_a_job_cannot_start() {
    let Some(cluster) = Cluster::quick() else { return };
    let done = cluster.headroom(&["run", "--queue", "--name", "large", "--cpus", "4000", "true"]);
    assert!(done.code == 0 && done.out == "large\n" && done.err.contains("4000"), "{done:?}");
    submit(&cluster, "later", "--after large", "true");
    let waiting = cluster.start(&["wait", "later"]);
    wait_until("it says why", || waiting.err().contains("once large has succeeded"));
    cluster.expect_success(&["kill", "large"]);
    wait_until("it says that it is hopeless", || waiting.err().contains("was cancelled"));

    submit(&cluster, "few", "--array 1-5%1", "exec sleep 1000");
    wait_until("it names the limit", || {
        cluster.headroom(&["why", "few-3"]).out.contains("only 1 at once")
    });
}

#[test]
fn a_memory_kill_fails_a_task_also_if_that_exits_with_0() {
    let Some(cluster) = Cluster::quick() else { return };
    let big = "dd if=/dev/zero of=/dev/null bs=200M count=1";
    submit(
        &cluster,
        "pipe",
        "--array 1-2 -o r",
        &format!("(test $HEADROOM_INDEX = 1 || {big}) | wc -l > r"),
    );
    let done = cluster.headroom(&["wait", "pipe"]);
    assert!(done.code == 137 && done.err.contains("pipe-2 (ran out of memory"), "{done:?}");
    assert_eq!(inspect(&cluster, "pipe")["tasks"][0]["task_id"], "pipe-2");
    let done = super::in_workspace(&cluster, &["job", "fetch", "pipe"]);
    assert!(done.code == 1 && done.err.contains("pipe/2/r.partial"), "{done:?}");

    submit(&cluster, "big", "--array 1-2", &format!("exec {big}"));
    assert_eq!(exit_code(&cluster, "big"), 137);
    assert!(cluster.expect_success(&["why", "big-2"]).contains("out of memory"));
    assert!(cluster.expect_success(&["job", "history", "big"]).contains("memory limit"));
}

#[test]
fn inspect_shows_the_request_the_ports_and_the_schedule() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "web", "--detach --ports 1", "echo $PORT0; exec sleep 1000");
    wait_until("it has said its port", || cluster.expect_success(&["logs", "web"]).ends_with('\n'));
    let (port, shown) =
        (cluster.expect_success(&["logs", "web"]), cluster.expect_success(&["inspect", "web"]));
    assert!(
        shown.contains("16 MiB, 1 port") && shown.contains(&format!("ports      {port}")),
        "{shown}"
    );
    cluster.expect_success(&[
        "run",
        "--name",
        "tick",
        "--cron",
        "0 0 29 2 *",
        "--time-zone",
        "Asia/Tokyo",
        "true",
    ]);
    wait_for_state(&cluster, "tick", "scheduled");
    assert!(cluster.expect_success(&["inspect", "tick"]).contains("0 0 29 2 * Asia/Tokyo"));
}

#[test]
fn only_the_same_command_inherits_a_size() {
    let Some(cluster) = Cluster::quick() else { return };
    let big = ["dd", "if=/dev/zero", "of=/dev/null", "bs=150M", "count=1"];
    let run = |command: &[&str]| {
        cluster.headroom(&[&["run", "--name", "fit", "--cpus", "0.1", "--"], command].concat())
    };
    assert_eq!(run(&big).code, 137);
    assert_eq!(run(&["true"]).err, "");
    let done = run(&big);
    assert!(done.code == 0 && done.err.contains("256 MiB, as its last runs needed"), "{done:?}");
}

#[test]
fn the_output_of_many_tasks_is_printed_in_their_order() {
    let Some(cluster) = Cluster::quick() else { return };
    assert_eq!(try_submit(&cluster, "n", "--array 1-70 --wait", "echo $HEADROOM_INDEX").code, 0);
    let expected: String = (1..=70).map(|index| format!("==> n-{index} <==\n{index}\n")).collect();
    assert_eq!(cluster.expect_success(&["job", "logs", "n"]), expected);
}
