//! An upgrade from the real binary of the last release, while its jobs run.

use headroom_tests::{
    Cluster, Daemon, Done, Settings, Started, Workspace, can_run, logged_address, program,
    wait_until,
};
use std::{collections::BTreeSet, ffi::OsStr, fs, process::Command, thread, time::Duration};

/// That release's `headroom`.
const EARLIER: &str = "HEADROOM_EARLIER_PROGRAM";
const SMALL: &str = "--cpus 0.01 --memory 32MiB";

fn earlier<S: AsRef<OsStr>>(arguments: impl IntoIterator<Item = S>) -> Command {
    let mut command = Command::new(std::env::var_os(EARLIER).expect(EARLIER));
    command.args(arguments);
    command
}

/// `line` is split at its spaces. `script` follows it as a shell command.
fn start(cluster: &Cluster, line: &str, script: Option<&str>) -> Started {
    let mut command = earlier(["--address", cluster.address()].into_iter().chain(line.split(' ')));
    command.args(script.into_iter().flat_map(|script| ["--", "sh", "-c", script]));
    command.current_dir(cluster.workspace.path()).env("HOME", cluster.workspace.path());
    Started::new(command, cluster.workspace.path())
}

#[track_caller]
fn succeeds(cluster: &Cluster, line: &str, script: Option<&str>) -> Done {
    let done = start(cluster, line, script).done();
    assert_eq!(done.code, 0, "{line}: {done:?}");
    done
}

