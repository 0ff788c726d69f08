//! A cluster of one node, either as `headroom up` or as separate allocator and agent.

use std::{collections::BTreeSet, path::PathBuf, process::Command};

use nix::sys::signal::Signal;

use crate::{
    Json,
    command::{Done, Started},
    daemon::{Daemon, program},
    patience::{wait_for, wait_or, wait_until},
    ports::free_port,
    workspace::Workspace,
};

/// Settings of the daemons, as the texts of their configuration files.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Lines for the allocator's file (TOML).
    pub allocator: String,
    /// Lines for the agent's file (TOML).
    pub agent: String,
    /// Address on which to listen. If empty, any free port of 127.0.0.1.
    pub listen: String,
    /// Environment variables of the agent, by name.
    pub variables: Vec<(String, String)>,
}

impl Settings {
    /// Default settings, except that agents report every 200 ms.
    #[must_use]
    pub fn quick() -> Self {
        Self { allocator: "step = \"200ms\"\n".into(), ..Self::default() }
    }

    /// Adds lines to the agent's file.
    #[must_use]
    pub fn agent(mut self, lines: &str) -> Self {
        self.agent.push_str(lines);
        self
    }

    /// Adds an environment variable of the agent.
    #[must_use]
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.into(), value.into()));
        self
    }

    /// Adds lines to the allocator's file.
    #[must_use]
    pub fn allocator(mut self, lines: &str) -> Self {
        self.allocator.push_str(lines);
        self
    }
}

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
        let state = workspace.state();
        // The allocator may be started again there.
        let (agent, allocator, address) = (None, None, format!("127.0.0.1:{}", free_port()));
        let mut cluster = Self { agent, allocator, address, state, workspace };
        cluster.start_allocator(settings);
        cluster.start_agent(settings, &[]);
        cluster.wait_until_connected();
        cluster
    }

    /// Starts the allocator, or starts it again at its former address.
    ///
    /// # Panics
    /// The allocator does not listen.
    pub fn start_allocator(&mut self, settings: &Settings) {
        let config = self.workspace.write("allocator.toml", &settings.allocator);
        let mut command = program("headroom-allocator");
        command.arg("--config").arg(config).args(["--listen", &self.address]);
        command.arg("--state-dir").arg(self.state.join("allocator"));
        let starts = self.workspace.path().join(format!("allocator-{}.log", unique_number()));
        let daemon = Daemon::start(command, &starts);
        self.address = logged_address(&daemon, "listening address=");
        self.allocator = Some(daemon);
    }

    /// Starts the agent, or starts it again, with additional flags.
    pub fn start_agent(&mut self, settings: &Settings, flags: &[&str]) {
        let config = self.workspace.write("agent.toml", &settings.agent);
        let mut command = program("headroom-agent");
        command.arg("--config").arg(config).arg("--state-dir").arg(self.state.join("agent"));
        command.args(["--allocator", &format!("http://{}", self.address)]);
        command.args(["--cgroup-parent", self.workspace.cgroups.parent()]).args(flags);
        command.envs(settings.variables.clone());
        let log = self.workspace.path().join(format!("agent-{}.log", unique_number()));
        self.agent = Some(Daemon::start(command, &log));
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

    /// Waits until the agent is connected.
    pub fn wait_until_connected(&self) {
        // The cluster may know agents of an earlier time.
        wait_until("the agent is linked", || {
            let status = self.status();
            let mut agents = status["agents"].as_array().into_iter().flatten();
            agents.any(|agent| agent["connected"] == true)
        });
    }

    /// The only node in `headroom status --json`, or null.
    #[must_use]
    pub fn node(&self) -> Json {
        self.status()["agents"].get(0).cloned().unwrap_or_default()
    }

    /// The output of `headroom status --json`, or null if the command fails.
    #[must_use]
    pub fn status(&self) -> Json {
        let done = self.headroom(&["status", "--json"]);
        if done.code == 0 { done.json() } else { Json::Null }
    }

    /// A task by its name, also if it has ended. Null if there is none.
    #[must_use]
    pub fn task(&self, name: &str) -> Json {
        let done = self.headroom(&["ps", "--all", "--json"]);
        let mut listing = if done.code == 0 { done.json() } else { Json::Null };
        let tasks = listing["tasks"].as_array_mut().map(std::mem::take).unwrap_or_default();
        tasks.into_iter().find(|task| task["task_id"] == name).unwrap_or_default()
    }

    /// Waits until the task is in this state.
    ///
    /// # Panics
    /// The task does not reach the state.
    pub fn wait_for_state(&self, name: &str, state: &str) -> Json {
        let mut task = Json::Null;
        let is_so = wait_or(|| {
            task = self.task(name);
            task["state"] == state
        });
        assert!(is_so, "timed out waiting for task {name} to be {state}; it is {task}");
        task
    }

    /// Waits until the reported usage of a task, `cpus` or `memory_mib`, exceeds a value.
    ///
    /// # Panics
    /// The usage does not reach the value.
    pub fn wait_for_usage(&self, name: &str, what: &str, more_than: f64) {
        let mut task = Json::Null;
        let is_so = wait_or(|| {
            task = self.task(name);
            task["used"][what].as_f64() > Some(more_than)
        });
        assert!(is_so, "timed out waiting for {what} above {more_than}: {task}; {}", self.node());
    }

    /// The command `headroom` with this cluster's address and these arguments.
    #[must_use]
    pub fn command(&self, line: &[&str]) -> Command {
        let mut command = program("headroom");
        command.args(["--address", &self.address]).args(line);
        command
    }

    /// Starts `headroom` with these arguments.
    #[must_use]
    pub fn start(&self, line: &[&str]) -> Started {
        Started::new(self.command(line), self.workspace.path())
    }

    /// Runs `headroom` with these arguments and waits until it ends.
    #[must_use]
    pub fn headroom(&self, line: &[&str]) -> Done {
        self.start(line).done()
    }

    /// As [`Self::headroom`], for a command that has to succeed. Returns its output.
    ///
    /// # Panics
    /// It fails.
    pub fn well(&self, line: &[&str]) -> String {
        let done = self.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
        done.out
    }

    /// Runs `headroom run` with these arguments and waits until it ends. The task gets 64 MiB
    /// unless the arguments say otherwise.
    #[must_use]
    pub fn run(&self, line: &[&str]) -> Done {
        self.headroom(&run_arguments(line))
    }

    /// Starts `headroom run` for a task with this name, and waits until the task runs.
    ///
    /// # Panics
    /// The command ended before that.
    #[must_use]
    pub fn run_named(&self, name: &str, line: &[&str]) -> Started {
        let mut started = self.start(&run_arguments(&[&["--name", name], line].concat()));
        wait_until(&format!("task {name} runs"), || {
            assert!(!started.has_ended(), "it ended: {}", started.err());
            self.task(name)["state"] == "running"
        });
        started
    }

    /// Waits until a task has processes and returns their ids. A task is already reported as
    /// running when its process is being started.
    #[must_use]
    pub fn task_pids(&self) -> BTreeSet<i32> {
        wait_for("a task's process", || {
            Some(self.workspace.cgroups.task_pids()).filter(|pids| !pids.is_empty())
        })
    }

    /// Waits until no container has a process or a directory.
    pub fn wait_until_empty(&self) {
        wait_until("no container is left", || self.workspace.cgroups.containers().is_empty());
    }

    /// The address on which the agent serves sandboxes and metrics.
    #[must_use]
    pub fn agent_address(&self) -> String {
        logged_address(self.agent(), "sandboxes and figures are on http://")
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

pub(crate) fn run_arguments<'a>(line: &[&'a str]) -> Vec<&'a str> {
    let memory: &[&str] = if line.contains(&"--memory") { &[] } else { &["--memory", "64MiB"] };
    [&["run"], memory, line].concat()
}

pub(crate) fn find_file(dir: &std::path::Path, name: &str) -> Option<PathBuf> {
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
pub(crate) fn logged_address(daemon: &Daemon, words: &str) -> String {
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
