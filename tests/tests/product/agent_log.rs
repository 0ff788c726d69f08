//! The agent's own log: its level, and a file that is rotated.

use std::{fs, path::Path};

use headroom_tests::{Daemon, Workspace, can_run, free_port, program, wait_until};
use nix::sys::signal::Signal;

#[test]
fn an_agent_goes_on_in_a_new_file_after_a_rotation() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let [file, old] = ["agent.log", "agent.log.1"].map(|name| workspace.path().join(name));
    let mut command = program("headroom agent");
    command.args(["--allocator", &format!("127.0.0.1:{}", free_port()), "--listen", ""]);
    command.args(["--cgroup-parent", workspace.cgroups.parent(), "--ebpf", "off"]);
    command.arg("--state-dir").arg(workspace.state()).arg("--log-file").arg(&file);
    // As an empty line in a file for systemd sets it.
    command.env("HEADROOM_LOG", "");
    let agent = Daemon::start(command, &workspace.path().join("stderr"));
    let says =
        |path: &Path, what: &str| fs::read_to_string(path).is_ok_and(|text| text.contains(what));
    wait_until("it has started", || says(&file, "measurement mode"));
    assert!(says(&file, "the log level is empty"));
    fs::rename(&file, &old).expect("rotated");
    agent.signal(Signal::SIGHUP);
    wait_until("it goes on", || says(&file, "SIGHUP: opened the log file again"));
}

#[test]
fn a_misspelt_level_is_refused() {
    let workspace = Workspace::new();
    let mut command = program("headroom agent");
    command.args(["--log", "inf", "--state-dir"]).arg(workspace.state());
    let done = command.output().expect("it ends");
    let error = String::from_utf8_lossy(&done.stderr);
    assert!(!done.status.success() && error.contains("use error, warn, info"), "{error}");
}
