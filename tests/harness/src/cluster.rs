//! A cluster of one node, either as `headroom up` or as separate allocator and agent.

mod queries;
mod settings;

pub use queries::run_arguments;
pub use settings::Settings;

use std::{net::SocketAddr, os::unix::process::CommandExt as _, path::PathBuf, process::Command};

use nix::sys::signal::Signal;

use crate::{
    can_run,
    daemon::{Daemon, program},
    ports::free_port,
    wait::wait_for,
    workspace::Workspace,
};

/// A running cluster. Dropping it ends the daemons and removes their cgroups and files.
#[derive(Debug)]
pub struct Cluster {
    // Fields are dropped in this order: the daemons must end before their files are removed.
    agent: Option<Daemon>,
    allocator: Option<Daemon>,
    address: String,
    state: PathBuf,
    /// Directory and cgroups of this cluster.
    pub workspace: Workspace,
}

impl Cluster {
    /// Starts `headroom up` and waits until the agent is connected.
    #[must_use]
    pub fn up(settings: &Settings) -> Self {
        let workspace = Workspace::new();
        let state = workspace.state();
        Self::up_in(settings, workspace, state)
    }

    /// A cluster with [`Settings::quick`], if one can run here.
    #[must_use]
    pub fn quick() -> Option<Self> {
        can_run().then(|| Self::up(&Settings::quick()))
    }

    /// As [`Self::up`], with the state in the directory `state`.
    #[must_use]
    pub fn up_in(settings: &Settings, workspace: Workspace, state: PathBuf) -> Self {
        Self::up_with(settings, workspace, state, |command| command)
    }

    /// As [`Self::up`], with a changed command.
    #[must_use]
    pub fn up_with(
        settings: &Settings,
        workspace: Workspace,
        state: PathBuf,
        change: impl Fn(Command) -> Command,
    ) -> Self {
        let command = change(up_command(settings, &workspace, &state));
        let daemon = Daemon::start(command, &workspace.path().join("up.log"));
        let address = logged_address(&daemon, "headroom serves on http://");
        let cluster = Self { agent: None, allocator: Some(daemon), address, state, workspace };
        cluster.wait_until_connected();
        cluster
    }

    /// Starts `headroom up` again after it has ended, with the same state.
    pub fn restart_up(&mut self, settings: &Settings) {
        let command = up_command(settings, &self.workspace, &self.state);
        let daemon = Daemon::start(command, &self.workspace.path().join("up-again.log"));
        self.address = logged_address(&daemon, "headroom serves on http://");
        self.allocator = Some(daemon);
        self.wait_until_connected();
    }

    /// Starts an allocator and an agent, and waits until the agent is connected.
    #[must_use]
    pub fn start_separately(settings: &Settings) -> Self {
        Self::start_separately_in(settings, Workspace::new())
    }

    /// As [`Self::start_separately`], in this workspace.
    #[must_use]
    pub fn start_separately_in(settings: &Settings, workspace: Workspace) -> Self {
        let mut cluster = Self::without_agent(settings, workspace);
        cluster.start_agent(settings, &[]);
        cluster.wait_until_connected();
        cluster
    }

    /// Starts only an allocator.
    #[must_use]
    pub fn without_agent(settings: &Settings, workspace: Workspace) -> Self {
        let state = workspace.state();
        // The allocator may be started again there.
        let (agent, allocator, address) = (None, None, format!("127.0.0.1:{}", free_port()));
        let mut cluster = Self { agent, allocator, address, state, workspace };
        cluster.start_allocator(settings);
        cluster
    }

    /// Starts the allocator, or starts it again at its former address.
    ///
    /// # Panics
    /// The allocator does not listen.
    pub fn start_allocator(&mut self, settings: &Settings) {
        let config = self.workspace.write("allocator.toml", &settings.allocator);
        let mut command = program("headroom allocator");
        command.arg("--config").arg(config).args(["--listen", &self.address]);
        command.arg("--state-dir").arg(self.state.join("allocator"));
        // Ctrl-C is for a demo, which ends its tasks before their cluster.
        command.process_group(0);
        let starts = self.workspace.path().join(format!("allocator-{}.log", unique_number()));
        let daemon = Daemon::start(command, &starts);
        self.address = logged_address(&daemon, "listening address=");
        self.allocator = Some(daemon);
    }

