//! The agent is killed and comes back: tasks never notice, and no outcome is lost.

use headroom_test_support::skip;
use std::{collections::BTreeMap, fs, path::Path, process::Command, thread::sleep, time::Duration};

use headroom_proto::v1::{FrameworkInfo, Resources, TaskState};
use headroom_tests::{
    Cluster, Daemon, Framework, Settings, Workspace, can_run, program, task, wait_until,
};
use nix::sys::signal::Signal;

/// Runs until the file `go` is in its sandbox, then ends with code 5.
const WAITS: &str = "echo ready; while [ ! -e go ]; do sleep 0.05; done; exit 5";

fn let_go(cluster: &Cluster) {
    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    fs::write(output.with_file_name("go"), "").expect("go");
}

#[test]
fn a_task_runs_on_is_adopted_and_its_outcome_is_told() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
    wait_until("the task is ready", || run.out().contains("ready"));
    let before = cluster.workspace.cgroups.pids_by_container();
    let (id, pids) = before.iter().next().expect("a container");

    cluster.kill_agent();
    sleep(Duration::from_millis(500));
    let still = || cluster.workspace.cgroups.pids_by_container();
    // Its shell lasts; each `sleep` is a new process.
    assert!(!still()[id].is_disjoint(pids), "the task ended with its agent: {:?}", still());

    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("one", "running");
    let still = cluster.workspace.cgroups.pids_by_container();
    assert!(!still[id].is_disjoint(pids), "it was not adopted: {still:?}");
    assert_eq!(still.len(), 1, "nothing was started again: {still:?}");
    // It is measured again.
    wait_until("the memory usage is reported", || {
        cluster.task("one")["used"]["memory_mib"].is_number()
    });

    let_go(&cluster);
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (5, "ready\n"), "{done:?}");
    cluster.wait_until_empty();
}

/// A task in a frozen group is started, and gets no further than that.
#[test]
fn a_start_in_progress_is_told_by_the_next_agent_when_it_succeeds() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let runs = vec![cluster.run_named("first", &["--", "sleep", "1000"])];
    let Some(own) = cluster.workspace.cgroups.container_file(&["cgroup.freeze"]) else {
        return skip!("there is no cgroup v2 tree to freeze with");
    };
    let class = own.parent().and_then(Path::parent).expect("a class").join("cgroup.freeze");
    let freeze = |frozen: &str| fs::write(&class, frozen).expect("frozen or thawed");
    let start = |cluster: &Cluster, name: &str, tasks: usize| {
        let line = ["run", "--cpus", "0.1", "--memory", "64MiB", "--name", name, "--", "sleep"];
        let run = cluster.start(&[&line[..], &["1000"]].concat());
        wait_until("its process is in its group", || {
            let found = cluster.workspace.cgroups.pids_by_container();
            found.len() == tasks && found.values().all(|pids| !pids.is_empty())
        });
        run
    };
    // It starts after the agent is back.
    freeze("1");
    let mut runs = runs;
    runs.push(start(&cluster, "second", 2));
    cluster.wait_for_state("second", "staging");
    cluster.kill_agent();
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("second", "staging");
    freeze("0");
    cluster.wait_for_state("second", "running");
    // It starts while nobody looks.
    freeze("1");
    runs.push(start(&cluster, "third", 3));
    cluster.kill_agent();
    freeze("0");
    sleep(Duration::from_millis(500));
    cluster.start_agent(&settings, &[]);
    cluster.wait_for_state("third", "running");
    for run in runs {
        run.signal(Signal::SIGINT);
        let _ = run.done();
    }
    cluster.wait_until_empty();
}

#[test]
fn an_exit_without_an_agent_is_reported_with_its_true_code() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--", "sh", "-c", WAITS]);
    wait_until("the task is ready", || run.out().contains("ready"));
    cluster.kill_agent();
    let_go(&cluster);
    wait_until("the task ends", || cluster.workspace.cgroups.task_pids().is_empty());
    cluster.start_agent(&settings, &[]);
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (5, "ready\n"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
fn recover_kill_ends_what_runs_and_says_so() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--no-requeue", "--", "sleep", "1000"]);
    cluster.kill_agent();
    cluster.start_agent(&settings, &["--recover", "kill"]);
    let done = run.done();
    assert_eq!(done.code, 143, "{done:?}");
    assert!(done.err.contains("--recover kill"), "{done:?}");
    cluster.wait_until_empty();
    // The agent itself is well.
    assert_eq!(cluster.run(&["--", "true"]).code, 0);
}

/// The forecasts also survive a restart. With a damaged file they start without data.
#[test]
fn its_forecasts_are_kept_and_damage_is_said_once() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick().agent("cpus = 64.0\nforecast_horizon_s = 3\n");
    let mut cluster = Cluster::start_separately(&settings);
    let lends = |cluster: &Cluster| {
        wait_until("it lends", || cluster.node()["lendable"]["cpus"].as_f64() > Some(4.0));
    };
    lends(&cluster);
    cluster.stop_agent();
    let document = cluster.workspace.state().join("agent/forecast.json");
    assert!(document.exists());
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    assert!(cluster.agent().log().contains("loaded forecasts from"), "{}", cluster.agent().log());
    lends(&cluster);

    cluster.kill_agent();
    fs::write(&document, "{\"version\":1,\"node\":").expect("damaged");
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    let log = cluster.agent().log();
    assert_eq!(log.matches("was quarantined").count(), 1, "{log}");
    assert!(document.with_file_name("forecast.json.bad").exists());
    lends(&cluster);
}

