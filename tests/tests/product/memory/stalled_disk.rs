//! Memory runs out while the disk with the agent's state and log takes no writes.

use headroom_test_support::{needs, skip};
use headroom_tests::{Cluster, Daemon, Memory, Settings, Workspace, can_run, wait_until};
use nix::{
    mount::{MntFlags, umount2},
    sys::signal::Signal,
};
use std::{
    fs,
    io::Read as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

/// A file system in a file.
struct Disk(PathBuf);

impl Disk {
    fn mount(path: PathBuf) -> Option<Self> {
        fs::create_dir_all(&path).expect("a directory");
        let script = "truncate -s 256M $0.ext4 && mkfs.ext4 -q $0.ext4 && mount -o loop $0.ext4 $0";
        let done = Command::new("sh").args(["-c", script]).arg(&path).output().expect("a shell");
        if !done.status.success() {
            skip!("no loop device: {}", String::from_utf8_lossy(&done.stderr));
        }
        done.status.success().then(|| Self(path))
    }

    /// Every write waits until the child's stdin is closed, also by the death of the test.
    fn stall(&self) -> Child {
        let mut shell = Command::new("sh");
        shell.args(["-c", "fsfreeze -f $0 && echo && read -r _; fsfreeze -u $0"]).arg(&self.0);
        let mut child =
            shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a shell");
        child.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("a frozen file system");
        child
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

#[test]
fn a_kill_waits_for_no_disk_and_the_next_agent_reports_it_as_a_preemption() {
    needs!(E2fsprogs);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let Some(disk) = Disk::mount(workspace.state().join("agent")) else { return };
    let memory = Memory::new(workspace.path());
    let settings = Settings::quick().agent("lend_only = true\ncpus = 64.0\n");
    let cluster = Cluster::without_agent(&settings, workspace);
    let start = |log: &str| {
        let agent = cluster.agent_command(&settings, "agent", cluster.workspace.cgroups.parent());
        Daemon::start(memory.seen_by(&agent), &disk.0.join(log))
    };
    let agent = start("first.log");
    cluster.wait_until_connected();
    let _lent = cluster.run_named(
        "lent",
        &["--no-requeue", "--revocable", "--cpus", "0.1", "--", "sleep", "1000"],
    );
    cluster.wait_for_state("lent", "running");

    let mut stalled = disk.stall();
    memory.set_available(4);
    wait_until("the lent task is killed", || cluster.workspace.cgroups.task_pids().is_empty());
    agent.signal(Signal::SIGKILL);
    assert!(stalled.wait().expect("the thaw").success());
    agent.kill();

    let _agent = start("second.log");
    let task = cluster.wait_for_state("lent", "killed");
    assert_eq!(task["reason"], "preempted", "{task}");
}
