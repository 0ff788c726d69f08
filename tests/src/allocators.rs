//! Several allocators on one ensemble, with their agents.

mod closed;

pub use closed::Hosts;

use std::{
    fs,
    net::Ipv4Addr,
    path::PathBuf,
    time::{Duration, Instant},
};

use headroom_test_support::needs;
use nix::sys::signal::Signal;

use crate::{
    Json, Link, Network, Workspace, ZooKeeper,
    cluster::{find_file, logged_address, run_arguments},
    command::{Done, Started},
    daemon::{Daemon, program},
    ports::free_port,
    wait::{wait_for, wait_until},
};

/// Session timeout of the allocators. A busy machine must not cost a leadership.
pub const SESSION: Duration = Duration::from_secs(4);
/// The same in measurements.
pub const MEASURED_SESSION: Duration = Duration::from_secs(2);
/// Ends with 6 when its sandbox has a file `go`.
const WAITS: &str = "echo ready; while [ ! -e go ]; do sleep 0.05; done; echo bye; exit 6";

/// A cluster with several allocators. Dropping it ends all daemons and removes their files.
#[derive(Debug)]
pub struct Allocators {
    // Fields are dropped in this order: the daemons must end before their files are removed.
    agent: Option<Daemon>,
    /// Further agents, each with its own directory and cgroups.
    others: Vec<(Daemon, Workspace)>,
    allocators: Vec<Option<Daemon>>,
    addresses: Vec<String>,
    /// Session timeout of the allocators that start from now on.
    pub session: Duration,
    /// Further lines of their `allocator.toml`.
    pub settings: String,
    /// The ensemble.
    pub zookeeper: ZooKeeper,
    /// Environment variables of the daemons.
    variables: Vec<(&'static str, PathBuf)>,
    /// The allocators' hosts. None: they share the test's.
    network: Option<Network>,
    /// Directory and cgroups of this cluster.
    pub workspace: Workspace,
}

impl Allocators {
    /// Starts an ensemble of three, three allocators and an agent. None: ZooKeeper is not installed.
    #[must_use]
    pub fn start() -> Option<Self> {
        Self::start_with(Workspace::new(), Vec::new(), None)
    }

    /// As [`Self::start`], with each allocator on a separate host, whose links can be cut.
    #[must_use]
    pub fn start_on_hosts() -> Option<Self> {
        needs!(Iproute2);
        ZooKeeper::is_installed()
            .then(|| Network::new(3))
            .and_then(|network| Self::start_with(Workspace::new(), Vec::new(), Some(network)))
    }

    /// As [`Self::start`], with these environment variables for allocators and agent.
    #[must_use]
    pub fn start_with(
        workspace: Workspace,
        variables: Vec<(&'static str, PathBuf)>,
        network: Option<Network>,
    ) -> Option<Self> {
        let mut cluster = Self::start_without_agents(workspace, variables, network, false)?;
        cluster.start_agent();
        wait_until("the agent is linked", || cluster.status()["agents"][0]["connected"] == true);
        Some(cluster)
    }

    /// Starts an ensemble of three and three allocators, as measurements need them.
    #[must_use]
    pub fn start_measured() -> Option<Self> {
        Self::start_without_agents(Workspace::new(), Vec::new(), None, true)
    }

    fn start_without_agents(
        workspace: Workspace,
        variables: Vec<(&'static str, PathBuf)>,
        network: Option<Network>,
        is_measured: bool,
    ) -> Option<Self> {
        let host = network.as_ref().map(|_| Network::own_address(Link::Ensemble));
        let host = host.unwrap_or(Ipv4Addr::LOCALHOST);
        let zookeeper = ZooKeeper::start_on(host, 3, workspace.path(), is_measured)?;
        let host = |number| match &network {
            Some(network) => network.address(number, Link::Agents),
            None => Ipv4Addr::LOCALHOST,
        };
        let addresses = (0..3).map(|number| format!("{}:{}", host(number), free_port())).collect();
        let mut cluster = Self {
            agent: None,
            others: Vec::new(),
            allocators: (0..3).map(|_| None).collect(),
            addresses,
            session: if is_measured { MEASURED_SESSION } else { SESSION },
            settings: String::new(),
            zookeeper,
            variables,
            network,
            workspace,
        };
        (0..3).for_each(|number| cluster.start_allocator(number));
        Some(cluster)
    }

    /// Starts an allocator, or starts it again at its former address.
    pub fn start_allocator(&mut self, number: usize) {
        let name = format!("allocator-{number}");
        let config = format!(
            "step = \"200ms\"\nsession_timeout = \"{}s\"\nregistry = {:?}\nstate_dir = {:?}\n",
            self.session.as_secs(),
            self.zookeeper.url("headroom"),
            self.workspace.state().join(&name),
        );
        let config = self.workspace.write(&format!("{name}.toml"), &(config + &self.settings));
        let address = &mut self.addresses[number];
        let mut command = program("headroom allocator");
        command.arg("--config").arg(config).args(["--listen", address]);
        // Agents and commands come from another host, without keys.
        command.env("HEADROOM_OPEN", "true").envs(self.variables.iter().cloned());
        if let Some(network) = &self.network {
            command = network.on(number, &command);
        }
        let daemon = Daemon::start(command, &self.workspace.path().join(format!("{name}.log")));
        *address = logged_address(&daemon, "address=");
        self.allocators[number] = Some(daemon);
    }

    /// Starts the agent, which asks the ensemble who leads.
    pub fn start_agent(&mut self) {
        self.agent = Some(self.new_agent(&self.workspace));
    }

    /// Starts `count` further agents, and waits until all are linked.
    pub fn add_agents(&mut self, count: usize) {
        for _ in 0..count {
            let workspace = Workspace::new();
            self.others.push((self.new_agent(&workspace), workspace));
        }
        wait_until("all agents are linked", || {
            let status = self.status();
            let agents = status["agents"].as_array().into_iter().flatten();
            agents.filter(|agent| agent["connected"] == true).count() == self.others.len() + 1
        });
    }

    fn new_agent(&self, workspace: &Workspace) -> Daemon {
        let mut command = program("headroom agent");
        command.arg("--state-dir").arg(workspace.state().join("agent"));
        command.args(["--allocator", &self.zookeeper.url("headroom")]);
        command.args(["--cgroup-parent", workspace.cgroups.parent()]);
        command.envs(self.variables.iter().cloned());
        Daemon::start(command, &workspace.path().join("agent.log"))
    }

    /// Cuts a link of an allocator's host.
    pub fn cut(&self, number: usize, link: Link) {
        self.network.as_ref().expect("hosts").cut(number, link);
    }

    /// Heals a link of an allocator's host.
    pub fn heal(&self, number: usize, link: Link) {
        self.network.as_ref().expect("hosts").heal(number, link);
    }

    /// Kills the agent, as if it had crashed.
    pub fn kill_agent(&mut self) {
        self.agent.take().expect("it runs").kill();
    }

    /// Kills an allocator.
    pub fn kill(&mut self, number: usize) {
        self.allocators[number].take().expect("it runs").kill();
    }

    /// Sends a signal to an allocator.
    pub fn signal(&self, number: usize, signal: Signal) {
        self.allocators[number].as_ref().expect("it runs").signal(signal);
    }

    /// The process id of an allocator.
    #[must_use]
    pub fn pid(&self, number: usize) -> i32 {
        self.allocators[number].as_ref().expect("it runs").pid()
    }

    /// The address of an allocator.
    #[must_use]
    pub fn address(&self, number: usize) -> &str {
        &self.addresses[number]
    }

    /// The log of an allocator.
    #[must_use]
    pub fn log(&self, number: usize) -> String {
        self.allocators[number].as_ref().map(Daemon::log).unwrap_or_default()
    }

    /// Waits until another allocator than `former` leads and answers.
    #[must_use]
    pub fn wait_for_leader(&self, former: Option<usize>) -> usize {
        let others = || (0..self.addresses.len()).filter(|number| Some(*number) != former);
        wait_for("a leader", || others().find(|number| self.leads(*number)))
    }

    /// Whether an allocator answers as the leader.
    #[must_use]
    pub fn leads(&self, number: usize) -> bool {
        self.health(number).is_some_and(|health| health == "ok\n")
    }

    /// What an allocator says at `/healthz`. None: it does not answer.
    #[must_use]
    pub fn health(&self, number: usize) -> Option<String> {
        self.allocators[number].as_ref()?;
        let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(1)));
        let http = ureq::Agent::new_with_config(config.http_status_as_error(false).build());
        let url = format!("http://{}/healthz", self.addresses[number]);
        http.get(url).call().ok()?.body_mut().read_to_string().ok()
    }

