//! The demo's cluster: an allocator, and an agent for each node. Its end removes all of it.

use super::{cpu::CpuTimes, stop};
use anyhow::{Context as _, bail};
use headroom_harness::{
    binaries, cgroups,
    cluster::{self, Settings},
    daemon::{Daemon, die_with_parent},
    workspace::Workspace,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Whether lent resources are taken back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reclaim {
    On,
    Off,
}

/// The role of the batch job.
pub(super) const BATCH_ROLE: &str = "batch";
/// The demo's time is short: a task is young for 3 s, and its next 5 s are forecast (else 10 min each).
const FORECAST: &str = "forecast_young_s = 3\nforecast_horizon_s = 5\n";
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds on an idle machine take a minute on one that others keep busy.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The kernel checks a node's limit this often.
const PERIOD_US: u32 = 20_000;

/// A node of the cluster. All nodes are on this machine.
pub(super) struct Node {
    pub(super) name: &'static str,
    /// The most of the machine's cores that it may use.
    pub(super) limit_cores: Option<f64>,
    /// Lines of the agent's configuration file.
    pub(super) settings: String,
}

impl Node {
    /// A node with all of the machine's resources.
    pub(super) fn whole_machine(reclaim: Reclaim) -> Self {
        let reclaim = if reclaim == Reclaim::On { "on" } else { "off" };
        Self { name: "node", limit_cores: None, settings: format!("reclaim = \"{reclaim}\"\n") }
    }

    /// The parent of the node's cgroups. Lent work runs in a cgroup beside it, and yields only to the
    /// neighbours of that cgroup. So a node with the whole machine has no cgroup around both. A node
    /// with a limit needs one.
    fn parent(&self, cluster: &str) -> String {
        match self.limit_cores {
            None => cluster.to_owned(),
            Some(_) => format!("{cluster}/{}/agent", self.name),
        }
    }
}

/// A running cluster; dropping it ends its tasks and removes all it made.
pub(super) struct Cluster {
    /// The agent of each node, with the parent of its cgroups. They end before their files are removed.
    agents: Vec<(Daemon, String)>,
    running: cluster::Cluster,
}

impl Cluster {
    /// Starts the nodes, at least one.
    pub(super) fn start(headroom: &Path, nodes: &[Node]) -> anyhow::Result<Self> {
        binaries::take_from(headroom.parent().context("the program has no folder")?);
        let running = cluster::Cluster::without_agent(&Settings::default(), Workspace::new());
        let start = |node: &Node| {
            let parent = node.parent(running.workspace.cgroups.parent());
            let settings = Settings::default().agent(FORECAST).agent(&node.settings);
            let mut agent = running.agent_command(&settings, node.name, &parent);
            // Ctrl-C is for the demo, which ends the tasks before their cluster.
            agent.args(["--log-format", "json"]).process_group(0);
            let log = running.workspace.path().join(node.name).with_extension("log");
            (Daemon::start(agent, &log), parent)
        };
        let cluster = Self { agents: nodes.iter().map(start).collect(), running };
        cluster.wait_for_agents()?;
        nodes.iter().try_for_each(|node| cluster.limit(node))?;
        Ok(cluster)
    }

    /// Limits the node's cgroup, of cgroup v1 or v2.
    fn limit(&self, node: &Node) -> anyhow::Result<()> {
        let Some(cores) = node.limit_cores else { return Ok(()) };
        let quota_us = (cores * f64::from(PERIOD_US)) as u32;
        let files = [
            ("cpu.max", format!("{quota_us} {PERIOD_US}")),
            ("cpu.cfs_period_us", PERIOD_US.to_string()),
            ("cpu.cfs_quota_us", quota_us.to_string()),
        ];
        for group in
            cgroups::dirs(&[format!("{}/{}", self.running.workspace.cgroups.parent(), node.name)])
        {
            for (file, text) in &files {
                let file = group.join(file);
                if file.exists() {
                    fs::write(&file, text)
                        .with_context(|| format!("cannot write {}", file.display()))?;
                }
            }
        }
        Ok(())
    }

    fn wait_for_agents(&self) -> anyhow::Result<()> {
        stop::wait("the agents' first metrics", START_TIMEOUT, || {
            let measured = |agent: &Value| agent["used"]["cpus"].is_number();
            let measured = self.agents()?.iter().filter(|agent| measured(agent)).count();
            Ok((measured == self.agents.len()).then_some(()))
        })
    }

    /// The command `headroom` for this cluster.
    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.running.command(arguments);
        command.process_group(0);
        die_with_parent(&mut command);
        command
    }

    /// What a command prints.
    pub(super) fn ask(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.command(arguments).output()?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            bail!("headroom {}: {text}", arguments.join(" "));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// A directory for files of the demo. It goes with the cluster.
    pub(super) fn dir(&self) -> &Path {
        self.running.workspace.path()
    }

    /// The allocator's `HOST:PORT`.
    pub(super) fn address(&self) -> &str {
        self.running.address()
    }

    /// The file that lets the service's bursts begin.
    pub(super) fn start_file(&self) -> PathBuf {
        self.dir().join("start")
    }

    /// The CPU time of the node and of the demo's part in it.
    pub(super) fn cpu_times(&self) -> anyhow::Result<CpuTimes> {
        let groups = |ending: &str| -> Vec<_> {
            let of = |(_, parent): &(_, String)| cgroups::dirs(&[format!("{parent}{ending}")]);
            self.agents.iter().map(of).collect()
        };
        let (guaranteed, lent) = (groups(""), groups("-revocable"));
        let daemons = self.agents.iter().map(|(agent, _)| agent).chain([self.running.allocator()]);
        let daemons: Vec<_> = daemons.map(|daemon| daemon.pid().cast_unsigned()).collect();
        CpuTimes::now(&guaranteed, &lent, &daemons)
    }

    fn ask_json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.ask(arguments)?)?)
    }

    /// Lets work of the role [`BATCH_ROLE`] run on lent resources, or not.
    pub(super) fn lend(&self, lend: bool) -> anyhow::Result<()> {
        self.ask(&["role", "set", BATCH_ROLE, "--opportunistic", &lend.to_string()]).map(drop)
    }

    /// The nodes as `headroom status --json` shows them.
    pub(super) fn agents(&self) -> anyhow::Result<Vec<Value>> {
        Ok(array(self.ask_json(&["status", "--json"])?["agents"].take()))
    }

    /// The only node.
    pub(super) fn agent(&self) -> anyhow::Result<Value> {
        Ok(self.agents()?.into_iter().next().unwrap_or_default())
    }

    /// The running tasks as `headroom ps --json` shows them.
    pub(super) fn tasks(&self) -> anyhow::Result<Vec<Value>> {
        let mut tasks = array(self.ask_json(&["ps", "--json"])?["tasks"].take());
        tasks.retain(|task| task["state"] == "running");
        Ok(tasks)
    }

    /// Whether a task runs.
    pub(super) fn runs(&self, task: &str) -> anyhow::Result<bool> {
        Ok(self.tasks()?.iter().any(|one| one["task_id"] == task))
    }

    /// Starts `headroom run`; its standard output is the task's.
    pub(super) fn run(&self, arguments: &[&str]) -> anyhow::Result<Child> {
        let mut command = self.command(&["run"]);
        let errors = File::create(self.dir().join("run.err"))?;
        Ok(command.args(arguments).stdout(Stdio::piped()).stderr(errors).spawn()?)
    }

    /// Ends what ran and returns the agents' logs, which have the waits of each task that has ended.
    pub(super) fn finish(mut self) -> anyhow::Result<String> {
        for task in self.ask(&["ps", "-q"])?.lines() {
            // It may have ended meanwhile.
            let _ = self.ask(&["kill", task, "--grace", "1s"]);
        }
        let none_runs = || Ok(self.ask(&["ps", "-q"])?.trim().is_empty().then_some(()));
        stop::wait("the tasks' end", STOP_TIMEOUT, none_runs)?;
        let logs = self.agents.iter_mut().map(|(agent, _)| {
            agent.signal(Signal::SIGTERM);
            agent.wait();
            agent.log()
        });
        Ok(logs.collect())
    }
}

fn array(value: Value) -> Vec<Value> {
    if let Value::Array(values) = value { values } else { Vec::new() }
}

fn lives(child: &mut Child) -> bool {
    matches!(child.try_wait(), Ok(None))
}

/// Asks a child to end, and forces it when it does not.
pub(crate) fn terminate(child: &mut Child) {
    // The number of one that has ended may be another process' by now.
    if !lives(child) {
        return;
    }
    let pid = Pid::from_raw(child.id() as i32);
    let _ = kill(pid, Signal::SIGTERM);
    let ended = stop::wait_through("a process to end", STOP_TIMEOUT, || Ok(child.try_wait()?));
    if ended.is_err() {
        let _ = child.kill();
        let _ = child.wait();
    }
}
