//! Hosts for a closed cluster, where a test does by hand what people do: start allocators, and paste lines.

use std::{fs::File, path::PathBuf, process::Command};

use headroom_test_support::needs;
use nix::sys::signal::Signal;

use super::{Allocators, SESSION};
use crate::{Done, Json, Link, Network, Started, Workspace, ZooKeeper, program, wait::wait_for};

/// Where allocators listen.
const PORT: u16 = 5050;

/// Hosts without daemons.
#[derive(Debug)]
pub struct Hosts {
    /// An ensemble that all reach. None: there is one allocator.
    pub zookeeper: Option<ZooKeeper>,
    network: Network,
    pub workspace: Workspace,
}

impl Allocators {
    /// Hosts on which a test starts several allocators itself. None: ZooKeeper is not installed.
    #[must_use]
    pub fn hosts(count: u8) -> Option<Hosts> {
        Hosts::with_ensemble(count)
    }

    /// Hosts on which a test starts a single allocator itself.
    #[must_use]
    pub fn hosts_of_one(count: u8) -> Hosts {
        Hosts::alone(count)
    }
}

impl Hosts {
    fn alone(count: u8) -> Self {
        let (workspace, network) = (Workspace::new(), Network::new(count));
        Self { zookeeper: None, network, workspace }
    }

    fn with_ensemble(count: u8) -> Option<Self> {
        needs!(Iproute2);
        if !ZooKeeper::is_installed() {
            return None;
        }
        let mut hosts = Self::alone(count);
        let address = Network::own_address(Link::Ensemble);
        let ensemble = ZooKeeper::start_on(address, 1, hosts.workspace.path(), false);
        hosts.zookeeper = Some(ensemble?);
        Some(hosts)
    }

    /// Where the allocator of a host listens.
    #[must_use]
    pub fn address(&self, host: usize) -> String {
        format!("{}:{PORT}", self.network.address(host, Link::Agents))
    }

    /// The directory of one host's files.
    #[must_use]
    pub fn dir(&self, host: usize) -> PathBuf {
        self.workspace.path().join(format!("host-{host}"))
    }

    /// Kills a program, as if its host had failed.
    #[allow(clippy::unused_self, reason = "tests have a value of this type, not its name")]
    pub fn kill(&self, program: Started) {
        program.signal(Signal::SIGKILL);
        let _ = program.done();
    }

    /// Starts a program on a host. `input`: what is pasted.
    ///
    /// # Panics
    /// It can't be started.
    #[must_use]
    pub fn start_on(&self, host: usize, command: &Command, input: &str) -> Started {
        let mut command = self.network.on(host, command);
        // Whoever signs in there is nobody on the other hosts.
        command.env("HOME", self.dir(host)).env_remove("XDG_CONFIG_HOME");
        let pasted = self.workspace.write(&format!("pasted-{host}"), input);
        command.stdin(File::open(pasted).expect("a file"));
        Started::new(command, self.workspace.path())
    }

    /// Starts an allocator whose settings name its address, and the ensemble if there is one.
    #[must_use]
    pub fn start_allocator(&self, host: usize, flags: &[&str]) -> Started {
        let registry = self.zookeeper.as_ref().map(|ensemble| ensemble.url("headroom"));
        let registry = registry.map(|url| format!("registry = {url:?}\n")).unwrap_or_default();
        let settings = format!("listen = {:?}\n{registry}", self.address(host));
        self.start_with(host, &settings, flags, "")
    }

    /// Starts an allocator that knows nothing but `invitation`, or what it has learned from one before.
    #[must_use]
    pub fn join_allocator(&self, host: usize, invitation: &str) -> Started {
        let flags: &[_] = if invitation.is_empty() { &[] } else { &["--join"] };
        self.start_with(host, "", flags, invitation)
    }

    fn start_with(&self, host: usize, settings: &str, flags: &[&str], input: &str) -> Started {
        let settings = format!(
            "step = \"200ms\"\nsession_timeout = \"{}s\"\nstate_dir = {:?}\n{settings}",
            SESSION.as_secs(),
            self.dir(host).join("allocator")
        );
        let settings = self.workspace.write(&format!("allocator-{host}.toml"), &settings);
        let mut command = program("headroom allocator");
        command.arg("--config").arg(settings).args(flags);
        self.start_on(host, &command, input)
    }

