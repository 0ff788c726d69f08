//! Runs frameworks that use Mesos' published client libraries: pymesos, avmesos, mesos-framework
//! from npm, mesos-go, and the workflow engine Toil. The frameworks are the scripts in `tests/mesos`,
//! which check what they receive, and mesos-go's own examples. `cargo xtask test mesos` installs the
//! libraries and runs these tests.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use headroom_tests::{
    Allocators, Cluster, Docker, Done, IMAGE, Settings, Started, Workspace, can_run, free_port,
    wait_until,
};

/// Directory of the libraries, set by `cargo xtask test mesos`.
const CLIENTS: &str = "HEADROOM_MESOS_CLIENTS";

fn clients() -> PathBuf {
    env::var_os(CLIENTS).expect("cargo xtask test mesos sets it").into()
}

/// Starts a framework. Its output goes to the cluster's directory.
fn start(cluster: &Cluster, script: &str, arguments: &[&str]) -> Started {
    start_at(cluster.address(), &cluster.workspace, script, arguments)
}

/// As [`start`], with the address or URL of a master.
fn start_at(master: &str, workspace: &Workspace, script: &str, arguments: &[&str]) -> Started {
    let clients = clients();
    let is_python = Path::new(script).extension().is_some_and(|ending| ending == "py");
    let interpreter = if is_python { clients.join("venv/bin/python") } else { "node".into() };
    let mut command = Command::new(interpreter);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("mesos").join(script));
    command.arg(master).args(arguments);
    command.env("NODE_PATH", clients.join("node_modules")).env("PYTHONDONTWRITEBYTECODE", "1");
    command.current_dir(workspace.path());
    Started::new(command, workspace.path())
}

fn passes(cluster: &Cluster, script: &str, done: &Done) {
    assert_eq!(done.code, 0, "{script}: {}{}{}", done.out, done.err, cluster.agent().log());
}

/// Runs a framework until it ends, and checks that no container remains.
fn run(cluster: &Cluster, script: &str, arguments: &[&str]) {
    passes(cluster, script, &start(cluster, script, arguments).done());
    cluster.wait_until_empty();
}

fn check(script: &str) {
    if can_run() {
        run(&Cluster::up(&Settings::quick()), script, &[]);
    }
}

