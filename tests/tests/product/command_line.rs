//! The command line as a stranger types it.

use std::{fs, path::Path};

use headroom_test_support::{needs, write_script};
use headroom_tests::{Cluster, Done, Settings, Started, Workspace, can_run, wait_until};
use nix::sys::signal::Signal;

/// Runs a command line in the directory `at`.
fn run_in(at: &Path, cluster: &Cluster, line: &[&str]) -> Done {
    let line = [&["run", "--memory", "64MiB"], line].concat();
    let mut command = cluster.command(&line);
    command.current_dir(at);
    Started::new(command, cluster.workspace.path()).done()
}

/// A script of this directory that anybody may run.
fn script(dir: &Path, name: &str, text: &str) {
    write_script(dir.join(name), text);
}

#[test]
fn a_state_directory_may_be_relative() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let at = workspace.path().to_owned();
    let cluster = Cluster::up_with(&Settings::quick(), workspace, "s2".into(), |mut command| {
        command.current_dir(&at);
        command
    });
    let done = cluster.run(&["--", "echo", "well"]);
    assert_eq!((done.code, done.out.as_str()), (0, "well\n"), "{done:?}");
    assert!(at.join("s2/agent").is_dir());
    cluster.wait_until_empty();
}

#[test]
fn a_program_and_files_of_this_directory_are_sent_along() {
    needs!(Git);
    let Some(cluster) = Cluster::quick() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    script(dir.path(), "serve", "#!/bin/sh\ncat \"$1\"; test -x \"$1\" || echo plain\n");
    fs::write(dir.path().join("data"), "sent\n").expect("a file");
    let line = ["--name", "web", "--upload", "data", "--", "./serve", "data"];
    let done = run_in(dir.path(), &cluster, &line);
    assert_eq!((done.code, done.out.as_str()), (0, "sent\nplain\n"), "{done:?}");
    let mut command = cluster.command(&["run", "--memory", "64MiB", "--stdin", "--", "wc", "-c"]);
    command.stdin(fs::File::open(dir.path().join("data")).expect("a file"));
    let done = Started::new(command, dir.path()).done();
    assert_eq!((done.code, done.out.trim()), (0, "5"), "{done:?}");
    fs::write(dir.path().join(".gitignore"), "*.o\n").expect("a file");
    fs::write(dir.path().join("old.o"), "").expect("a file");
    let done =
        run_in(dir.path(), &cluster, &["--dir", ".", "--", "sh", "-c", "./serve data; ls *.o"]);
    assert!(done.code != 0 && done.out == "sent\nplain\n", "{done:?}");
    let done = run_in(dir.path(), &cluster, &["--uri", "./data", "--", "true"]);
    assert!(done.code == 2 && done.err.contains("--upload ./data"), "{done:?}");
    let done = run_in(dir.path(), &cluster, &["--upload", "nothing", "--", "true"]);
    assert!(done.code == 2 && done.err.contains("nothing"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_task_that_waits_is_listed_with_the_reason() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 1.0\n"));
    let holds = cluster.run_named("holds", &["--", "sleep", "1000"]);
    let line = ["run", "--name", "later-1", "--memory", "64MiB", "--", "echo", "at last"];
    let waits = cluster.start(&line);
    wait_until("it is listed", || cluster.task("later-1")["state"] == "waiting");
    let followed = cluster.start(&["logs", "-f", "later-1"]);
    let early = cluster.headroom(&["logs", "later-1"]);
    assert!(early.code == 1 && early.err.contains("has not started"), "{early:?}");
    let task = cluster.task("later-1");
    assert!(task["message"].as_str().is_some_and(|why| why.contains("no node has")), "{task}");
    let listed = cluster.headroom(&["ps"]);
    assert!(listed.out.contains("later-1") && listed.out.contains("no node has"), "{listed:?}");
    let top = cluster.headroom(&["top", "--json", "--once"]);
    assert!(top.out.contains("later-1"), "{top:?}");
    let why = cluster.headroom(&["why", "later-1"]);
    assert!(why.code == 5 && why.out.contains("later-1"), "{why:?}");
    for command in ["why", "logs", "wait", "kill"] {
        let begun = cluster.headroom(&[command, "later"]);
        assert_eq!((begun.code, begun.out.as_str()), (4, ""), "{begun:?}");
        assert!(begun.err.contains("a full name, such as later-1"), "{begun:?}");
    }
    let withdrawn = cluster.start(&["run", "--name", "never", "--memory", "64MiB", "--", "true"]);
    wait_until("it is listed too", || cluster.task("never")["state"] == "waiting");
    let killed = cluster.headroom(&["kill", "never"]);
    assert_eq!(killed.code, 0, "{killed:?}");
    assert_eq!(withdrawn.done().code, 125);
    assert_eq!(cluster.headroom(&["kill", "holds"]).code, 0);
    let _ = holds.done();
    assert_eq!(waits.done().code, 0);
    let followed = followed.done();
    assert_eq!((followed.out.as_str(), followed.err.as_str()), ("at last\n", ""), "{followed:?}");
    cluster.wait_until_empty();
}

#[test]
fn the_newest_run_of_a_name_counts() {
    let Some(cluster) = Cluster::quick() else { return };
    for line in ["echo one; exit 1", "echo two; exit 2"] {
        let _ = cluster.run(&["--name", "job", "--", "sh", "-c", line]);
    }
    let logs = cluster.headroom(&["logs", "job"]);
    assert_eq!(logs.out, "two\n", "{logs:?}");
    assert_eq!(cluster.headroom(&["wait", "job"]).code, 2);
    cluster.wait_until_empty();
}

#[test]
fn a_task_that_waits_for_ports_is_listed_too() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = ["run", "--name", "large", "--ports", "1", "--cpus", "1000", "--", "true"];
    let large = cluster.start(&line);
    wait_until("it says that it is too large", || large.err().contains("can never start"));
    assert_eq!(cluster.task("large")["state"], "waiting");
    large.signal(Signal::SIGINT);
    assert_eq!(large.done().code, 130);
    let done = cluster.run(&["--ports", "2", "--", "sh", "-c", "echo $PORTS"]);
    assert!(done.code == 0 && done.out.contains(','), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_detached_task_leaves_nothing_and_holds_no_drain() {
    let Some(cluster) = Cluster::quick() else { return };
    let name = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    let done = cluster.run(&["--detach", "--name", "x", "--", "sleep", "0.5"]);
    assert_eq!(done.code, 0, "{done:?}");
    wait_until("its framework goes with it", || {
        cluster.status()["frameworks"].as_array().is_some_and(Vec::is_empty)
    });
    assert_eq!(cluster.task("x")["state"], "finished");
    // It ignores being asked to end, so that the drain has something to wait for.
    let deaf = "trap '' TERM; echo ready; while :; do sleep 0.1; done";
    let line = ["--detach", "--name", "y", "--grace", "3s", "--", "sh", "-c", deaf];
    let done = cluster.run(&line);
    assert_eq!(done.code, 0, "{done:?}");
    wait_until("the task is ready", || cluster.headroom(&["logs", "y"]).out.contains("ready"));
    let done = cluster.headroom(&["drain", &name, "--wait"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.out.contains("is drained") && done.err.contains("y ("), "{done:?}");
    cluster.wait_until_empty();
}
