//! Limits are enforced, and a task that exceeds one ends with the right reason.

mod disk_guard;

use std::{
    collections::BTreeSet,
    fs,
    os::unix::process::CommandExt as _,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use headroom_proto::v1::{FrameworkInfo, Resources, TaskState};
use headroom_tests::{Cluster, Framework, Settings, Workspace, can_run, task, wait_until};
use nix::{
    sys::{
        resource::{Resource, setrlimit},
        signal::{Signal, kill},
    },
    unistd::Pid,
};

#[test]
fn exceeding_the_memory_limit_and_a_kill_have_different_reasons() {
    let Some(cluster) = Cluster::quick() else { return };
    // `tail` keeps the last line in memory, and /dev/zero is one endless line.
    let done = cluster.run(&["--name", "hog", "--", "tail", "/dev/zero"]);
    assert_eq!(done.code, 137, "{done:?}");
    assert!(done.err.contains("memory limit"), "{done:?}");
    let task = cluster.task("hog");
    assert_eq!((&task["state"], &task["reason"]), (&"failed".into(), &"memory_limit".into()));

    let run = cluster.run_named("shot", &["--", "sleep", "1000"]);
    let pids = cluster.task_pids();
    kill(Pid::from_raw(*pids.first().expect("a process")), Signal::SIGKILL).expect("killed");
    let done = run.done();
    assert_eq!(done.code, 137, "{done:?}");
    assert!(!done.err.contains("memory limit"), "{done:?}");
    assert_eq!(cluster.task("shot")["reason"], "command_failed");
    cluster.wait_until_empty();
}

#[test]
fn a_memory_limit_above_the_request_is_enforced() {
    let Some(cluster) = Cluster::quick() else { return };
    let line =
        ["--limit-memory", "512MiB", "--", "sh", "-c", "head -c 150M /dev/zero | tail | wc -c"];
    let done = cluster.run(&line);
    assert_eq!((done.code, done.out.trim()), (0, "157286400"), "{done:?}");
}

#[test]
fn a_cpu_limit_is_enforced() {
    let Some(cluster) = Cluster::quick() else { return };
    let limit = ["--cpus", "0.2", "--limit-cpus", "0.2"];
    let busy = ["--", "sh", "-c", "while :; do :; done"];
    let run = cluster.run_named("busy", &[&limit[..], &busy[..]].concat());
    let file = cluster.workspace.cgroups.container_file(&["cpuacct.usage", "cpu.stat"]);
    let file = file.expect("the kernel's account");
    wait_until("the task is throttled", || {
        let busy = cluster.task("busy");
        let is_throttled = busy["throttled_ms"].as_f64() > Some(0.0);
        assert!(!is_throttled || busy["wait_p99_ms"].is_null(), "it waits for nobody: {busy}");
        is_throttled
    });
    let (began, before) = (Instant::now(), usage_ns(&file));
    sleep(Duration::from_secs(3));
    let (took, used) = (began.elapsed(), usage_ns(&file) - before);
    let cpus = used as f64 / took.as_nanos() as f64;
    // The quota's periods of 100 ms do not align with the three seconds.
    assert!(cpus < 0.23, "it uses {cpus} CPUs and may use 0.2");
    // One step is short: it may have the quota of one period more, or less if the CPUs are busy.
    wait_until("the reported usage is about the limit", || {
        let reported = cluster.task("busy")["used"]["cpus"].as_f64();
        reported.is_some_and(|cpus| (0.05..0.35).contains(&cpus))
    });
    run.signal(Signal::SIGINT);
    let _ = run.done();
    cluster.wait_until_empty();
}

/// CPU time from `cpuacct.usage`, or from `cpu.stat` of cgroup v2.
fn usage_ns(file: &std::path::Path) -> u64 {
    let text = fs::read_to_string(file).expect("readable");
    let micros = text.lines().find_map(|line| line.strip_prefix("usage_usec "));
    match micros {
        Some(micros) => micros.parse::<u64>().expect("a number") * 1_000,
        None => text.trim().parse().expect("a number"),
    }
}

/// A node runs hundreds of tasks with as few descriptors as the strictest systems allow, and passes its soft bound on.
#[tokio::test]
async fn few_descriptors_are_enough_for_many_tasks() {
    if !can_run() {
        return;
    }
    const TASKS: usize = 300;
    let workspace = Workspace::new();
    let state = workspace.state();
    let bound = |mut command: Command| {
        let lower = || Ok(setrlimit(Resource::RLIMIT_NOFILE, 900, 1_024)?);
        // SAFETY: only a system call between fork and exec.
        unsafe { command.pre_exec(lower) };
        command
    };
    // The tasks request more than a small machine offers, and use little of it.
    let settings = Settings::quick().agent("memory_mib = 2048\n");
    let cluster = Cluster::up_with(&settings, workspace, state, bound);
    let info = FrameworkInfo { name: "many".into(), ..Default::default() };
    let mut framework = Framework::subscribe(cluster.address(), info).await.expect("subscribed");
    let offer = framework.offer(0.5).await;
    let each = Resources { cpus: 0.001, memory_mib: 4.0, ..Default::default() };
    let tasks = (0..TASKS).map(|at| task(&format!("t{at}"), each.clone(), "exec sleep 1000"));
    framework.accept(&offer, tasks.collect()).await.expect("accepted");
    let mut running = BTreeSet::new();
    while running.len() < TASKS {
        let reported = framework.update().await;
        assert_eq!(reported.state(), TaskState::Running, "{reported:?}");
        running.insert(reported.task_id);
    }
    let said = tokio::task::spawn_blocking(move || {
        let done = cluster.run(&["--", "sh", "-c", "ulimit -Sn"]);
        (done, cluster)
    });
    let (done, _cluster) = said.await.expect("run");
    assert_eq!((done.code, done.out.trim()), (0, "900"), "{done:?}");
}