    /// Starts the agent, or starts it again, with additional flags.
    pub fn start_agent(&mut self, settings: &Settings, flags: &[&str]) {
        let mut command = self.agent_command(settings, "agent", self.workspace.cgroups.parent());
        command.args(flags);
        let log = self.workspace.path().join(format!("agent-{}.log", unique_number()));
        self.agent = Some(Daemon::start(command, &log));
    }

    /// The command for an agent of this cluster. Its settings and state are called `name`.
    #[must_use]
    pub fn agent_command(&self, settings: &Settings, name: &str, cgroup_parent: &str) -> Command {
        let config = self.workspace.write(&format!("{name}.toml"), &settings.agent);
        let mut command = program("headroom agent");
        command.arg("--config").arg(config).arg("--state-dir").arg(self.state.join(name));
        command.args(["--allocator", &format!("http://{}", self.address)]);
        command.args(["--cgroup-parent", cgroup_parent]).envs(settings.variables.clone());
        command
    }

    /// Kills the agent, as if it had crashed.
    pub fn kill_agent(&mut self) {
        self.agent.take().expect("a separate agent").kill();
    }

    /// Ends the agent with SIGTERM and waits for its exit.
    pub fn stop_agent(&mut self) {
        let mut agent = self.agent.take().expect("a separate agent");
        agent.signal(Signal::SIGTERM);
        assert_eq!(agent.wait(), 0, "{}", agent.log());
    }

    /// Kills the allocator; with `headroom up`, this kills the agent too.
    pub fn kill_allocator(&mut self) {
        self.allocator.take().expect("an allocator").kill();
    }

    /// The agent's process; with `headroom up`, the process of both.
    #[must_use]
    pub fn agent(&self) -> &Daemon {
        self.agent.as_ref().or(self.allocator.as_ref()).expect("an agent")
    }

    /// The allocator's process; with `headroom up`, the process of both.
    ///
    /// # Panics
    /// It was killed.
    #[must_use]
    pub fn allocator(&self) -> &Daemon {
        self.allocator.as_ref().expect("an allocator")
    }

    /// The allocator's address as `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The same, to connect to.
    ///
    /// # Panics
    /// The allocator has logged no address.
    #[must_use]
    pub fn socket(&self) -> SocketAddr {
        self.address.parse().expect("an address")
    }

    /// The address on which the agent serves sandboxes and metrics.
    #[must_use]
    pub fn agent_address(&self) -> String {
        logged_address(self.agent(), "serving sandboxes and metrics on http://")
    }

    /// The file with this name in any task's sandbox.
    #[must_use]
    pub fn sandbox_file(&self, name: &str) -> Option<PathBuf> {
        let sandboxes = self.state.join("agent/slaves");
        find_file(&sandboxes, name)
    }
}

/// The command `headroom up`.
#[must_use]
pub fn up_command(settings: &Settings, workspace: &Workspace, state: &std::path::Path) -> Command {
    let mut command = program("headroom");
    let listen = if settings.listen.is_empty() { "127.0.0.1:0" } else { &settings.listen };
    command.args(["up", "--listen", listen]).arg("--state-dir").arg(state);
    command.args(["--cgroup-parent", workspace.cgroups.parent()]);
    command.envs(settings.variables.clone());
    command.arg("--allocator-config").arg(workspace.write("allocator.toml", &settings.allocator));
    command.arg("--agent-config").arg(workspace.write("agent.toml", &settings.agent));
    command
}

pub fn find_file(dir: &std::path::Path, name: &str) -> Option<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).find_map(|path| {
        if path.is_dir() { find_file(&path, name) } else { path.ends_with(name).then_some(path) }
    })
}

fn unique_number() -> u32 {
    use std::sync::atomic::{AtomicU32, Ordering};
    static COUNTER: AtomicU32 = AtomicU32::new(0);
    COUNTER.fetch_add(1, Ordering::Relaxed)
}

/// Waits until the daemon logs `words`, and returns the word after them.
pub fn logged_address(daemon: &Daemon, words: &str) -> String {
    wait_for(&format!("{words:?} in the log"), || {
        let log = without_colours(&daemon.log());
        let rest = log.split_once(words)?.1;
        let end = rest.find([' ', ';', '\n'])?;
        Some(rest[..end].to_owned())
    })
}

/// Removes the escape sequences for a terminal's colours.
fn without_colours(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |sum, part| sum + part.split_once('m').map_or(part, |(_, rest)| rest))
}
