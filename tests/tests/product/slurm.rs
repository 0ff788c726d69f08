//! Slurm's commands. `slurm_clients.rs` runs the published clients with them.

mod calls;
mod directories;
mod installation;
mod jobs;
mod layouts;
mod names;
mod preemption;

use headroom_tests::{
    Cluster, Daemon, Done, Settings, Started, Workspace, can_run, program, wait_until,
};
use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

/// At most three jobs fit on such a node, and one does even if other tests use all of this machine.
const LENDS: &str = "lend_only = true\ncpus = 4.0\nreclaim = \"off\"\n";
const OWN: &str = "cpus = 8.0\nmemory_mib = 16000\n";

pub(crate) fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("slurm").join(name)
}

/// A cluster with the nodes `node1`, `node2` and so on, and a user who has installed the commands.
pub(crate) struct Site {
    // The agents end before their files go.
    agents: Vec<(Daemon, Workspace)>,
    pub(crate) cluster: Cluster,
}

impl Site {
    /// With the settings of each node.
    pub(crate) fn start(nodes: &[&str]) -> Option<Self> {
        Self::start_with(nodes, |agent| agent)
    }

    fn start_with(nodes: &[&str], change: impl Fn(Command) -> Command) -> Option<Self> {
        Self::start_with_settings(&Settings::quick(), nodes, change)
    }

    fn start_with_settings(
        settings: &Settings,
        nodes: &[&str],
        change: impl Fn(Command) -> Command,
    ) -> Option<Self> {
        let cluster = can_run().then(|| Cluster::without_agent(settings, Workspace::new()))?;
        let mut site = Self { agents: Vec::new(), cluster };
        nodes.iter().for_each(|settings| site.add_node(settings, &change));
        fs::create_dir(site.dir())
            .and_then(|()| fs::set_permissions(site.dir(), fs::Permissions::from_mode(0o777)))
            .expect("a directory");
        site.cluster.expect_success(&["slurm", "install", &site.bin().display().to_string()]);
        site.until(&format!("[ $(sinfo -h -N -p lent -o %t | grep -c idle) = {} ]", nodes.len()));
        Some(site)
    }

    fn add_node(&mut self, settings: &str, change: impl Fn(Command) -> Command) {
        let (workspace, mut agent) = (Workspace::new(), program("headroom"));
        let settings = format!("hostname = \"node{}\"\n{settings}", self.agents.len() + 1);
        agent.args(["agent", "--allocator", self.cluster.address(), "--listen", "127.0.0.1:0"]);
        agent.arg("--config").arg(workspace.write("agent.toml", &settings));
        agent.args(["--cgroup-parent", workspace.cgroups.parent()]);
        agent.arg("--state-dir").arg(workspace.state());
        let agent = Daemon::start(change(agent), &workspace.path().join("agent.log"));
        self.agents.push((agent, workspace));
    }

    fn bin(&self) -> PathBuf {
        self.cluster.workspace.path().join("bin")
    }

    /// Where the user works.
    pub(crate) fn dir(&self) -> PathBuf {
        self.cluster.workspace.path().join("work")
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let path = format!("{}:{}", self.bin().display(), env::var("PATH").expect("a PATH"));
        let mut bash = Command::new("bash");
        bash.args(["-c", line])
            .env_clear()
            .env("PATH", path)
            .env("HEADROOM_ADDRESS", self.cluster.address());
        bash.env("HOME", self.dir())
            .env("USER", "root")
            .current_dir(self.dir())
            .stdin(std::process::Stdio::null());
        bash
    }

    pub(crate) fn spawn(&self, line: &str) -> Started {
        Started::new(self.command(line), self.cluster.workspace.path())
    }

    pub(crate) fn run(&self, line: &str) -> Done {
        self.spawn(line).done()
    }

    /// The output of a line that has to succeed, without the last line break.
    pub(crate) fn out(&self, line: &str) -> String {
        let done = self.run(line);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.out.trim_end().to_owned()
    }

    pub(crate) fn until(&self, line: &str) {
        wait_until(line, || self.run(line).code == 0);
    }

    /// Waits until `sacct` shows this state and exit code.
    fn until_result(&self, id: &str, result: &str) {
        self.until(&format!("sacct -XnP -o state,exitcode -j {id} | grep -Fx '{result}'"));
    }
}
