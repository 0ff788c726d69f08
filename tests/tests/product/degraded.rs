//! Headroom keeps working without root, eBPF, io_uring or disk space, and reports what it lacks.

use headroom_test_support::{link_program, skip};
use std::{
    fs,
    os::unix::fs::{chown, symlink},
    process::Command,
};

use headroom_tests::{
    Cluster, Json, Settings, SmallDisk, Started, Workspace, can_run, get, program, wait_until,
};
use nix::unistd::User;

fn absent(node: &Json, signal: &str) -> Option<String> {
    let all = node["absences"].as_array()?;
    let found = all.iter().find(|a| a["signal"].as_str().is_some_and(|s| s.contains(signal)))?;
    found["reason"].as_str().map(str::to_owned)
}

#[test]
fn without_root_tasks_run_unmeasured_and_the_agent_says_so() {
    if !can_run() {
        return;
    }
    let Some(nobody) = User::from_name("nobody").expect("users") else {
        return skip!("there is no user nobody");
    };
    let workspace = Workspace::new();
    // The user nobody can't read the build directory.
    let copy = workspace.path().join("headroom");
    link_program(program("headroom").get_program(), &copy);
    let state = workspace.path().join("nobody");
    fs::create_dir(&state).expect("a directory");
    chown(&state, Some(nobody.uid.as_raw()), Some(nobody.gid.as_raw())).expect("given away");
    let cluster = Cluster::up_with(&Settings::quick(), workspace, state, |up| {
        let mut command = Command::new("setpriv");
        let ids = [nobody.uid.to_string(), nobody.gid.to_string()];
        command.args(["--reuid", &ids[0], "--regid", &ids[1], "--clear-groups"]).arg(&copy);
        command.args(up.get_args());
        command
    });
    let node = cluster.node();
    assert_eq!(node["measurement_mode"], "none", "{node}");
    let text = cluster.agent().log();
    assert!(text.contains("no cgroups") && text.contains("without limits"), "{text}");
    let done = cluster.run(&["--user", "nobody", "--", "sh", "-c", "id -un; exit 3"]);
    assert_eq!((done.code, done.out.as_str()), (3, "nobody\n"), "{done:?}");
    let run = cluster.run_named("idle", &["--user", "nobody", "--", "sleep", "1000"]);
    let reported = cluster.task("idle");
    assert!(
        reported["used"]["cpus"].is_null() && reported["wait_ms"].is_null(),
        "never zero: {reported}"
    );
    // Without root, tasks can run only as the agent's own user.
    let done = cluster.run(&["--user", "root", "--", "true"]);
    assert_eq!(done.code, 125, "{done:?}");
    run.signal(nix::sys::signal::Signal::SIGINT);
    assert_eq!(run.done().code, 143);
}

#[test]
fn without_ebpf_cpu_and_memory_are_still_measured() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("ebpf = \"off\"\n"));
    let node = cluster.node();
    assert_eq!(node["rung"], "E", "{node}");
    let reason = absent(&node, "wait").or_else(|| absent(&node, "sched"));
    assert!(reason.is_some_and(|reason| !reason.is_empty()), "{node}");
    let run = cluster.run_named("busy", &["--", "sh", "-c", "while :; do :; done"]);
    wait_until("the CPU usage is reported", || {
        cluster.task("busy")["used"]["cpus"].as_f64() > Some(0.05)
    });
    wait_until("the memory usage is reported", || {
        cluster.task("busy")["used"]["memory_mib"].as_f64() > Some(0.0)
    });
    run.signal(nix::sys::signal::Signal::SIGINT);
    let _ = run.done();
    cluster.wait_until_empty();
}

/// `agent/tests/all/files.rs` checks that both read the same bytes.
#[test]
fn both_file_readers_work_and_agree() {
    if !can_run() {
        return;
    }
    let mut reported = Vec::new();
    for reader in ["uring", "pread"] {
        let settings = Settings::quick().agent(&format!("file_reader = \"{reader}\"\n"));
        let cluster = Cluster::up(&settings);
        let log = cluster.agent().log().to_lowercase();
        assert!(log.contains(&format!("cgroup files are read with {reader}")), "{log}");
        // Keeps 40 MiB in memory while it sleeps.
        let line = "x=$(head -c 20M /dev/zero | tr '\\0' x); echo ready; sleep 1000; : $x";
        let run = cluster.run_named("still", &["--memory", "512MiB", "--", "bash", "-c", line]);
        wait_until("the task is ready", || run.out().contains("ready"));
        let memory = || cluster.task("still")["used"]["memory_mib"].as_f64();
        cluster.wait_for_usage("still", "memory_mib", 15.0);
        // Two equal samples mean that the usage has settled.
        let mut last = None;
        wait_until("the memory usage is stable", || {
            std::thread::sleep(std::time::Duration::from_millis(1_200));
            last == memory() || {
                last = memory();
                false
            }
        });
        reported.push(last.expect("told"));
        run.signal(nix::sys::signal::Signal::SIGINT);
        let _ = run.done();
    }
    let (a, b) = (reported[0], reported[1]);
    assert!((a - b).abs() < 0.2 * a.max(b), "uring {a} MiB, pread {b} MiB");
}

#[test]
fn a_full_disk_stops_new_tasks_but_not_running_ones() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let Some(small) = SmallDisk::mount(workspace.path().join("small"), 128) else { return };
    let cluster = Cluster::up_in(&Settings::quick(), workspace, small.path().to_owned());
    let line = "echo ready; while [ ! -e go ]; do sleep 0.1; done; exit 8";
    let run = cluster.run_named("before", &["--no-requeue", "--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    let before = cluster.task_pids();

    // No record can be written.
    small.fill();
    wait_until("the agent refuses work", || cluster.node()["refusing_work"].is_string());
    let node = cluster.node();
    let why = node["refusing_work"].as_str().unwrap_or_default();
    assert!(why.contains(&*small.path().to_string_lossy()), "{why}");
    // E16: it was 200.
    let (code, text) = get(&cluster.agent_address(), "/healthz");
    assert_eq!(code, 503, "{}", String::from_utf8_lossy(&text));
    let done = cluster.run(&["--name", "new", "--timeout", "2s", "--", "true"]);
    assert_eq!(done.code, 125, "{done:?}");
    // The new framework could not be recorded: the allocator started again from its registry.
    cluster.wait_for_state("before", "running");
    assert!(!cluster.task_pids().is_disjoint(&before), "its shell runs on");

    // The task ends while no record can be written. There is room for its exit all the same: else what
    // it has written would stay for ever.
    let output = cluster.sandbox_file("stdout").expect("a sandbox");
    symlink("/", output.with_file_name("go")).expect("a link takes no space in a tmpfs");
    wait_until("the task ends", || cluster.workspace.cgroups.task_pids().is_empty());
    let done = run.done();
    assert_eq!(done.code, 8, "{done:?}");
    small.free();
    wait_until("the agent accepts work", || cluster.node()["refusing_work"].is_null());
    // The allocator notices by itself too, perhaps a little later.
    wait_until("new tasks run", || cluster.run(&["--timeout", "30s", "--", "true"]).code == 0);
    drop(cluster);
    drop(small);
}

#[test]
fn an_unusable_state_directory_is_named() {
    let workspace = Workspace::new();
    let file = workspace.write("file", "");
    let command = headroom_tests::up_command(&Settings::quick(), &workspace, &file);
    let done = Started::new(command, workspace.path()).done();
    assert_eq!(done.code, 1, "{done:?}");
    assert!(done.err.contains(&*file.to_string_lossy()), "{done:?}");
}
