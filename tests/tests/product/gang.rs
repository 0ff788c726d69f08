//! `headroom gang`: several tasks that start together and end together.

use std::collections::BTreeSet;

use headroom_tests::{Cluster, Settings, Started, can_run, wait_until};
use nix::sys::signal::Signal;

/// More CPUs than the machine has, so that four tasks fit.
const FOUR_CPUS: &str = "cpus = 4.0\nmemory_mib = 4096.0\n";

fn cluster() -> Option<Cluster> {
    can_run().then(|| Cluster::up(&Settings::quick().agent(FOUR_CPUS)))
}

#[test]
fn each_task_knows_its_rank_and_all_hosts() {
    let Some(cluster) = cluster() else { return };
    let line =
        "echo $RANK/$WORLD_SIZE $LOCAL_RANK $MASTER_PORT $HEADROOM_GANG_HOSTS $(cat hostfile)";
    let gang = ["gang", "-n", "3", "--memory", "64MiB", "--hostfile", "--", "sh", "-c", line];
    let done = cluster.headroom(&gang);
    assert_eq!(done.code, 0, "{done:?}");
    let mut lines: Vec<_> = done.out.lines().map(|line| line.split(' ').collect()).collect();
    lines.sort_by_key(|words: &Vec<&str>| words[0]);
    assert_eq!(lines.len(), 3, "{done:?}");
    let mut hosts = BTreeSet::new();
    for (rank, words) in lines.iter().enumerate() {
        assert_eq!(words[..3], [&format!("[{rank}]"), &format!("{rank}/3"), &rank.to_string()]);
        assert!(words[4].starts_with(&format!("127.0.0.1:{},", words[3])), "{words:?}");
        assert_eq!(words[5..], ["127.0.0.1", "slots=3"]);
        hosts.extend(words[4].split(','));
    }
    assert_eq!(hosts.len(), 3, "each has a port of its own: {hosts:?}");
    cluster.wait_until_empty();
}

#[test]
fn the_first_failure_ends_all_and_gives_the_exit_code() {
    let Some(cluster) = cluster() else { return };
    let line = "[ $RANK = 1 ] && exit 7; exec sleep 1000";
    let done = cluster.headroom(&["gang", "-n", "3", "--memory", "64MiB", "--", "sh", "-c", line]);
    assert_eq!(done.code, 7, "{done:?}");
    assert!(done.err.contains("rank 1 failed with exit code 7"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_gang_starts_again_after_a_failure() {
    let Some(cluster) = cluster() else { return };
    let mark = cluster.workspace.path().join("failed-once").display().to_string();
    let line = "[ $RANK = 0 ] && ! [ -e $1 ] && touch $1 && exit 3; echo done";
    let gang = ["gang", "-n", "2", "--memory", "64MiB", "--max-restarts", "1", "--", "sh", "-c"];
    let done = cluster.headroom(&[&gang[..], &[line, "sh", &mark]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    let lines: BTreeSet<_> = done.out.lines().collect();
    assert!(lines.contains("[0] done") && lines.contains("[1] done"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_gang_waits_for_all_its_places() {
    let Some(cluster) = cluster() else { return };
    let other = cluster.run_named("other", &["--", "sleep", "1000"]);
    let gang = ["gang", "--name", "job", "-n", "4", "--memory", "64MiB", "--", "echo", "here"];
    let waiting = cluster.start(&gang);
    wait_until("it says which task is missing", || {
        waiting.err().contains("3 would fit now, job-3 does not")
    });
    assert_eq!(waiting.out(), "");
    let smaller = cluster.headroom(&[&["gang", "-n", "4", "--min", "2"], &gang[5..]].concat());
    assert_eq!((smaller.code, smaller.out.lines().count()), (0, 3), "{smaller:?}");
    other.signal(Signal::SIGINT);
    let _ = other.done();
    let done = waiting.done();
    assert_eq!((done.code, done.out.lines().count()), (0, 4), "{done:?}");

    let large = cluster.start(&["gang", "-n", "5", "--memory", "64MiB", "--", "true"]);
    wait_until("it says that it is too large", || large.err().contains("can never start"));
    large.signal(Signal::SIGINT);
    assert_eq!(large.done().code, 130);
}

#[test]
fn ctrl_c_ends_all_tasks() {
    let Some(cluster) = cluster() else { return };
    let line = "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done";
    let gang = cluster.start(&["gang", "-n", "2", "--memory", "64MiB", "--", "sh", "-c", line]);
    wait_until("both run", || gang.out().matches("ready").count() == 2);
    gang.signal(Signal::SIGINT);
    let done = gang.done();
    assert_eq!(done.code, 143, "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn a_signal_for_the_program_reaches_every_rank() {
    let Some(cluster) = cluster() else { return };
    let line = "trap 'echo saved; exit 0' USR1; echo ready; while :; do sleep 0.1; done";
    let gang = cluster.start(&["gang", "-n", "2", "--memory", "64MiB", "--", "sh", "-c", line]);
    wait_until("both are ready", || gang.out().matches("ready").count() == 2);
    gang.signal(Signal::SIGUSR1);
    let done = gang.done();
    assert_eq!((done.code, done.out.matches("saved").count()), (0, 2), "{done:?}");
}

#[test]
fn a_queued_gang_has_dependencies_a_hostfile_pmi_and_results() {
    let Some(cluster) = cluster() else { return };
    let dir = cluster.workspace.path();
    let in_workspace = |flags: &str, script| {
        let mut command = cluster.command(&flags.split(' ').collect::<Vec<_>>());
        command.args(["-m", "32MiB", "--", "sh", "-c", script]).current_dir(dir);
        let done = Started::new(command, dir).done();
        assert_eq!(done.code, 0, "{done:?}");
    };
    in_workspace("run --queue --name first", "true");
    let script = "test -n \"$PMI_PORT\" && cp hostfile hosts";
    in_workspace(
        "gang --name later -n 9 --min 2 --hostfile --after first --retries 1 -o hosts --wait",
        script,
    );
    let fetched = cluster.headroom(&[
        "job",
        "fetch",
        "later",
        &dir.join("later").to_string_lossy(),
        "--json",
    ]);
    assert_eq!((fetched.code, fetched.json()["fetched"].as_u64()), (0, Some(4)), "{fetched:?}");

    in_workspace("gang --name now -n 2 -o model", "test $RANK = 1 || echo trained > model");
    assert_eq!(std::fs::read_to_string(dir.join("now/0/model")).expect("a result"), "trained\n");
}
