//! A job's result is right, belongs to the right job, and stays.

use super::{exit_code, inspect, submit, try_submit, wait_for_state};
use headroom_tests::{Cluster, Settings, SmallDisk, Workspace, can_run, wait_until};

#[test]
fn results_and_output_survive_a_crash_of_the_allocator() {
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let mut cluster = Cluster::start_separately(&settings);
    submit(
        &cluster,
        "mixed",
        "--array 1-3",
        "echo out $HEADROOM_INDEX; test $HEADROOM_INDEX != 2 || exit 7",
    );
    submit(&cluster, "killed", "--array 1-2", "echo up; exec sleep 1000");
    assert_eq!(try_submit(&cluster, "foreground", "", "echo said; exit 3").code, 3);
    wait_until("both run", || cluster.headroom(&["logs", "killed"]).out.matches("up").count() == 2);
    cluster.expect_success(&["kill", "killed"]);
    let check = |cluster: &Cluster| {
        let codes = ["mixed", "mixed-1", "killed", "foreground"].map(|job| exit_code(cluster, job));
        assert_eq!(codes, [7, 0, 143, 3]);
        assert_eq!(cluster.expect_success(&["logs", "mixed-2"]), "out 2\n");
        assert_eq!(cluster.expect_success(&["logs", "foreground"]), "said\n");
        let counts = &inspect(cluster, "mixed")["counts"];
        assert_eq!([&counts["succeeded"], &counts["failed"]], [2, 1]);
    };
    check(&cluster);
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    check(&cluster);
    submit(&cluster, "mixed", "--queue", "true");
    assert_eq!((exit_code(&cluster, "mixed"), exit_code(&cluster, "1")), (0, 7));
    assert_eq!(inspect(&cluster, "mixed")["number"], 4);
}

#[test]
fn a_later_job_waits_until_a_cancelled_one_is_retried() {
    let Some(cluster) = Cluster::quick() else { return };
    let go = cluster.workspace.path().join("go");
    submit(
        &cluster,
        "first",
        "--array 1-2",
        &format!("test -e {} || exec sleep 1000", go.display()),
    );
    submit(&cluster, "second", "--after first", "true");
    submit(&cluster, "cleanup", "--after-any first", "true");
    let again = try_submit(&cluster, "first", "--queue", "true");
    assert!(again.code != 0 && again.err.contains("headroom kill 1"), "{again:?}");
    cluster.expect_success(&["kill", "first"]);
    assert_eq!(exit_code(&cluster, "cleanup"), 0);
    let stuck = cluster.headroom(&["wait", "second"]);
    assert!(stuck.code == 125 && stuck.err.contains("cancelled"), "{stuck:?}");
    assert!(cluster.expect_success(&["job", "list"]).contains("after first"));
    let _ = cluster.workspace.write("go", "");
    cluster.expect_success(&["job", "retry", "first", "--failed"]);
    cluster.expect_success(&["wait", "first", "second"]);
}

#[test]
fn a_crash_loop_shows_as_failing_with_its_last_lines() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "web", "--queue --restart", "echo no database >&2; exit 3");
    wait_until("it shows", || {
        let shown = cluster.expect_success(&["inspect", "web"]);
        ["failing", "2 times", "exit code 3", "next start in", "  no database"]
            .iter()
            .all(|it| shown.contains(it))
    });
    let all = cluster.headroom(&["logs", "--all-attempts", "web"]);
    assert!(all.err.matches("no database").count() >= 2, "{all:?}");
    cluster.expect_success(&["kill", "web"]);
    wait_for_state(&cluster, "web", "cancelled");
}

#[test]
fn a_scheduled_job_runs_now_and_pauses() {
    let Some(cluster) = Cluster::quick() else { return };
    cluster.expect_success(&[
        "run",
        "--name",
        "yearly",
        "--cron",
        "0 0 29 2 *",
        "--memory",
        "16MiB",
        "--",
        "echo",
        "ran",
    ]);
    wait_for_state(&cluster, "yearly", "scheduled");
    cluster.expect_success(&["job", "restart", "yearly"]);
    wait_until("it has run", || {
        cluster.expect_success(&["job", "list"]).contains("last run: exit code 0")
    });
    assert_eq!(cluster.expect_success(&["logs", "yearly"]), "ran\n");
    cluster.expect_success(&["job", "pause", "yearly"]);
    assert!(wait_for_state(&cluster, "yearly", "paused")["next_start_ms"].is_null());
    cluster.expect_success(&["job", "resume", "yearly"]);
    wait_for_state(&cluster, "yearly", "scheduled");
}

#[test]
fn a_full_disk_refuses_a_submission_and_loses_no_result() {
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let workspace = Workspace::new();
    std::fs::create_dir_all(workspace.state()).expect("a directory");
    let Some(disk) = SmallDisk::mount(workspace.state().join("allocator"), 16) else { return };
    let mut cluster = Cluster::start_separately_in(&settings, workspace);
    let go = cluster.workspace.path().join("go");
    submit(
        &cluster,
        "early",
        "--queue",
        &format!("until test -e {}; do sleep 0.1; done; exit 5", go.display()),
    );
    wait_for_state(&cluster, "early", "running");
    disk.fill();
    // The registry's file has free pages, which small jobs would fit into.
    let lines: String = (0..40_000).map(|number| format!("{number:0100}\n")).collect();
    let _ = cluster.workspace.write("lines", &lines);
    let refused = try_submit(&cluster, "late", "--each-line lines", "echo $HEADROOM_LINE");
    assert!(refused.code != 0 && refused.err.contains("is full"), "{refused:?}");
    let _ = cluster.workspace.write("go", "");
    wait_until("it has exited", || cluster.workspace.cgroups.task_pids().is_empty());
    disk.free();
    assert_eq!((exit_code(&cluster, "early"), exit_code(&cluster, "late")), (5, 4));
    cluster.kill_allocator();
}

#[test]
fn lines_have_the_times_at_which_they_were_written() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "slow", "", "printf 'one\\nt'; sleep 1; printf 'wo\\nthree\\n'");
    let output = cluster.expect_success(&["logs", "--timestamps", "slow"]);
    let (times, texts): (Vec<_>, Vec<_>) =
        output.lines().filter_map(|it| it.split_once("Z ")).unzip();
    assert_eq!(texts, ["one", "two", "three"]);
    assert!(times[0] == times[1] && times[1] < times[2], "{output}");
}

#[test]
fn an_interactive_run_is_recorded_with_the_result_of_its_command() {
    let Some(cluster) = Cluster::quick() else { return };
    for (name, code, state) in [("good", 0, "succeeded"), ("bad", 3, "failed")] {
        assert_eq!(try_submit(&cluster, name, "-i", &format!("exit {code}")).code, code);
        assert_eq!(exit_code(&cluster, name), code);
        assert_eq!(inspect(&cluster, name)["state"], state);
    }
    assert!(!cluster.expect_success(&["job", "history", "--failed"]).contains("good"));
}
