//! Containers where something is missing: space, cgroups, time.

use crate::support;
use headroom_agent_runtime::{
    containerizer::{Container, Containerizer},
    containers::{
        ContainerError, ContainerSpec, Layout, SupervisorCgroup, SupervisorSpec,
        supervisor_error::SupervisorError,
    },
    supervisor::{KillRequest, Spawner},
};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_test_support::skip;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use headroom_agent_core::exit::{Exit, Outcome};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Bench, can_run, exited, output, shell, wait, wait_exit};

fn exe() -> PathBuf {
    headroom_harness::binaries::find("headroom")
}

/// A small file system of the test's own.
struct Small(tempfile::TempDir);

impl Small {
    fn new(mebibytes: u32) -> Option<Small> {
        let dir = tempfile::tempdir().expect("temp dir");
        let size = format!("size={mebibytes}m,mode=711");
        let none = None::<&Path>;
        let kind = Some("tmpfs");
        match mount(none, dir.path(), kind, MsFlags::empty(), Some(size.as_str())) {
            Ok(()) => Some(Small(dir)),
            Err(e) => {
                skip!("a tmpfs cannot be mounted: {e}");
                None
            }
        }
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

#[test]
fn a_full_state_directory_refuses_launches_with_its_path_and_space() {
    if !can_run() {
        return;
    }
    let Some(small) = Small::new(8) else { return };
    let layout = Layout::new(small.0.path());
    let containers = Containerizer::new(layout, exe(), None).expect("containerizer");
    let error = containers.launch(&shell("true")).expect_err("full");
    let ContainerError::StateDirFull { path, free_bytes, .. } = &error else { panic!("{error}") };
    assert_eq!(path, small.0.path());
    assert!(*free_bytes <= 8 << 20);
    assert!(containers.recover().expect("recover").containers.is_empty());
}

#[test]
fn the_exit_of_a_task_that_has_filled_the_disk_is_written() {
    if !can_run() {
        return;
    }
    let Some(small) = Small::new(80) else { return };
    let layout = Layout::new(small.0.path());
    let containers = Containerizer::new(layout, exe(), None).expect("containerizer");
    // The output is on the same file system, as it is on most nodes.
    let line = "cat /dev/zero > filler 2>/dev/null; touch full; exit 4";
    let container = containers.launch(&shell(line)).expect("launch");
    let filler = container.sandbox().join("filler");
    assert!(wait(|| container.sandbox().join("full").exists()));
    let document = container.dir().join("document.json");
    let value = "x".repeat(8192);
    let error = checkpoint::save(&document, &value).expect_err("full");
    assert!(
        matches!(error, CheckpointError::Full { .. })
            && error.to_string().contains("document.json"),
        "{error}"
    );
    assert_eq!(wait_exit(&container).outcome, exited(4));
    std::fs::remove_file(filler).expect("make room");
    checkpoint::save(&document, &value).expect("saved");
}

#[test]
fn a_task_can_be_killed_while_the_disk_is_full() {
    if !can_run() {
        return;
    }
    let Some(small) = Small::new(80) else { return };
    let layout = Layout::new(small.0.path());
    let containers = Containerizer::new(layout, exe(), None).expect("containerizer");
    let line = "echo $$ > pid; cat /dev/zero > filler 2>/dev/null; touch full; exec sleep 1000";
    let container = containers.launch(&shell(line)).expect("launch");
    assert!(wait(|| container.sandbox().join("full").exists()));
    let fault = container.kill(Some(0)).expect_err("the grace can't be written down");
    let ContainerError::Supervisor { source, .. } = &fault else { panic!("{fault}") };
    assert!(matches!(source, SupervisorError::Checkpoint(CheckpointError::Full { .. })), "{fault}");
    let pid = output(&container, "pid");
    assert!(wait(|| !support::is_there(Path::new(&format!("/proc/{}", pid.trim())))), "it runs on");
    std::fs::remove_file(container.sandbox().join("filler")).expect("make room");
    assert!(wait_exit(&container).kill_requested);
}

/// The supervisor is of root, and so is the task.
#[test]
fn a_task_that_stops_its_supervisor_is_ended_by_the_agent() {
    if !can_run() {
        return;
    }
    for bench in [Bench::new(), Bench::without_cgroups()] {
        let line = "trap '' TERM; echo $PPID > parent; kill -STOP $PPID; echo ready; \
                    (setsid sleep 1000 &); while :; do sleep 0.05; done";
        let container = bench.containers.launch(&shell(line)).expect("launch");
        assert!(wait(|| {
            let parent = output(&container, "parent");
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", parent.trim()));
            stat.is_ok_and(|stat| stat.contains(") T "))
        }));
        container.kill(Some(100)).expect("kill");
        let mut exit = None;
        assert!(wait(|| {
            container.force().expect("force");
            exit = container.exit().expect("exit document");
            exit.is_some()
        }));
        let exit = exit.expect("exit");
        assert!(exit.kill_requested && exit.outcome == Outcome::Signaled(9), "{exit:?}");
    }
}

#[test]
fn without_cgroups_all_descendants_still_end_and_metrics_are_absent() {
    if !can_run() {
        return;
    }
    let bench = Bench::without_cgroups();
    let line = "(setsid sh -c 'trap \"\" TERM; echo $$ > daemon; exec sleep 1000' &); \
                while [ ! -s daemon ]; do sleep 0.01; done; echo ready; exec sleep 1000";
    let spec = ContainerSpec { grace_ms: 200, ..shell(line) };
    let container = bench.containers.launch(&spec).expect("launch");
    assert!(container.cgroup().is_none());
    assert!(wait(|| output(&container, "stdout") == "ready\n"));
    container.kill(None).expect("kill");
    let exit = wait_exit(&container);
    assert!(exit.kill_requested && exit.forced && exit.leftovers.is_empty(), "{exit:?}");
    assert_eq!(exit.usage.cpu_usage_ns, None);
    assert_eq!(exit.usage.absences.len(), 5);
    let pid = output(&container, "daemon");
    // Init may take a moment to forget it.
    assert!(wait(|| !support::is_there(Path::new(&format!("/proc/{}", pid.trim())))));
}

#[test]
fn what_a_killed_supervisor_leaves_ends_without_cgroups_too() {
    if !can_run() {
        return;
    }
    let bench = Bench::without_cgroups();
    let line = "(setsid sh -c 'echo $$ > daemon; sleep 1000; true' &); \
                while [ ! -s daemon ]; do sleep 0.01; done; echo $$ > pid; sleep 1000; true";
    let container = bench.containers.launch(&shell(line)).expect("launch");
    let other = bench.containers.launch(&shell("echo $$ > pid; exec sleep 1000")).expect("launch");
    assert!(wait(|| !output(&container, "pid").is_empty() && !output(&other, "pid").is_empty()));
    let runs = |container: &Container, name: &str| {
        support::is_there(Path::new(&format!("/proc/{}", output(container, name).trim())))
    };
    let supervisor = Pid::from_raw(container.supervisor().expect("supervisor").pid());
    kill(supervisor, Signal::SIGKILL).expect("kill");
    assert!(wait(|| !runs(&container, "pid") && !runs(&container, "daemon")), "they run on");
    assert!(runs(&other, "pid"), "another task was ended");
    other.kill(Some(0)).expect("kill");
    wait_exit(&other);
}

#[test]
fn a_kill_that_came_before_the_supervisor_is_obeyed() {
    if !can_run() {
        return;
    }
    let dir = tempfile::tempdir().expect("temp dir");
    let launch = SupervisorSpec {
        spec: shell("touch ran"),
        sandbox: dir.path().to_owned(),
        home: None,
        cgroup: None,
        docker: None,
        fetch: None,
        rotation: Default::default(),
        boot_id: String::new(),
        disk_floor_bytes: None,
    };
    let request = KillRequest { grace_ms: None };
    checkpoint::save(&dir.path().join("kill.json"), &request).expect("kill");
    let exit = supervise(dir.path(), &launch);
    assert!(matches!(exit.outcome, Outcome::NotStarted(_)) && exit.kill_requested, "{exit:?}");
    assert!(!dir.path().join("ran").exists());
}

#[test]
fn a_task_never_runs_outside_the_groups_it_was_promised() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let removed = format!("{}-removed", bench.tree.parent());
    for (parent, controllers) in [
        (removed, bench.tree.controllers()),
        (bench.tree.parent().to_owned(), bench.tree.controllers()),
        (bench.tree.parent().to_owned(), Vec::new()),
    ] {
        let dir = tempfile::tempdir().expect("temp dir");
        let launch = SupervisorSpec {
            spec: shell("touch ran"),
            sandbox: dir.path().to_owned(),
            home: None,
            cgroup: Some(SupervisorCgroup { parent, controllers }),
            docker: None,
            fetch: None,
            rotation: Default::default(),
            boot_id: String::new(),
            disk_floor_bytes: None,
        };
        let exit = supervise(dir.path(), &launch);
        let Outcome::NotStarted(why) = &exit.outcome else { panic!("{exit:?}") };
        assert!(why.contains("control group"), "{why}");
        assert!(!dir.path().join("ran").exists());
    }
}

/// Runs a supervisor on a document of the test's own.
fn supervise(dir: &Path, launch: &SupervisorSpec) -> Exit {
    checkpoint::save(&dir.join("spec.json"), launch).expect("spec");
    let spawner = Spawner::new(exe(), None).expect("spawner");
    spawner.start(dir).expect("a supervisor");
    let mut exit: Option<Exit> = None;
    assert!(wait(|| {
        exit = checkpoint::load(&dir.join("exit.json")).expect("exit");
        exit.is_some()
    }));
    exit.expect("exit")
}

#[test]
fn many_short_tasks_are_launched_and_none_is_lost() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let started = Instant::now();
    let containers: Vec<Container> =
        (0..40).map(|_| bench.containers.launch(&shell("exit 3")).expect("launch")).collect();
    let launched = started.elapsed();
    for container in &containers {
        assert_eq!(wait_exit(container).outcome, exited(3));
        container.cleanup().expect("cleanup");
    }
    println!("40 launched in {launched:?}, ended and cleaned up in {:?}", started.elapsed());
}