#[test]
fn a_stray_container_is_ended_at_the_restart() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let run = cluster.run_named("one", &["--no-requeue", "--", "sleep", "1000"]);
    cluster.kill_agent();
    let documents = cluster.workspace.state().join("agent/meta/containers");
    fs::remove_dir_all(&documents).expect("the documents are there");
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_empty();
    // Its framework hears that nobody can tell how it ended.
    assert_eq!(run.done().code, 125);
}

/// A6: it killed all tasks of the first.
#[test]
fn a_second_agent_in_the_same_cgroups_refuses_to_start_and_ends_nothing() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&Settings::quick());
    let run = cluster.run_named("one", &["--", "sleep", "1000"]);
    let before = cluster.workspace.cgroups.pids_by_container();
    let refused = |cluster: &Cluster| {
        let mut command = program("headroom agent");
        command.arg("--state-dir").arg(cluster.workspace.path().join("other"));
        command.args(["--cgroup-parent", cluster.workspace.cgroups.parent(), "--listen", ""]);
        let mut second = Daemon::start(command, &cluster.workspace.path().join("second.log"));
        assert_ne!(second.wait(), 0);
        let owner = cluster.workspace.state().join("agent").display().to_string();
        assert!(second.log().contains(&owner), "{}", second.log());
        assert_eq!(cluster.workspace.cgroups.pids_by_container(), before);
    };
    refused(&cluster);
    // Its tasks outlive the first agent, and are still its own.
    cluster.kill_agent();
    refused(&cluster);
    run.signal(Signal::SIGINT);
}

/// F24: launches that the agent's death cut off were reported gone and never ran.
#[tokio::test(flavor = "multi_thread")]
async fn launches_that_an_agent_s_death_cuts_off_run_exactly_once() {
    const TASKS: usize = 40;
    if !can_run() {
        return;
    }
    // On an emulated machine an agent can take longer to start than the default timeout.
    let settings = Settings::quick().agent("cpus = 64.0\n").allocator("agent_timeout = \"10m\"\n");
    let mut cluster = Cluster::start_separately(&settings);
    let info = FrameworkInfo { name: "witness".into(), ..Default::default() };
    let mut framework = Framework::subscribe(cluster.address(), info).await.expect("in");
    let witness = cluster.workspace.write("witness", "");
    let resources = Resources { cpus: 0.1, memory_mib: 16.0, ..Default::default() };
    let names: Vec<_> = (0..TASKS).map(|number| format!("w{number}")).collect();
    let tasks = names.iter().map(|name| {
        task(name, resources.clone(), &format!("echo {name} >> {}", witness.display()))
    });
    let offer = framework.offer(TASKS as f64 * 0.1).await;
    framework.accept(&offer, tasks.collect()).await.expect("launched");
    // Some have started, most have not.
    for _ in 0..3 {
        sleep(Duration::from_millis(100));
        cluster.kill_agent();
        cluster.start_agent(&settings, &[]);
        cluster.wait_until_connected();
    }
    let mut ends = BTreeMap::new();
    while ends.len() < TASKS {
        let status = framework.update().await;
        if status.state > TaskState::Killing.into() {
            ends.insert(status.task_id.clone(), status.state());
        }
    }
    let written = fs::read_to_string(&witness).expect("a witness");
    let mut ran: Vec<_> = written.lines().collect();
    ran.sort_unstable();
    let mut names: Vec<_> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    assert_eq!(ran, names, "{ends:?}");
    assert!(ends.values().all(|state| *state == TaskState::Finished), "{ends:?}");
    cluster.wait_until_empty();
}

/// The name of each child of a process.
fn children(parent: i32) -> Vec<(i32, String)> {
    let all = fs::read_dir("/proc").expect("proc").flatten();
    let child = |entry: fs::DirEntry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let (start, rest) = stat.rsplit_once(") ")?;
        let (pid, name) = start.split_once(" (")?;
        let is_child = rest.split(' ').nth(1)?.parse() == Ok(parent);
        is_child.then_some((pid.parse().ok()?, name.to_owned()))
    };
    all.filter_map(child).collect()
}

/// As process 1 of a container, an agent becomes the parent of processes that it never started.
#[test]
fn process_1_leaves_no_defunct_processes() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let mut command = Command::new("unshare");
    command.args(["--pid", "--fork", "--kill-child", "sh", "-c"]);
    // The inner shell ends before `sleep`.
    command.arg("sh -c 'sleep 0.5 &'; exec \"$@\"").arg("sh");
    command
        .arg(program("headroom").get_program())
        .args(["agent", "--state-dir"])
        .arg(workspace.state());
    command.args(["--cgroup-parent", workspace.cgroups.parent(), "--listen", "", "--ebpf", "off"]);
    let outer = Daemon::start(command, &workspace.path().join("agent.log"));
    wait_until("the agent runs", || outer.log().contains("measurement mode"));
    let (first, _) = children(outer.pid()).remove(0);
    wait_until("the orphan is gone", || children(first).iter().all(|(_, name)| name != "sleep"));
}
