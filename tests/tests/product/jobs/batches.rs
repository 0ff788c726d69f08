//! Short tasks of an array share launches. Users must not notice.

use super::{exit_code, in_workspace, inspect, wait_for_state};
use headroom_test_support::needs;
use headroom_tests::{Cluster, Json, Settings, can_run, get_json, wait_until};
use std::{collections::BTreeSet, fs};

const TASKS: usize = 600;

/// A cluster on which two tasks run at a time.
fn start() -> Option<(Cluster, Settings)> {
    let settings = can_run().then(|| Settings::quick().agent("cpus = 0.02\n"))?;
    Some((Cluster::start_separately(&settings), settings))
}

/// Each task notes that it runs, prints its index, writes it to a file, and then does `more`.
fn submit(cluster: &Cluster, flags: &str, more: &str) {
    let ran = cluster.workspace.write("ran", "");
    let script = format!(
        "i=$HEADROOM_INDEX; echo $i >> {}; echo $i; echo $i > $HOME/out; {more}",
        ran.display()
    );
    super::submit(cluster, "many", &format!("--array 1-{TASKS} --output out {flags}"), &script);
}

fn ran(cluster: &Cluster) -> Vec<usize> {
    let text = fs::read_to_string(cluster.workspace.path().join("ran")).expect("a file");
    let mut indices: Vec<_> = text.lines().filter_map(|line| line.parse().ok()).collect();
    indices.sort_unstable();
    indices
}

/// The attempts of all tasks. Some of them have shared a launch.
fn attempts(cluster: &Cluster) -> Vec<Json> {
    let listed = get_json(cluster.address(), "/v1/jobs/many/tasks?page_size=1000");
    let tasks = listed["tasks"].as_array().expect("tasks").iter();
    let all: Vec<_> =
        tasks.flat_map(|it| it["attempts"].as_array().expect("a list").clone()).collect();
    let launches: BTreeSet<_> = all.iter().map(|it| it["start_id"].to_string()).collect();
    assert!(launches.len() < all.len(), "no batch was launched");
    all
}

#[test]
fn each_task_has_its_own_result_output_files_and_usage() {
    let Some((cluster, _)) = start() else { return };
    // Batches overtake each other, and the job has the exit code of its first failure.
    let go = cluster.workspace.path().join("go");
    let second = format!("until [ -e {} ]; do sleep 0.1; done; exec tail /dev/zero", go.display());
    submit(
        &cluster,
        "",
        &format!("case $i in 200) exit 7;; 300) {second};; 400) sleep 1000 & ;; esac"),
    );
    assert_eq!(exit_code(&cluster, "many-200"), 7);
    fs::write(go, "").expect("a file");
    assert_eq!(exit_code(&cluster, "many"), 7);
    assert_eq!(ran(&cluster), Vec::from_iter(1..=TASKS));
    let codes = ["199", "200", "201", "300", "301", "400"];
    assert_eq!(codes.map(|it| exit_code(&cluster, &format!("many-{it}"))), [0, 7, 0, 137, 0, 0]);
    let attempts = attempts(&cluster);
    assert_eq!(attempts.len(), TASKS);
    assert!(attempts.iter().all(|it| it["cpu_seconds"].as_f64().is_some_and(|it| it > 0.0)));
    let output = cluster.headroom(&["job", "logs", "many"]).out;
    assert!(
        (1..=TASKS).all(|it| output.contains(&format!("==> many-{it} <==\n{it}\n"))),
        "{output}"
    );
    assert_eq!(in_workspace(&cluster, &["job", "fetch", "many-250", "got"]).code, 0);
    assert_eq!(
        fs::read_to_string(cluster.workspace.path().join("got/out")).expect("a file"),
        "250\n"
    );
    let history = || cluster.headroom(&["job", "history", "many", "--json", "-n", "1000"]).json();
    wait_until("all are in the history", || {
        history()["tasks"].as_array().map(Vec::len) == Some(TASKS)
    });
    cluster.wait_until_empty();
}

#[test]
fn files_that_a_task_leaves_in_memory_do_not_count_against_the_next_one() {
    let Some((cluster, _)) = start() else { return };
    let tmpfs = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let write = format!("head -c 5M /dev/zero > {}/$i", tmpfs.path().display());
    submit(&cluster, "", &format!("case $i in 2[01]?) {write};; esac"));
    assert_eq!(exit_code(&cluster, "many"), 0);
    assert_eq!(attempts(&cluster).len(), TASKS);
}

