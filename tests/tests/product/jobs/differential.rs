//! How a task is launched changes nothing about it: the same random tasks run alone, in batches and in the foreground.

use super::{SMALL, exit_code, in_workspace, inspect};
use headroom_tests::{Cluster, Json, Settings, can_run, get_json};
use serde_json::json;

const TASKS: usize = 240;
/// Prints the task's limits and what it has besides its sandbox's usual files.
const PREAMBLE: &str =
    "ulimit -n; ulimit -c; umask; cat /proc/self/oom_score_adj; nproc; ls; touch left-behind";
/// A task that succeeds at once lets the next ones share a launch.
const BEHAVIOURS: [&str; 8] = [
    "exit 3",
    "kill -SEGV $$",
    "exec tail /dev/zero",
    "tail /dev/zero 2> /dev/null | cat",
    "echo complaint >&2",
    "sleep 1000 & true",
    "exec sleep 1000",
    "exec no-such-program 2> /dev/null",
];

/// Each behaviour once, at a seeded place among tasks that only succeed.
fn random_tasks() -> Vec<&'static str> {
    let mut state: u64 =
        std::env::var("PROPTEST_RNG_SEED").ok().and_then(|it| it.parse().ok()).unwrap_or(1);
    let mut tasks = vec!["true"; TASKS];
    for (slot, behaviour) in BEHAVIOURS.into_iter().enumerate() {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        tasks[40 + slot * 20 + (state >> 33) as usize % 20] = behaviour;
    }
    tasks
}

/// What the commands say of a task, without its name, times and IDs.
fn answers(cluster: &Cluster, task: &str) -> Json {
    let code = exit_code(cluster, task);
    let record = &inspect(cluster, task)["tasks"][0];
    let attempts = record["attempts"].as_array().expect("attempts");
    let history = cluster.headroom(&["job", "history", task, "--json"]).json();
    let logs = cluster.headroom(&["logs", task]);
    let why = cluster.headroom(&["why", task]).out;
    let cause = ["memory", "succeeded", "time", "signal"]
        .map(|word| why.lines().next().is_some_and(|it| it.contains(word)));
    let of = |record: &Json, fields: &[&str]| {
        Json::from_iter(fields.iter().map(|field| record[field].clone()))
    };
    json!({
        "code": code,
        "state": record["state"],
        "attempts": attempts.iter().map(|it| of(it, &["state", "reason", "exit_code", "signal"])).collect::<Json>(),
        "history": of(&history["tasks"][0], &["state", "reason", "exit_code", "cpus", "memory_mib"]),
        "logs": [logs.out, logs.err.replace(task, "TASK")],
        "why": cause,
    })
}

#[test]
fn tasks_have_the_same_results_limits_and_answers_however_they_are_launched() {
    let Some(settings) = can_run().then(|| Settings::quick().agent("cpus = 0.02\n")) else {
        return;
    };
    let cluster = Cluster::start_separately(&settings);
    let tasks = random_tasks();
    let script = format!("{PREAMBLE}; eval \"$1\"");
    let run = |name: &str, flags: &[&str], last: &str| {
        let command = ["--max-time", "5s", "--", "sh", "-c", &script, "sh", last];
        in_workspace(&cluster, &[&["run", "--name", name], &SMALL[..], flags, &command].concat())
    };
    let _ = cluster.workspace.write("tasks", &tasks.join("\n"));
    assert_eq!(run("array", &["--each-line", "tasks"], "{}").code, 0);
    assert_ne!(exit_code(&cluster, "array"), 0);
    let listed = get_json(cluster.address(), "/v1/jobs/array/tasks?page_size=1000");
    let launch = |at: usize| &listed["tasks"][at]["attempts"][0]["start_id"];

    let mut batched = 0;
    for (at, task) in tasks.iter().enumerate().filter(|(at, task)| **task != "true" || *at == 220) {
        batched += usize::from((0..TASKS).any(|other| other != at && launch(other) == launch(at)));
        let (alone, foreground) = (format!("alone{at}"), format!("foreground{at}"));
        assert_eq!(run(&alone, &["--queue"], task).code, 0);
        let done = run(&foreground, &[], task);
        let expected = answers(&cluster, &alone);
        assert!(
            expected["logs"][0].as_str().is_some_and(|it| it.lines().count() >= 5),
            "{expected}"
        );
        assert_eq!(answers(&cluster, &format!("array-{}", at + 1)), expected, "{task} in an array");
        assert_eq!(answers(&cluster, &foreground), expected, "{task} in the foreground");
        assert_eq!(
            (&json!(done.code), &json!(done.out)),
            (&expected["code"], &expected["logs"][0]),
            "{task}"
        );
    }
    assert!(batched > 0, "none of them ran in a batch");
}