#[test]
fn a_supervisor_is_small_and_idle() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let container = bench.containers.launch(&shell("echo ready; exec sleep 1000")).expect("launch");
    assert!(wait(|| output(&container, "stdout") == "ready\n"));
    let pid = container.supervisor().expect("supervisor").pid();
    let field = |file: &str, name: &str| -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).expect("proc");
        let line = text.lines().find(|line| line.starts_with(name)).expect("field");
        line.split_whitespace().nth(1).and_then(|word| word.parse().ok()).expect("number")
    };
    println!(
        "VmRSS {} KiB, RssAnon {} KiB, threads {}",
        field("status", "VmRSS:"),
        field("status", "RssAnon:"),
        field("status", "Threads:")
    );
    // Pages of a program that was linked a moment ago are dirty until they are on the disk.
    std::fs::File::open(format!("/proc/{pid}/exe")).and_then(|it| it.sync_all()).expect("a sync");
    // Nearly all of RssAnon is the program's relocations, which a supervisor shares with the process that forked it.
    let private_kib = field("smaps_rollup", "Private_Dirty:");
    println!("private {private_kib} KiB");
    assert!(private_kib < 1024);
    assert_eq!(field("status", "Threads:"), 1);
    // Once it has seen the task start, nothing wakes it.
    let mut woken = 0;
    assert!(wait(|| {
        std::thread::sleep(Duration::from_millis(200));
        let now = field("status", "voluntary_ctxt_switches:");
        std::mem::replace(&mut woken, now) == now
    }));
}
