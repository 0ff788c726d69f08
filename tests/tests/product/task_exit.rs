//! However a task behaves, it leaves nothing behind, and its end is reported correctly.

use std::collections::BTreeMap;

use headroom_proto::v1::{Command, FrameworkInfo, Reason, Resources, TaskState, TaskStatus};
use headroom_tests::{Cluster, Framework, Settings, can_run, task, wait_until};
use nix::sys::signal::Signal;

#[test]
fn exit_code_output_and_signals_pass_through() {
    let Some(cluster) = Cluster::quick() else { return };
    let done = cluster.run(&["--", "sh", "-c", "echo out; echo err >&2; exit 7"]);
    assert_eq!((done.code, done.out.as_str()), (7, "out\n"), "{done:?}");
    assert!(done.err.contains("err"), "{done:?}");
    assert_eq!(cluster.run(&["--", "true"]).code, 0);
    assert_eq!(cluster.run(&["--", "sh", "-c", "kill -SEGV $$"]).code, 139);
    let done = cluster.run(&["--", "/no/such/program"]);
    assert_eq!(done.code, 127);
    assert!(done.err.contains("/no/such/program"), "{done:?}");
    let done = cluster.run(&["--max-time", "500ms", "--", "sleep", "1000"]);
    assert!(done.code == 124 && done.err.contains("exceeded its time limit"), "{done:?}");
    cluster.wait_until_empty();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_cannot_be_executed_is_never_told_to_run() {
    let Some(cluster) = Cluster::quick() else { return };
    let info = FrameworkInfo { name: "starts".into(), ..Default::default() };
    let mut framework = Framework::subscribe(cluster.address(), info).await.expect("in");
    let resources = Resources { cpus: 0.1, memory_mib: 64.0, ..Default::default() };
    let mut broken = task("broken", resources.clone(), "");
    broken.command = Some(Command { argv: vec!["/no/such/program".into()], ..Default::default() });
    // However short the others are.
    let tasks = vec![
        broken,
        task("short", resources.clone(), "exit 0"),
        task("long", resources, "sleep 1"),
    ];
    let offer = framework.offer(0.3).await;
    framework.accept(&offer, tasks).await.expect("launched");
    let mut reported: BTreeMap<String, Vec<TaskStatus>> = BTreeMap::new();
    let mut ended = 0;
    while ended < 3 {
        let status = framework.update().await;
        ended += u32::from(status.state > TaskState::Killing.into());
        reported.entry(status.task_id.clone()).or_default().push(status);
    }
    let states = |name: &str| reported[name].iter().map(TaskStatus::state).collect::<Vec<_>>();
    assert_eq!(states("broken"), [TaskState::Failed], "{reported:?}");
    assert_eq!(states("short"), [TaskState::Running, TaskState::Finished], "{reported:?}");
    assert_eq!(states("long"), [TaskState::Running, TaskState::Finished], "{reported:?}");
    let failed = &reported["broken"][0];
    assert_eq!(failed.reason(), Reason::LaunchFailed, "{failed:?}");
    assert!(failed.message.contains("/no/such/program"), "{failed:?}");
    assert!(failed.message.contains("No such file"), "{failed:?}");
    drop(framework);
    cluster.wait_until_empty();
}

#[test]
fn a_fork_bomb_ends_with_its_task() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("pids_limit = 200\n"));
    let bomb = "b() { b | b & }; b 2>/dev/null; while :; do b 2>/dev/null; sleep 0.1; done";
    let run = cluster.run_named("bomb", &["--grace", "1s", "--", "bash", "-c", bomb]);
    wait_until("the bomb goes off", || cluster.workspace.cgroups.task_pids().len() > 50);
    let killed = cluster.headroom(&["kill", "bomb"]);
    assert_eq!(killed.code, 0, "{killed:?}");
    let done = run.done();
    assert!([137, 143].contains(&done.code), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn who_ignores_sigterm_is_forced_after_its_grace() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "trap '' TERM; echo ready; while :; do sleep 0.1; done";
    let run = cluster.run_named("deaf", &["--grace", "500ms", "--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    run.signal(Signal::SIGTERM);
    let done = run.done();
    assert_eq!(done.code, 137, "{done:?}");
    cluster.wait_until_empty();
    let task = cluster.task("deaf");
    assert_eq!(task["state"], "killed", "{task}");
    assert!(task["message"].as_str().is_some_and(|why| why.contains("got SIGKILL")), "{task}");
}

#[test]
fn a_kill_without_a_grace_period_sends_no_sigterm() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "echo ready; exec sleep 1000";
    let run = cluster.run_named("hasty", &["--grace", "0s", "--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    cluster.expect_success(&["kill", "hasty"]);
    let done = run.done();
    assert_eq!(done.code, 137, "{done:?}");
}

#[test]
fn who_leaves_its_session_twice_ends_with_its_task() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "(setsid sh -c 'trap \"\" TERM HUP; (setsid sleep 1000 &); sleep 1000' &); \
                sleep 0.3; exit 3";
    assert_eq!(cluster.run(&["--", "sh", "-c", line]).code, 3);
    cluster.wait_until_empty();
}

#[test]
fn ctrl_c_ends_the_task_politely_and_twice_at_once() {
    let Some(cluster) = Cluster::quick() else { return };
    let polite = "trap 'echo bye; exit 9' TERM; echo ready; while :; do sleep 0.1; done";
    let run = cluster.run_named("polite", &["--", "sh", "-c", polite]);
    wait_until("the task is ready", || run.out().contains("ready"));
    run.signal(Signal::SIGINT);
    let done = run.done();
    assert_eq!(done.code, 9, "{done:?}");
    assert!(done.out.contains("bye"), "{done:?}");

    let deaf = "trap '' TERM; echo ready; while :; do sleep 0.1; done";
    let run = cluster.run_named("deaf", &["--grace", "1h", "--", "sh", "-c", deaf]);
    wait_until("the task is ready", || run.out().contains("ready"));
    run.signal(Signal::SIGINT);
    cluster.wait_for_state("deaf", "killing");
    run.signal(Signal::SIGINT);
    assert_eq!(run.done().code, 137);
    cluster.wait_until_empty();
}

#[test]
fn a_task_runs_as_the_user_it_names() {
    let Some(cluster) = Cluster::quick() else { return };
    let done = cluster.run(&["--user", "nobody", "--", "sh", "-c", "id -un; touch mine && pwd"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.starts_with("nobody\n"), "{done:?}");
    let done = cluster.run(&["--user", "no-such-user", "--", "true"]);
    assert_eq!(done.code, 125, "{done:?}");
    assert!(done.err.contains("no-such-user"), "{done:?}");
}

#[test]
fn both_outputs_in_one_file_keep_their_order() {
    let Some(cluster) = Cluster::quick() else { return };
    let path = cluster.workspace.path().join("both");
    let file = std::fs::File::create(&path).expect("a file");
    let line = "for i in 1 2 3 4 5 6 7 8 9; do echo out $i; echo err $i >&2; done";
    let mut command = cluster.command(&["run", "--memory", "64MiB", "--", "sh", "-c", line]);
    command.stdout(file.try_clone().expect("a copy")).stderr(file);
    assert!(command.status().expect("started").success());
    let want: String = (1..10).map(|i| format!("out {i}\nerr {i}\n")).collect();
    assert_eq!(std::fs::read_to_string(path).expect("a text"), want);
    cluster.wait_until_empty();
}

#[test]
fn a_signal_with_a_meaning_of_its_own_reaches_the_task() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "trap 'echo saved; exit 4' USR1; echo ready; while :; do sleep 0.1; done";
    let run = cluster.run_named("saves", &["--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    run.signal(Signal::SIGUSR1);
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (4, "ready\nsaved\n"), "{done:?}");
    cluster.wait_until_empty();
}
