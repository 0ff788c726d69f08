//! `headroom down` removes what `headroom up` has made, and nothing else.

use std::{fs, path::Path};

use headroom_tests::{
    Cluster, Docker, Done, IMAGE, Settings, SmallDisk, can_run, free_port, wait_until,
};
use nix::sys::signal::Signal;

fn down(cluster: &Cluster, flags: &[&str]) -> Done {
    let state = cluster.workspace.state();
    cluster.headroom(&[&["down", "--state-dir", &state.to_string_lossy()], flags].concat())
}

fn assert_refused(done: &Done, words: &str) {
    assert!(done.code != 0 && done.err.contains(words), "{done:?}");
}

#[test]
fn it_asks_and_then_removes_tasks_cgroups_and_only_its_own_files() {
    let Some(mut cluster) = Cluster::quick() else { return };
    cluster.expect_success(&["run", "-d", "-n", "web", "--restart", "sleep", "1000"]);
    let state = cluster.workspace.state();
    let doctor = || cluster.headroom(&["doctor", "--state-dir", &state.to_string_lossy()]).out;
    wait_until("doctor finds the agent", || doctor().contains("An agent runs here"));
    assert_refused(&down(&cluster, &[]), "This kills 1 task on");
    let disk = SmallDisk::mount(state.join("agent/my disk"), 1);
    assert_refused(&down(&cluster, &["--yes"]), "my disk");
    drop(disk);
    assert_eq!(cluster.task("web")["state"], "running");

    assert_eq!(down(&cluster, &["--keep-data", "--json"]).json()["killed_tasks"], 1);
    assert!(cluster.workspace.cgroups.parent_dirs().is_empty());
    cluster.restart_up(&Settings::quick());
    let pids = &cluster.task_pids() | &cluster.workspace.cgroups.supervisors();

    // As after Ctrl-C or a crash, only the tasks are left.
    cluster.kill_allocator();
    fs::write(state.join("notes"), "mine").expect("a file");
    for _ in 0..2 {
        let done = down(&cluster, &["--yes"]);
        assert_eq!(done.code, 0, "{done:?}");
    }
    assert!(cluster.workspace.cgroups.parent_dirs().is_empty());
    wait_until("all are reaped", || {
        pids.iter().all(|pid| !Path::new(&format!("/proc/{pid}")).exists())
    });
    let left = fs::read_dir(&state).expect("a directory").flatten().map(|it| it.file_name());
    assert_eq!(Vec::from_iter(left), ["notes"]);
}

#[test]
fn it_removes_containers() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let script = "trap exit TERM; while sleep 0.1; do :; done";
    cluster.expect_success(&["run", "-d", "--docker", IMAGE, "--", "sh", "-c", script]);
    let done = down(&cluster, &["--yes"]);
    assert_eq!((done.code, docker.containers()), (0, Vec::new()), "{done:?}");
    assert!(cluster.workspace.cgroups.parent_dirs().is_empty());
}

#[test]
fn it_removes_the_cgroups_above_a_nested_parent_unless_they_were_there() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::without_agent(&Settings::quick(), headroom_tests::Workspace::new());
    let outer = cluster.workspace.cgroups.parent().to_owned();
    let of_operator = headroom_harness::cgroups::mount_points()[0].join(&outer);
    fs::create_dir(&of_operator).expect("a cgroup");
    let agent = cluster.agent_command(&Settings::quick(), "agent", &format!("{outer}/a/b"));
    let agent = headroom_tests::Daemon::start(agent, &cluster.workspace.path().join("agent.log"));
    cluster.expect_success(&["run", "-d", "sleep", "1000"]);
    drop(agent);
    cluster.kill_allocator();
    assert_eq!(down(&cluster, &["--yes", "--json"]).json()["killed_tasks"], 1);
    assert!(!of_operator.join("a").exists());
    assert_eq!(cluster.workspace.cgroups.parents(), [of_operator]);
}

#[test]
fn it_leaves_separate_daemons_alone() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::start_separately(&Settings::quick());
    assert_refused(&down(&cluster, &["--yes"]), "systemctl");
    cluster.expect_success(&["run", "true"]);
}

/// This one needs no root.
#[test]
fn it_finishes_what_an_interrupted_one_has_left() {
    let cluster = Cluster::up(&Settings::quick());
    cluster.expect_success(&["run", "-d", "-c", "0.1", "sleep", "1000"]);
    assert_eq!(down(&cluster, &["--keep-data", "--json"]).json()["killed_tasks"], 1);
    let state = cluster.workspace.state();
    fs::remove_dir_all(state.join("agent/meta")).expect("removed");
    let done = down(&cluster, &["--yes"]);
    assert!(done.code == 0 && !state.exists(), "{done:?}");
}

#[test]
fn it_spares_earlier_files_and_the_original_of_a_copy() {
    let workspace = headroom_tests::Workspace::new();
    let state = workspace.state();
    fs::create_dir_all(state.join("agent/mine")).expect("a directory");
    let cluster = Cluster::up_in(&Settings::quick(), workspace, state.clone());
    cluster.expect_success(&["run", "-d", "-n", "web", "-c", "0.1", "sleep", "1000"]);
    let copy = cluster.workspace.path().join("copy");
    // It fails for temporary files that vanish meanwhile.
    std::process::Command::new("cp").arg("-a").args([&state, &copy]).status().expect("cp");
    assert_refused(
        &cluster.headroom(&["down", "--yes", "--state-dir", &copy.to_string_lossy()]),
        "is a copy",
    );
    assert_eq!(down(&cluster, &["--yes", "--json"]).json()["killed_tasks"], 1);
    let left =
        fs::read_dir(state.join("agent")).expect("a directory").flatten().map(|it| it.file_name());
    assert_eq!(Vec::from_iter(left), ["mine"]);
}

#[test]
fn a_client_of_the_old_cluster_reaches_no_job_of_the_next_one() {
    let settings = Settings { listen: format!("127.0.0.1:{}", free_port()), ..Settings::quick() };
    let mut cluster = Cluster::up(&settings);
    let old = cluster.run_named("old", &["-c", "0.1", "sleep", "1000"]);
    old.signal(Signal::SIGSTOP);
    assert_eq!(down(&cluster, &["--yes"]).code, 0);
    cluster.restart_up(&settings);
    cluster.expect_success(&["run", "-d", "-n", "new", "-c", "0.1", "sleep", "1000"]);
    old.signal(Signal::SIGCONT);
    assert_eq!(old.done().code, 125);
    assert_eq!(cluster.task("new")["state"], "running");
}
