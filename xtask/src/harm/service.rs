//! A process in a cgroup of its own, as systemd would start it. Headroom has no part in that.

use crate::demo::terminate;
use anyhow::{Context as _, bail};
use headroom_harness::{cgroups::ServiceGroup, workspace::Workspace};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
};

/// The lowest weights of cgroup v1 and v2. The first two are for the CPU.
const LOWEST_WEIGHTS: [(&str, &str); 5] = [
    ("cpu.shares", "2"),
    ("cpu.weight", "1"),
    ("blkio.bfq.weight", "1"),
    ("io.bfq.weight", "1"),
    ("io.weight", "1"),
];

/// Dropping it kills its processes and removes its cgroup.
pub(super) struct Service {
    child: Child,
    pub(super) group: ServiceGroup,
    log: PathBuf,
}

impl Service {
    /// Runs a shell line in the workspace's directory.
    pub(super) fn start(workspace: &Workspace, name: &str, line: &str) -> anyhow::Result<Self> {
        let group = workspace.cgroups.create_service(name);
        let group = group.with_context(|| format!("cannot create a cgroup for {name}"))?;
        let log = workspace.path().join(name).with_extension("log");
        let mut command = Command::new("sh");
        command.args(["-c", &group.wrap(line)]).current_dir(workspace.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
        // Ctrl-C is for the benchmark, which stops everything in order.
        Ok(Self { child: command.process_group(0).spawn()?, group, log })
    }

    /// Gives it the lowest CPU weight, and the lowest I/O weight where the kernel has one.
    pub(super) fn set_lowest_weights(&self) -> anyhow::Result<()> {
        let set = |(name, value): &(&str, &str)| {
            let mut files = self.group.dirs.iter().map(|dir| dir.join(name));
            files.any(|file| file.exists() && fs::write(file, value).is_ok())
        };
        if !LOWEST_WEIGHTS.each_ref().map(set)[..2].contains(&true) {
            bail!("cannot set a CPU weight: enable `cpu` in the root's cgroup.subtree_control");
        }
        Ok(())
    }

    pub(super) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// `None`: it runs.
    pub(super) fn exit_status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Sends SIGTERM, so that many services can stop at once.
    pub(super) fn begin_to_stop(&mut self) {
        if self.is_running() {
            let _ = kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGTERM);
        }
    }

    /// The bytes that it and its exited children have read from disks.
    pub(super) fn read_bytes(&self) -> anyhow::Result<u64> {
        let counters = fs::read_to_string(format!("/proc/{}/io", self.child.id()))?;
        let bytes = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        Ok(bytes.context("the kernel has no I/O accounting")?.parse()?)
    }

    /// Its standard error so far.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        terminate(&mut self.child);
    }
}