/// Path of a file for which the tasks wait.
fn go(cluster: &Cluster) -> String {
    cluster.workspace.path().join("go").display().to_string()
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_registers_and_asks_the_operator_api() {
    check("register.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_200_command_tasks() {
    check("commands.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_20_tasks_on_its_own_executor() {
    check("executor.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn faulty_executors_are_reported_as_in_mesos() {
    if can_run() {
        let short = Settings::quick().agent("executor_registration_timeout_s = 20\n");
        run(&Cluster::up(&short), "executor_faults.py", &[]);
    }
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_task_groups() {
    check("groups.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_gets_offers_again_after_a_decline() {
    check("decline.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_suppresses_and_revives() {
    check("suppress.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_reconciles() {
    check("reconcile.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_tears_down_its_tasks() {
    check("teardown.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn bad_calls_get_the_status_codes_of_mesos() {
    check("bad_calls.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_follows_the_leader_through_zookeeper() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let go = cluster.workspace.path().join("go").display().to_string();
    let master = cluster.zookeeper.url("headroom");
    let framework = start_at(&master, &cluster.workspace, "follow.py", &[&go]);
    wait_until("the task runs", || framework.out().contains("runs"));
    let _ = cluster.kill_leader();
    wait_until("it follows", || framework.out().contains("follows"));
    fs::write(go, "").expect("go");
    let done = framework.done();
    assert_eq!(done.code, 0, "{done:?}");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn details_of_status_updates_survive_a_restart_of_the_allocator() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let go = go(&cluster);
    let framework = start(&cluster, "facts.py", &[&go]);
    wait_until("all tasks run", || framework.out().contains("all run"));
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    fs::write(go, "").expect("a file");
    passes(&cluster, "facts.py", &framework.done());
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_gets_offers_again_after_a_drain() {
    check("drain.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_answers_inverse_offers() {
    check("maintenance.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_gets_updates_of_its_operations() {
    check("operations.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn avmesos_runs_tasks() {
    check("avmesos_tasks.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn npm_mesos_framework_runs_tasks() {
    check("mesos_framework.js");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn mesos_go_example_runs_20_tasks_on_its_own_executor() {
    if !can_run() {
        return;
    }
    let (cluster, programs) = (Cluster::up(&Settings::quick()), clients().join("go"));
    let mut scheduler = Command::new(programs.join("example-scheduler"));
    scheduler.arg("-url").arg(format!("http://{}/api/v1/scheduler", cluster.address()));
    // Without an image, the agent fetches the executor from the scheduler's own web server.
    scheduler.args(["-exec.image", "", "-executor"]).arg(programs.join("example-executor"));
    scheduler.args(["-tasks", "20", "-cpu", "0.1", "-memory", "16", "-failoverTimeout", "0s"]);
    scheduler.args(["-metrics.port", &free_port().to_string()]);
    let done = Started::new(scheduler, cluster.workspace.path()).done();
    // Its exit code is 1 in any case. It says this only when all tasks have finished.
    assert!(done.err.contains("mission accomplished"), "{done:?}{}", cluster.agent().log());
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_example_computes_squares() {
    check("../../examples/pymesos/scheduler.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn toil_runs_a_workflow() {
    check("toil/workflow.py");
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_fails_over() {
    let Some(cluster) = Cluster::quick() else { return };
    run(&cluster, "failover.py", &[&go(&cluster)]);
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_tasks_outlive_a_restart_of_the_agent() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let go = go(&cluster);
    let framework = start(&cluster, "agent_restart.py", &[&go]);
    wait_until("all tasks run", || framework.out().contains("all run"));
    let before = cluster.workspace.cgroups.pids_by_container();
    cluster.stop_agent();
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    let after = cluster.workspace.cgroups.pids_by_container();
    assert!(before.keys().eq(after.keys()), "containers before {before:?}, after {after:?}");
    fs::write(go, "").expect("a file");
    passes(&cluster, "agent_restart.py", &framework.done());
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_task_groups_outlive_a_restart_of_the_agent() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let go = go(&cluster);
    let framework = start(&cluster, "group_restart.py", &[&go]);
    wait_until("all tasks run", || framework.out().contains("all run"));
    cluster.stop_agent();
    fs::write(format!("{go}.down"), "").expect("a file");
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    wait_until("one group has ended", || framework.out().contains("done with one"));
    let logs = cluster.headroom(&["logs", "s0"]);
    assert_eq!(logs.out, "in stays\n", "{logs:?}");
    fs::write(go, "").expect("a file");
    passes(&cluster, "group_restart.py", &framework.done());
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_on_revocable_resources_of_its_role() {
    run_on_revocable_resources("lent.py", &["lent"]);
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_a_task_group_on_revocable_resources() {
    run_on_revocable_resources("group_lent.py", &["l0", "l1"]);
}

fn run_on_revocable_resources(script: &str, tasks: &[&str]) {
    if !can_run() {
        return;
    }
    // As in `lending.rs`: the node reports more CPUs than the machine has, and its forecasts need
    // only seconds of history.
    let quick =
        "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";
    let cluster = Cluster::up(&Settings::quick().agent(quick));
    let set = cluster.headroom(&["role", "set", "batch", "--opportunistic", "true"]);
    assert_eq!(set.code, 0, "{set:?}");
    let go = go(&cluster);
    let framework = start(&cluster, script, &[&go]);
    wait_until("the revocable tasks run", || framework.out().contains("lent runs"));
    for task in tasks {
        let task = cluster.task(task);
        assert_eq!(task["revocable"], true, "{task}");
        // Each task of a group is measured separately.
        let name = task["task_id"].as_str().expect("a name");
        wait_until("the memory usage is reported", || {
            cluster.task(name)["used"]["memory_mib"].is_number()
        });
    }
    fs::write(go, "").expect("a file");
    passes(&cluster, script, &framework.done());
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_a_task_in_docker() {
    if !can_run() {
        return;
    }
    if let Some(docker) = Docker::start(&[]) {
        let cluster = Cluster::up(&docker.settings(Settings::quick()));
        run(&cluster, "docker.py", &[IMAGE]);
        run(&cluster, "group_docker.py", &[IMAGE]);
        run(&cluster, "../../examples/pymesos/docker.py", &[IMAGE, "cat /marker"]);
    }
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_5_tasks_on_an_executor_in_docker_over_a_restart_of_the_agent() {
    if !can_run() {
        return;
    }
    let Some(docker) = Docker::start(&[]) else { return };
    let settings = docker.settings(Settings::quick());
    let mut cluster = Cluster::start_separately(&settings);
    let go = go(&cluster);
    let framework = start(&cluster, "docker_executor.py", &[IMAGE, &go, "HOST"]);
    wait_until("all tasks run", || framework.out().contains("all run"));
    let containers = docker.containers();
    assert_eq!(containers.len(), 1, "one executor for all: {containers:?}");
    cluster.stop_agent();
    cluster.start_agent(&settings, &[]);
    cluster.wait_until_connected();
    assert_eq!(docker.containers(), containers, "the container outlives the agent");
    fs::write(go, "").expect("a file");
    passes(&cluster, "docker_executor.py", &framework.done());
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn pymesos_runs_an_executor_in_docker_on_a_bridge() {
    if !can_run() {
        return;
    }
    let Some(docker) = Docker::start_bridged(&[]) else { return };
    // An address that containers on the bridge can reach.
    let listen = format!("listen = \"{}:0\"\n", Docker::GATEWAY);
    let cluster = Cluster::up(&docker.settings(Settings::quick().agent(&listen)));
    let go = go(&cluster);
    let framework = start(&cluster, "docker_executor.py", &[IMAGE, &go, "BRIDGE"]);
    wait_until("all tasks run", || framework.out().contains("all run"));
    fs::write(go, "").expect("a file");
    passes(&cluster, "docker_executor.py", &framework.done());
    run(&cluster, "docker_bridge.py", &[IMAGE]);
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}
