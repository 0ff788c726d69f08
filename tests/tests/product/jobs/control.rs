//! Restarts, cancellations and limits do what their answers say.

use super::{exit_code, in_workspace, inspect, submit, wait_for_state};
use headroom_tests::{Cluster, get_json, wait_until};
use std::fs;

#[test]
fn a_restart_of_a_scheduled_run_starts_it_again() {
    let Some(cluster) = Cluster::quick() else { return };
    let starts = cluster.workspace.write("starts", "");
    let script = format!("echo >> {}; exec sleep 1000", starts.display());
    let done = in_workspace(
        &cluster,
        &["run", "-n", "night", "--cron", "0 3 29 2 *", "--", "sh", "-c", &script],
    );
    assert_eq!(done.code, 0, "{done:?}");
    for count in 1..=2 {
        cluster.expect_success(&["job", "restart", "night"]);
        wait_until("it has started", || fs::read(&starts).is_ok_and(|it| it.len() == count));
    }
    wait_for_state(&cluster, "night", "running");
}

#[test]
fn why_names_the_limit_of_an_array_and_its_cancellation_is_no_failure_of_ours() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "few", "--array 1-5%1", "[ $HEADROOM_INDEX = 1 ] || exec sleep 1000");
    wait_for_state(&cluster, "few-2", "running");
    wait_until("why names the limit", || {
        cluster.headroom(&["why", "few"]).out.contains("only 1 at once")
    });
    cluster.expect_success(&["job", "cancel", "few"]);
    assert_eq!(exit_code(&cluster, "few"), 143);
}

#[test]
fn an_array_with_a_large_specification_finishes() {
    let Some(cluster) = Cluster::quick() else { return };
    // It does not compress.
    let letters = (0..85_000_u64).scan(1_u64, |state, _| {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        Some(char::from(b'a' + (*state >> 33) as u8 % 26))
    });
    let flags = format!("--array 1-300 -e PAD={}", String::from_iter(letters));
    submit(&cluster, "large", &flags, "exit $((HEADROOM_INDEX % 7 == 0))");
    assert_eq!(exit_code(&cluster, "large"), 1);
    let counts = &inspect(&cluster, "large")["counts"];
    assert_eq!([&counts["succeeded"], &counts["failed"]], [258, 42]);
}

#[test]
fn the_history_has_failures_from_before_a_restart_without_its_files() {
    let Some(mut cluster) = Cluster::quick() else { return };
    submit(&cluster, "broken", "--array 1-2", "exit 4");
    assert_eq!(exit_code(&cluster, "broken"), 4);
    cluster.kill_allocator();
    // Another allocator would have only the registry.
    let _ = fs::remove_dir_all(cluster.workspace.state().join("allocator/ended"));
    cluster.restart_up(&headroom_tests::Settings::quick());
    let history = cluster.headroom(&["job", "history", "--failed", "--json"]).json();
    assert_eq!(history["tasks"].as_array().map(Vec::len), Some(2), "{history}");
    assert_eq!(get_json(cluster.address(), "/v1/jobs/broken")["job"]["state"], "JOB_STATE_FAILED");
}
