//! The cluster on which a feature has to work: ordinary users on other people's servers. It has no route out.
//!
//! | machine | has |
//! |---|---|
//! | `laptop` | signed-in users with homes of their own; it accepts no connections |
//! | `login` | the same users, with homes that the nodes share, and Slurm's commands |
//! | `allocator` | the allocator of a closed cluster |
//! | `node1`, `node2` | agents that have joined with `--lend-only` |

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt as _, chown},
    path::{Path, PathBuf},
};

use crate::{
    Daemon, Link, Machine, Network, Shell, Workspace, can_run,
    machine::{GROUP, USERS},
};

const MACHINES: [&str; 5] = ["laptop", "login", "allocator", "node1", "node2"];
const PORT: u16 = 5050;
/// Each node takes the other one, and all other tests, for its owners. So that it lends all the same, it claims more
/// CPUs than it has, and does not reclaim. With this variable it has its defaults, which needs an idle machine.
const DEFAULT_NODES: &str = "HEADROOM_TEST_DEFAULT_NODES";

#[derive(Debug)]
pub struct ReferenceCluster {
    // The daemons exit before their machines go.
    agents: [Option<Daemon>; 2],
    allocator_daemon: Option<Daemon>,
    pub laptop: Machine,
    pub login: Machine,
    pub allocator: Machine,
    pub nodes: [Machine; 2],
    pub claimed_cpus: u32,
    /// For the nodes that join later; see [`DEFAULT_NODES`].
    pub has_default_nodes: bool,
    /// Lines of `allocator.toml` for its next start.
    pub allocator_settings: String,
    _shared: Workspace,
    network: Network,
}

impl ReferenceCluster {
    /// With both nodes. `None`: no cluster can run here.
    #[must_use]
    pub fn start() -> Option<Self> {
        let mut cluster = Self::without_nodes(&[])?;
        cluster.join_both("");
        Some(cluster)
    }

