//! `headroom run --restart` and `--retries`: the allocator starts tasks again, and nobody else has to be there.

use headroom_tests::{Cluster, Settings, can_run, wait_for, wait_until};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{collections::BTreeSet, fs, path::Path, time::UNIX_EPOCH};

const SMALL: [&str; 7] = ["run", "--detach", "--cpus", "0.1", "--memory", "32MiB", "--name"];

fn start(cluster: &Cluster, flags: &[&str], script: &str) {
    let done = cluster.headroom(&[&SMALL[..], flags, &["--", "sh", "-c", script]].concat());
    assert_eq!(done.code, 0, "{done:?}");
}

fn starts(record: &Path) -> usize {
    fs::read_to_string(record).unwrap_or_default().lines().count()
}

fn wait_for_starts(record: &Path, count: usize) {
    wait_until(&format!("start {count}"), || starts(record) >= count);
    assert_eq!(starts(record), count);
}

fn kill_all(pids: &BTreeSet<i32>) {
    for pid in pids {
        kill(Pid::from_raw(*pid), Signal::SIGKILL).expect("the task's process");
    }
}

#[test]
fn a_service_outlives_its_failures_the_allocator_and_its_node() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick().allocator("agent_timeout = \"2s\"\n");
    let mut cluster = Cluster::start_separately(&settings);
    let record = cluster.workspace.path().join("starts");
    let script = format!("echo $PORT0 >> {}; exec sleep 1000", record.display());
    start(&cluster, &["web", "--restart", "--ports", "1"], &script);
    wait_for_starts(&record, 1);
    kill_all(&cluster.task_pids());
    wait_for_starts(&record, 2);

    let pids = cluster.task_pids();
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.wait_for_state("web", "running");
    assert_eq!(cluster.task_pids(), pids, "it goes on");
    kill_all(&pids);
    wait_for_starts(&record, 3);

    cluster.kill_agent();
    cluster.wait_for_state("web", "waiting");
    cluster.start_agent(&settings, &[]);
    wait_for_starts(&record, 4);
    wait_until("one instance is left", || cluster.task_pids().len() == 1);
    let ports = fs::read_to_string(&record).expect("the record");
    assert!(ports.lines().all(|port| port.parse::<u16>().is_ok()), "{ports}");

    cluster.wait_for_state("web", "running");
    assert_eq!(cluster.headroom(&["kill", "web"]).code, 0);
    cluster.wait_for_state("web", "killed");
    has_no_framework(&cluster);
    assert_eq!(starts(&record), 4);
}

fn has_no_framework(cluster: &Cluster) {
    wait_until("its framework has ended", || {
        let reported = cluster.headroom(&["frameworks", "--json"]);
        reported.code == 0 && reported.json()["frameworks"].as_array().is_some_and(Vec::is_empty)
    });
}

#[test]
fn an_array_runs_once_for_each_number_whoever_dies() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&Settings::quick());
    let record = cluster.workspace.path().join("numbers");
    let script = format!("echo $HEADROOM_INDEX >> {}; test $HEADROOM_INDEX != 7", record.display());
    start(&cluster, &["many", "--array", "1-60"], &script);
    wait_until("some have run", || starts(&record) >= 10);
    cluster.kill_allocator();
    cluster.start_allocator(&Settings::quick());
    has_no_framework(&cluster);
    let text = fs::read_to_string(&record).expect("the record");
    let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=60).collect::<Vec<_>>());
    assert_eq!(cluster.wait_for_state("many-7", "failed")["exit_code"], 1);
}