    /// Runs `headroom` on a host.
    #[must_use]
    pub fn headroom(&self, host: usize, line: &[&str]) -> Done {
        self.paste(host, line, "")
    }

    /// Runs `headroom` on a host, with something on its standard input.
    #[must_use]
    pub fn paste(&self, host: usize, line: &[&str], input: &str) -> Done {
        let mut command = program("headroom");
        command.args(line);
        if !self.dir(host).join(".config/headroom/membership.json").exists() {
            command.env("HEADROOM_ADDRESS", self.address(host));
        }
        self.start_on(host, &command, input).done()
    }

    /// An invitation from the allocator of a host.
    ///
    /// # Panics
    /// It makes none.
    #[must_use]
    pub fn invite(&self, host: usize, arguments: &[&str]) -> String {
        let invited = self.headroom(host, &[&["--json", "invite"][..], arguments].concat());
        assert_eq!(invited.code, 0, "{invited:?}");
        invited.json()["invitation"].as_str().expect("a line").to_owned()
    }

    /// Joins a host as a node, and starts its agent.
    #[must_use]
    pub fn join_node(&self, host: usize, invitation: &str) -> Started {
        let mut command = program("headroom");
        command.arg("join").arg("--state-dir").arg(self.dir(host).join("agent"));
        command.args(["--cgroup-parent", self.workspace.cgroups.parent()]);
        self.start_on(host, &command, invitation)
    }

    /// Starts the agent of a host.
    #[must_use]
    pub fn start_agent(&self, host: usize, flags: &[&str]) -> Started {
        let mut command = program("headroom agent");
        command.arg("--state-dir").arg(self.dir(host).join("agent"));
        command.args(["--cgroup-parent", self.workspace.cgroups.parent()]).args(flags);
        self.start_on(host, &command, "")
    }

    /// Starts the task `long` from a host.
    ///
    /// # Panics
    /// It does not start.
    pub fn start_long_task(&self, host: usize) {
        self.wait_for_node(host);
        let line = ["run", "--detach", "--name", "long", "--", "sleep", "1000"];
        let started = self.headroom(host, &line);
        assert_eq!(started.code, 0, "{started:?}");
        self.wait_for_long_task(host);
    }

    /// Waits until the cluster knows, as seen from a host, that `long` runs on a connected agent.
    pub fn wait_for_long_task(&self, host: usize) {
        self.wait_for_node(host);
        self.wait_for(host, &["ps"], |listing| {
            let mut tasks = listing["tasks"].as_array().into_iter().flatten();
            tasks.any(|task| task["task_id"] == "long" && task["state"] == "running")
        });
    }

    /// Waits until an agent is connected, as seen from a host.
    pub fn wait_for_node(&self, host: usize) {
        self.wait_for(host, &["status"], |status| {
            let mut agents = status["agents"].as_array().into_iter().flatten();
            agents.any(|agent| agent["connected"] == true)
        });
    }

    /// The answer to `headroom LINE --json`, once it succeeds and `is_so` holds.
    ///
    /// # Panics
    /// That does not happen.
    pub fn wait_for(&self, host: usize, line: &[&str], is_so: impl Fn(&Json) -> bool) -> Json {
        wait_for(&format!("headroom {} on host {host}", line.join(" ")), || {
            let done = self.headroom(host, &[line, &["--json"]].concat());
            let answer = (done.code == 0).then(|| done.json());
            answer.filter(|answer| is_so(answer))
        })
    }

    /// The HTTP status of `/metrics` at the allocator of `host`, asked from the host `from`. `token`: `NAME:SECRET`.
    #[must_use]
    pub fn metrics_status(&self, host: usize, from: usize, token: Option<&str>) -> String {
        let mut command = Command::new("curl");
        command.args(["-s", "-k", "-m", "20", "-o", "/dev/null", "-w", "%{http_code}"]);
        command.args(token.into_iter().flat_map(|token| ["-u", token]));
        command.arg(format!("https://{}/metrics", self.address(host)));
        self.start_on(from, &command, "").done().out
    }

    /// What the allocator of a host says at `/healthz`; empty: it does not answer.
    #[must_use]
    pub fn health(&self, host: usize) -> String {
        let mut command = Command::new("curl");
        command.args(["-s", "-m", "2", &format!("http://{}/healthz", self.address(host))]);
        self.start_on(host, &command, "").done().out
    }
}