fn allocator_arguments(cluster: &Cluster) -> [String; 5] {
    let state = cluster.workspace.state().join("allocator").display().to_string();
    ["allocator", "--listen", cluster.address(), "--state-dir", &state].map(String::from)
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn jobs_run_on_through_an_interrupted_migration() {
    assert!(can_run());
    let settings = Settings::quick().agent("cpus = 0.12\n");
    let mut cluster = Cluster::without_agent(&settings, Workspace::new());
    cluster.kill_allocator();
    fs::remove_dir_all(cluster.workspace.state().join("allocator")).expect("its state");
    let dir = cluster.workspace.path().to_owned();
    let allocator = Daemon::start(earlier(allocator_arguments(&cluster)), &dir.join("earlier.log"));
    let _ = logged_address(&allocator, "listening address=");
    let agent = cluster.agent_command(&settings, "agent", cluster.workspace.cgroups.parent());
    let agent = earlier(agent.get_args());
    let agent = Daemon::start(agent, &dir.join("earlier-agent.log"));
    cluster.wait_until_connected();

    let starts = cluster.workspace.write("starts", "");
    let started = || fs::read_to_string(&starts).expect("a file");
    let note = |name: &str| format!("echo {name} >> {}", starts.display());
    let held = |name: &str| {
        format!("{}; until [ -e {}/go ]; do sleep 0.1; done", note(name), dir.display())
    };
    let run = |flags: &str, script: &str| {
        succeeds(&cluster, &format!("run {SMALL} {flags}"), Some(script))
    };
    run("-n failed --array 1-3", "echo $HEADROOM_INDEX; [ $HEADROOM_INDEX != 2 ]");
    assert_eq!(start(&cluster, "wait failed", None).done().code, 1);
    run("-n service --restart --detach", &format!("{}; exec sleep 1000", note("service")));
    run("-n single --queue", &held("single"));
    run("-n later --after single", &note("later"));
    let _ = cluster.workspace.write(
        "lines",
        &(1..=400).map(|it| ["line", &it.to_string(), "\n"].concat()).collect::<String>(),
    );
    let slow = format!(
        "case $HEADROOM_INDEX in 20[0-3]) {};; *) {};; esac",
        held("$HEADROOM_LINE"),
        note("$HEADROOM_LINE")
    );
    run("-n sweep --each-line lines --max-running 4", &slow);
    let mut night = earlier([
        "--address",
        cluster.address(),
        "run",
        "-n",
        "night",
        "--cron",
        "0 3 29 2 *",
        "true",
    ]);
    assert!(night.status().expect("it starts").success());
    succeeds(
        &cluster,
        &format!("gang -n 2 --name ranks --detach {SMALL}"),
        Some(&held("rank$RANK")),
    );
    let foreground = start(
        &cluster,
        &format!("run {SMALL} -n front"),
        Some(&format!("{}; echo done", held("front"))),
    );
    wait_until("all have started", || {
        ["service", "single", "line203", "rank1", "front"].iter().all(|it| started().contains(it))
    });

    allocator.kill();
    // The kills fall before, into and after its first commit.
    for pause_ms in (0..30).map(|step| step * 10) {
        let mut command = program("headroom");
        command.args(allocator_arguments(&cluster));
        let interrupted = Daemon::start(command, &dir.join(format!("interrupted-{pause_ms}.log")));
        thread::sleep(Duration::from_millis(pause_ms));
        interrupted.kill();
    }
    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    agent.kill();
    cluster.start_agent(&settings, &[]);
    fs::write(dir.join("go"), "").expect("a file");

    let done = foreground.done();
    assert_eq!((done.code, &*done.out), (0, "done\n"), "{done:?}");
    for job in ["single", "later", "sweep", "ranks"] {
        cluster.expect_success(&["wait", job]);
    }
    let all = started();
    assert_eq!(
        (all.lines().count(), all.lines().collect::<BTreeSet<_>>().len()),
        (406, 406),
        "{all}"
    );
    let state = |job| cluster.headroom(&["inspect", job, "--json"]).json()["state"].clone();
    assert_eq!(["failed", "service", "night"].map(state), ["failed", "running", "scheduled"]);
    assert_eq!(cluster.expect_success(&["logs", "failed-2"]), "2\n");
    assert_eq!(
        cluster.expect_success(&["job", "retry", "failed", "--failed"]),
        "starting failed-2 again\n"
    );

    // The way back is refused, and changes nothing.
    cluster.kill_allocator();
    let mut refused = Daemon::start(earlier(allocator_arguments(&cluster)), &dir.join("back.log"));
    assert!(refused.wait() != 0 && refused.log().contains("format 14"), "{}", refused.log());
    cluster.start_allocator(&settings);
    cluster.expect_success(&["wait", "sweep"]);
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn its_command_line_works_with_these_daemons() {
    let cluster = Cluster::quick().expect("a cluster");
    let run = |flags: &str, script: &str| {
        succeeds(&cluster, &format!("run {SMALL} {flags}"), Some(script))
    };
    let says = |line: &str, words: &str| {
        let done = succeeds(&cluster, line, None);
        assert!(done.out.contains(words), "{line}: {done:?}");
    };
    assert_eq!(run("-n front", "echo hello").out, "hello\n");
    assert_eq!(start(&cluster, &format!("run {SMALL}"), Some("exit 3")).done().code, 3);
    assert_eq!(
        succeeds(&cluster, &format!("gang -n 2 {SMALL}"), Some("echo rank"))
            .out
            .matches("rank")
            .count(),
        2
    );
    run("-n many --array 1-3 -o out", "echo $HEADROOM_INDEX | tee out; [ $HEADROOM_INDEX != 2 ]");
    assert_eq!(start(&cluster, "wait many", None).done().code, 1);
    says("job logs many", "==> many-3 <==\n3\n");
    says("job status many", "many-2");
    says("job history --failed", "many-2");
    succeeds(&cluster, "job fetch many-3 got", None);
    says("job retry many --failed", "many-2");
    run("-n service --restart --detach", "exec sleep 1000");
    says("ps", "service");
    says("job list", "service");
    says("inspect service", "running");
    for line in [
        "job restart service",
        "job pause service",
        "job resume service",
        "job stop service",
        "status",
        "nodes",
    ] {
        succeeds(&cluster, line, None);
    }
}