    /// Runs `headroom` with the addresses of all allocators.
    #[must_use]
    pub fn headroom(&self, line: &[&str]) -> Done {
        self.start_command(line).done()
    }

    /// Starts `headroom` with the addresses of all allocators.
    #[must_use]
    pub fn start_command(&self, line: &[&str]) -> Started {
        let mut command = program("headroom");
        command.args(["--address", &self.addresses.join(",")]).args(line);
        Started::new(command, self.workspace.path())
    }

    /// Starts `headroom run`.
    #[must_use]
    pub fn run(&self, line: &[&str]) -> Started {
        self.start_command(&run_arguments(line))
    }

    /// Starts the task `one`, which runs until [`Self::end_waiting_task`].
    #[must_use]
    pub fn start_waiting_task(&self) -> Started {
        let run = self.run(&["--no-requeue", "--name", "one", "--", "sh", "-c", WAITS]);
        wait_until("the task is ready", || run.out().contains("ready"));
        run
    }

    /// Lets the task print `bye` and end with 6.
    ///
    /// # Panics
    /// There is no such task.
    pub fn end_waiting_task(&self) {
        let output = self.sandbox_file("stdout").expect("a sandbox");
        fs::write(output.with_file_name("go"), "").expect("go");
    }

    /// The output of `headroom status --json`, or null if nobody leads.
    #[must_use]
    pub fn status(&self) -> Json {
        let done = self.headroom(&["status", "--json"]);
        if done.code == 0 { done.json() } else { Json::Null }
    }

    /// A task by its name. Null if there is none.
    #[must_use]
    pub fn task(&self, name: &str) -> Json {
        let done = self.headroom(&["ps", "--all", "--json"]);
        let listing = if done.code == 0 { done.json() } else { Json::Null };
        let tasks = listing["tasks"].as_array().into_iter().flatten();
        tasks.into_iter().find(|task| task["task_id"] == name).cloned().unwrap_or_default()
    }

    /// The file with this name in any task's sandbox.
    #[must_use]
    pub fn sandbox_file(&self, name: &str) -> Option<PathBuf> {
        find_file(&self.workspace.state().join("agent/slaves"), name)
    }

    /// Kills the leader and waits for the next one. Returns it, and the time that it took.
    #[must_use]
    pub fn kill_leader(&mut self) -> (usize, Duration) {
        let leader = self.wait_for_leader(None);
        let killed = Instant::now();
        self.kill(leader);
        let next = self.wait_for_leader(Some(leader));
        let gap = killed.elapsed();
        self.start_allocator(leader);
        (next, gap)
    }
}