#[test]
fn a_task_starts_once_a_whole_array_has_ended_well() {
    let Some(cluster) = Cluster::quick() else { return };
    let path = |name: &str| cluster.workspace.path().join(name);
    let (parts, sum) = (path("parts"), path("sum"));
    let wait = format!("until test -e {}; do sleep 0.1; done", path("go").display());
    let part = format!("{wait}; sleep 0.3; echo $HEADROOM_INDEX >> {}", parts.display());
    start(&cluster, &["parts", "--array", "1-5"], &part);
    let count = format!("wc -l < {} > {}", parts.display(), sum.display());
    start(&cluster, &["sum", "--after", "parts"], &count);
    let why = cluster.headroom(&["job", "status", "sum"]);
    assert!(why.out.contains("parts has ended"), "{why:?}");
    let why = cluster.headroom(&["why", "sum"]);
    assert!(why.out.contains("sum starts once parts has succeeded"), "{why:?}");
    let _ = cluster.workspace.write("go", "");
    has_no_framework(&cluster);
    assert_eq!(fs::read_to_string(sum).expect("a sum").trim(), "5");

    // It has ended already.
    start(&cluster, &["late", "--after", "sum"], "true");
    cluster.wait_for_state("late", "finished");
    let ended = || cluster.headroom(&["job", "history", "parts", "--json"]).json()["tasks"].clone();
    wait_until("all ends are known", || ended().as_array().is_some_and(|tasks| tasks.len() == 5));
    for task in ended().as_array().expect("tasks") {
        let ran_ms = task["ended_ms"].as_u64().zip(task["started_ms"].as_u64());
        assert!(
            ran_ms.is_some_and(|(end, start)| (200..60_000).contains(&(end - start))),
            "{task}"
        );
        assert!(task["state"] == "finished" && task["cpu_seconds"].is_number(), "{task}");
    }
    let table = cluster.headroom(&["job", "history", "--csv"]);
    assert!(table.out.starts_with("task_id,state,") && table.out.contains("\nlate,finished,0,"));
    assert!(cluster.headroom(&["job", "history", "--failed"]).out.contains("nothing has failed"));

    let unknown =
        cluster.headroom(&[&SMALL[..], &["x", "--after", "never", "--", "true"]].concat());
    assert!(unknown.code != 0 && unknown.err.contains("never"), "{unknown:?}");
}

#[test]
fn a_schedule_starts_a_task_each_minute_until_it_is_stopped() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&Settings::quick());
    let record = cluster.workspace.path().join("starts");
    let script = format!("date +%s000 >> {}", record.display());
    let submitted_ms = UNIX_EPOCH.elapsed().expect("a clock").as_secs() * 1_000;
    start(&cluster, &["tick", "--cron", "* * * * *", "--time-zone", "UTC"], &script);
    let next_ms = |cluster: &Cluster| {
        cluster.headroom(&["job", "status", "tick", "--json"]).json()["tasks"][0]["next_ms"]
            .as_u64()
    };
    let due_ms = wait_for("its time is known", || next_ms(&cluster));
    assert_eq!(due_ms % 60_000, 0, "{due_ms}");
    cluster.kill_allocator();
    cluster.start_allocator(&Settings::quick());
    // A minute may have begun right after the submission, so this need not be the first start.
    let starts_ms = || -> Vec<u64> {
        let text = fs::read_to_string(&record).unwrap_or_default();
        text.lines().map(|line| line.parse().expect("a time")).collect()
    };
    wait_until("it starts at that time", || starts_ms().last() >= Some(&due_ms));
    wait_until("the next time", || next_ms(&cluster) > Some(due_ms));
    let times_ms = [vec![submitted_ms], starts_ms()].concat();
    assert!(
        times_ms.is_sorted_by(|earlier, later| earlier / 60_000 < later / 60_000),
        "it has started early or twice: {times_ms:?}"
    );
    assert_eq!(cluster.headroom(&["job", "stop", "tick"]).code, 0);
    has_no_framework(&cluster);

    let wrong = [&SMALL[..], &["x", "--cron", "0 3 * *", "--", "true"]].concat();
    let refused = cluster.headroom(&wrong);
    assert!(refused.code == 2 && refused.err.contains("minute, hour"), "{refused:?}");
}

#[test]
fn failures_are_counted_and_a_pause_can_be_ended() {
    let Some(cluster) = Cluster::quick() else { return };
    let record = |name: &str| cluster.workspace.path().join(name);
    let fails = |name: &str| format!("echo >> {}; sleep 0.2; exit 3", record(name).display());
    start(&cluster, &["job", "--retries", "1"], &fails("job"));
    wait_for_starts(&record("job"), 2);
    assert_eq!(cluster.wait_for_state("job", "failed")["exit_code"], 3);
    has_no_framework(&cluster);
    assert_eq!(starts(&record("job")), 2);

    start(&cluster, &["loop", "--restart"], &fails("loop"));
    let waits = |words: &str| cluster.headroom(&["why", "loop"]).out.contains(words);
    wait_until("it pauses", || waits("loop is failing"));
    assert_eq!(cluster.headroom(&["kill", "loop"]).code, 0);
    has_no_framework(&cluster);
}