#[test]
fn each_task_finds_its_input_files_and_nothing_else() {
    needs!(Git);
    let Some((cluster, _)) = start() else { return };
    fs::create_dir(cluster.workspace.path().join("in")).expect("a folder");
    for name in ["a", "b", "c", "d", "e", "f"] {
        let _ = cluster.workspace.write(&format!("in/{name}"), name);
    }
    let more = "echo $(stat -c %a .) * $(cat a b c)
        case $((i % 40)) in 5) echo >> a;; 15) rm b;; 25) mkdir more;; 35) chmod 755 .;; esac";
    submit(&cluster, "--dir in", more);
    assert_eq!(exit_code(&cluster, "many"), 0);
    assert_eq!(attempts(&cluster).len(), TASKS);
    let expected = |it| format!("==> many-{it} <==\n{it}\n700 a b c d e f out abc\n");
    let output = cluster.expect_success(&["job", "logs", "many"]);
    assert_eq!(output, String::from_iter((1..=TASKS).map(expected)));
    assert_eq!(in_workspace(&cluster, &["job", "fetch", "many", "got"]).code, 0);
    for index in 1..=TASKS {
        let result = cluster.workspace.path().join(format!("got/{index}/out"));
        assert_eq!(fs::read_to_string(result).expect("a file"), format!("{index}\n"));
    }
    assert_eq!(cluster.sandbox_file("c"), None);
}

#[test]
fn a_long_task_among_short_ones_is_seen_entered_and_killed_alone() {
    let Some((mut cluster, settings)) = start() else { return };
    submit(&cluster, "", "if [ $i = 200 ]; then exec sleep 1000; fi");
    wait_until("the others have finished", || {
        inspect(&cluster, "many")["counts"]["succeeded"] == TASKS - 1
    });
    assert_eq!(cluster.task("many-200")["state"], "running");
    assert_eq!(inspect(&cluster, "many-200")["tasks"][0]["state"], "running");
    // Once it has slept for long enough, that is named.
    let why = cluster.headroom(&["why", "many-200"]).out;
    assert!(why.contains("many-200 does not wait") || why.contains("many-200 runs on"), "{why}");
    let page = get_json(cluster.address(), "/page/tasks").to_string();
    assert!(page.contains("\"many-200\"") && !page.contains(".batch"), "{page}");
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    wait_until("it is seen again", || cluster.headroom(&["logs", "many-200"]).out == "200\n");
    assert_eq!(cluster.expect_success(&["exec", "many-200", "cat", "out"]), "200\n");
    cluster.expect_success(&["kill", "many-200"]);
    assert_eq!(wait_for_state(&cluster, "many", "cancelled")["counts"]["cancelled"], 1);
    assert_eq!((exit_code(&cluster, "many-200"), attempts(&cluster).len()), (143, TASKS));
    assert_eq!(ran(&cluster), Vec::from_iter(1..=TASKS));
}

#[test]
fn no_task_runs_twice_or_is_skipped_when_the_daemons_are_killed() {
    let Some((mut cluster, settings)) = start() else { return };
    submit(&cluster, "--retries 1", "if [ $i = 333 ]; then exit 3; fi");
    for count in [100, 200, 300, 400] {
        wait_until("more have run", || ran(&cluster).len() >= count);
        if count % 200 == 0 {
            cluster.kill_allocator();
            cluster.start_allocator(&settings);
        } else {
            cluster.kill_agent();
            cluster.start_agent(&settings, &[]);
        }
    }
    assert_eq!(exit_code(&cluster, "many"), 3);
    assert_eq!(ran(&cluster), Vec::from_iter((1..=333).chain(333..=TASKS)));
    let attempts = attempts(&cluster);
    assert_eq!(
        attempts.iter().filter(|it| it["state"] == "TASK_STATE_FINISHED").count(),
        TASKS - 1
    );
}

#[test]
fn no_task_starts_after_the_answer_that_it_is_cancelled() {
    let Some((cluster, _)) = start() else { return };
    submit(&cluster, "", "true");
    let mut cancelled = Vec::new();
    for count in [50, 150, 250, 350] {
        wait_until("more have run", || ran(&cluster).len() >= count);
        let index = ran(&cluster).last().expect("a task") + 20;
        let path = format!("/v1/jobs/many-{index}");
        let _ = super::api::post(&cluster, &format!("{path}/cancel"), "", &serde_json::json!({}));
        let is_cancelled =
            get_json(cluster.address(), &path)["task"]["state"] == "JOB_STATE_CANCELLED";
        cancelled.extend((is_cancelled && !ran(&cluster).contains(&index)).then_some(index));
    }
    let _ = exit_code(&cluster, "many");
    assert!(ran(&cluster).iter().all(|index| !cancelled.contains(index)), "{cancelled:?}");
    let counts = &inspect(&cluster, "many")["counts"];
    assert!(counts["succeeded"].as_u64() >= Some(TASKS as u64 - 4), "{counts}");
}