    /// `installed`: directories of the real machine, each with the path below `/home` or `/mnt` at which the
    /// cluster's machines have it.
    #[must_use]
    pub fn without_nodes(installed: &[(&Path, &str)]) -> Option<Self> {
        let network = can_run().then(|| Network::new(MACHINES.len() as u8))?;
        network.allow_only_port(0, PORT);
        let shared = Workspace::new();
        let [laptop, login, allocator, node1, node2] = std::array::from_fn(|host| {
            let name = MACHINES[host];
            let disk = if ["laptop", "allocator"].contains(&name) { name } else { "file-server" };
            let mut binds = accounts_and_hosts(&shared, &network);
            binds.extend(user_files(&shared.path().join(disk), installed));
            Machine::new(&network, host, name, &binds)
        });
        let mut cluster = Self {
            agents: [None, None],
            allocator_daemon: None,
            laptop,
            login,
            allocator,
            nodes: [node1, node2],
            claimed_cpus: 64,
            has_default_nodes: std::env::var_os(DEFAULT_NODES).is_some(),
            allocator_settings: String::new(),
            _shared: shared,
            network,
        };
        cluster
            .operator()
            .out(&format!("echo export HEADROOM_ADDRESS={} > .profile", cluster.address()));
        cluster.start_allocator();
        for (user, _) in USERS {
            for machine in [&cluster.laptop, &cluster.login] {
                machine.shell(user).out(&cluster.join_line(&format!("--person {user}")));
            }
            cluster.login.shell(user).out("headroom slurm install");
        }
        Some(cluster)
    }

    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{PORT}", self.allocator.address)
    }

    #[must_use]
    pub const fn operator(&self) -> Shell<'_> {
        self.allocator.shell("root")
    }

    pub fn start_allocator(&mut self) {
        self.kill_allocator();
        self.operator().write_file("allocator.toml", &format!("{}\n", self.allocator_settings));
        let line = format!("allocator --config allocator.toml --listen {}", self.address());
        self.allocator_daemon = Some(start_daemon(&self.allocator, &line));
        self.operator().until("headroom status");
    }

    pub fn kill_allocator(&mut self) {
        self.allocator_daemon = None;
    }

    /// Destroys a node with its tasks and its disk, and has the operator say so. It can join again.
    pub fn destroy(&mut self, node: usize) {
        self.agents[node] = None;
        headroom_harness::cgroups::remove(&self.nodes[node].workspace.cgroups.parents());
        self.nodes[node].shell("root").out("rm -rf state");
        self.operator().out(&format!("headroom gone --force node{}", node + 1));
    }

    /// Limits what reaches the machine of this name. `rate`: as tc(8) writes it.
    pub fn limit_rate(&self, machine: &str, rate: &str) {
        let host = MACHINES.iter().position(|name| *name == machine).expect("a machine");
        self.network.limit_rate(host, Link::Agents, rate);
    }

    /// Calls a function in the network namespace of `login`.
    pub fn on_login_network<T: Send>(&self, function: impl FnOnce() -> T + Send) -> T {
        self.network.there(1, function)
    }

    /// The processes of the allocator and the agents.
    #[must_use]
    pub fn daemon_pids(&self) -> Vec<i32> {
        self.agents.iter().chain([&self.allocator_daemon]).flatten().map(Daemon::pid).collect()
    }

    /// The cgroups that the agents have made, in all hierarchies.
    #[must_use]
    pub fn cgroup_count(&self) -> usize {
        fn count(dir: &Path) -> usize {
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            entries
                .filter(|entry| entry.path().is_dir())
                .map(|entry| 1 + count(&entry.path()))
                .sum()
        }
        self.nodes
            .iter()
            .flat_map(|node| node.workspace.cgroups.parent_dirs())
            .map(|dir| count(&dir))
            .sum()
    }

    fn join_line(&self, invitation_flags: &str) -> String {
        self.operator().out(&format!(
            "headroom invite {invitation_flags} | grep '| .*headroom join' | sed 's/sudo //'"
        ))
    }

    /// Joins both nodes, with these lines in their `agent.toml`.
    pub fn join_both(&mut self, settings: &str) {
        (0..self.nodes.len()).for_each(|node| self.join(node, settings));
    }

    /// Joins `nodes[node]`, or restarts its agent. Its state is in `/srv/state`.
    pub fn join(&mut self, node: usize, settings: &str) {
        let machine = &self.nodes[node];
        let root = machine.shell("root");
        if self.agents[node].take().is_none() {
            root.out(&format!(
                "{} --no-start --state-dir /srv/state",
                self.join_line("--lend-only")
            ));
        }
        let beside_others = match self.has_default_nodes {
            true => String::new(),
            false => format!("cpus = {}.0\nreclaim = 'off'\n", self.claimed_cpus),
        };
        root.write_file("agent.toml", &format!("{beside_others}{settings}\n"));
        let line = format!(
            "agent --config agent.toml --cgroup-parent {}",
            machine.workspace.cgroups.parent()
        );
        self.agents[node] = Some(start_daemon(machine, &line));
        self.operator()
            .until(&format!("headroom slurm sinfo -h -n node{} -o %t | grep -v down", node + 1));
    }
}

fn start_daemon(machine: &Machine, arguments: &str) -> Daemon {
    let command =
        machine.shell("root").command(&format!("exec headroom {arguments} --state-dir /srv/state"));
    Daemon::start(command, &machine.workspace.path().join("daemon.log"))
}

fn accounts_and_hosts(shared: &Workspace, network: &Network) -> Vec<(PathBuf, PathBuf)> {
    let mut passwd = USERS
        .map(|(name, uid)| format!("{name}:x:{uid}:{GROUP}::/home/{name}:/bin/bash\n"))
        .concat();
    passwd += &fs::read_to_string("/etc/passwd").expect("the accounts");
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for (host, name) in MACHINES.iter().enumerate() {
        hosts += &format!("{} {name}\n", network.address(host, Link::Agents));
    }
    let files = [("passwd", passwd), ("hosts", hosts)];
    files.map(|(name, text)| (shared.write(name, &text), Path::new("/etc").join(name))).into()
}

/// Makes `/home` and `/mnt` in `disk`. The homes are open to all, so that only isolation hides them.
fn user_files(disk: &Path, installed: &[(&Path, &str)]) -> Vec<(PathBuf, PathBuf)> {
    let create = |path: &str| {
        let dir = disk.join(&path[1..]);
        DirBuilder::new().recursive(true).mode(0o755).create(&dir).expect("a directory");
        dir
    };
    for (name, uid) in USERS {
        chown(create(&format!("/home/{name}")), Some(uid), Some(GROUP)).expect("an owner");
    }
    let mut binds = Vec::from(["/home", "/mnt"].map(|path| (create(path), path.into())));
    for (from, to) in installed {
        create(to);
        binds.push((from.into(), to.into()));
    }
    binds
}
