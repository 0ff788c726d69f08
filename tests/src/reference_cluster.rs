//! The cluster on which a feature has to work: ordinary users on other people's servers. It has no route out.
//!
//! | machine | has |
//! |---|---|
//! | `laptop` | `ann`, `bob` and `cat`, signed in, with homes of their own; it accepts no connections |
//! | `login` | the same users, with homes that the nodes share, and Slurm's commands |
//! | `allocator` | the allocator of a closed cluster |
//! | `node1`, `node2` | agents that have joined with `--lend-only` |
//!
//! [`ReferenceCluster::with_nodes`] gives other nodes, and [`ReferenceCluster::sign_in`] adds `dan` and `eve`.

mod faults;

pub use faults::{FaultyCluster, Host};

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt as _, chown},
    path::{Path, PathBuf},
    thread,
};

use headroom_harness::cgroups::ServiceGroup;
use headroom_test_support::needs;

use crate::{
    Daemon, Link, Machine, Network, Shell, Workspace, can_run,
    machine::{GROUP, USERS},
};

const SIGNED_IN_USERS: [&str; 3] = ["ann", "bob", "cat"];
const PORT: u16 = 5050;
/// Each node takes the other one, and all other tests, for its owners. So that it lends all the same, it claims more
/// CPUs than it has, and does not reclaim. With this variable it has its defaults, which needs an idle machine.
const DEFAULT_NODES: &str = "HEADROOM_TEST_DEFAULT_NODES";

/// What a node claims to have.
#[derive(Clone, Copy, Debug)]
pub struct NodeSize {
    pub cpus: u32,
    pub memory_gib: u32,
}

#[derive(Debug)]
pub struct ReferenceCluster {
    // The daemons exit before their machines go.
    agents: Vec<Option<Daemon>>,
    allocator_daemon: Option<Daemon>,
    pub laptop: Machine,
    pub login: Machine,
    pub allocator: Machine,
    pub nodes: Vec<Machine>,
    /// One for each node, or empty: each node has `claimed_cpus`, and this machine's memory.
    sizes: Vec<NodeSize>,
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

    /// With a node of each size, from `node1` on, and these lines in each `agent.toml`.
    #[must_use]
    pub fn with_nodes(sizes: &[NodeSize], settings: &str) -> Option<Self> {
        let mut cluster = Self::new(sizes.len(), &[])?;
        cluster.sizes = sizes.to_vec();
        for node in 0..sizes.len() {
            cluster.join(node, settings);
        }
        Some(cluster)
    }

    /// `installed`: directories of the real machine, each with the path below `/home`, `/mnt` or `/usr/local/src` at
    /// which the cluster's machines have it. Isolated tasks see only the last one.
    #[must_use]
    pub fn without_nodes(installed: &[(&Path, &str)]) -> Option<Self> {
        Self::new(2, installed)
    }

    /// As [`Self::without_nodes`], with machines for so many.
    #[must_use]
    pub fn new(node_count: usize, installed: &[(&Path, &str)]) -> Option<Self> {
        let (mut cluster, _) = Self::machines(node_count, 0, installed)?;
        cluster.start_allocator();
        cluster.sign_in(&SIGNED_IN_USERS);
        Some(cluster)
    }

    /// Nothing runs on them yet. The list has the machines for further allocators.
    fn machines(
        node_count: usize,
        standby_count: usize,
        installed: &[(&Path, &str)],
    ) -> Option<(Self, Vec<Machine>)> {
        let mut names = machine_names(node_count);
        let first_standby = names.len();
        names.extend((0..standby_count).map(|standby| format!("allocator{}", standby + 2)));
        can_run().then_some(())?;
        needs!(Iproute2);
        let network = Network::new(names.len() as u8);
        network.allow_only_port(0, PORT);
        let shared = Workspace::new();
        let machine = |host: usize| {
            let name = names[host].as_str();
            let disk = if ["laptop", "allocator"].contains(&name) { name } else { "file-server" };
            let mut binds = accounts_and_hosts(&shared, &network, &names);
            binds.extend(user_files(&shared.path().join(disk), installed));
            Machine::new(&network, host, name, &binds)
        };
        let [laptop, login, allocator] = std::array::from_fn(machine);
        let nodes: Vec<_> = (first_standby - node_count..first_standby).map(machine).collect();
        let standbys = (first_standby..names.len()).map(machine).collect();
        let cluster = Self {
            agents: nodes.iter().map(|_| None).collect(),
            allocator_daemon: None,
            laptop,
            login,
            allocator,
            nodes,
            sizes: Vec::new(),
            claimed_cpus: 64,
            has_default_nodes: std::env::var_os(DEFAULT_NODES).is_some(),
            allocator_settings: String::new(),
            _shared: shared,
            network,
        };
        cluster
            .operator()
            .out(&format!("echo export HEADROOM_ADDRESS={} > .profile", cluster.address()));
        Some((cluster, standbys))
    }

    /// Signs users in on `laptop` and `login`. Every machine has accounts for `dan` and `eve`.
    pub fn sign_in(&self, users: &[&'static str]) {
        let machines = [(&self.laptop, ""), (&self.login, "headroom slurm install")];
        thread::scope(|scope| {
            for user in users {
                scope.spawn(move || {
                    for (machine, setup) in machines {
                        let join = self.join_line(&format!("--person {user}"));
                        machine.shell(user).out(&format!("{join}\n{setup}"));
                    }
                });
            }
        });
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
        let line = allocator_arguments(&self.allocator);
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
        let names = machine_names(self.nodes.len());
        let host = names.iter().position(|name| name == machine).expect("a machine");
        self.network.limit_rate(host, Link::Agents, rate);
    }

    /// While the laptop is offline, its packets vanish.
    pub fn set_laptop_online(&self, is_online: bool) {
        let change = if is_online { Network::heal } else { Network::cut };
        change(&self.network, 0, Link::Agents);
    }

    /// Calls a function in the network namespace of `login`.
    pub fn on_login_network<T: Send>(&self, function: impl FnOnce() -> T + Send) -> T {
        self.network.there(1, function)
    }

    /// Moves the calling thread into the network namespace of `login`.
    pub fn enter_login_network(&self) {
        self.network.enter(1);
    }

    /// Puts the allocator's machine, and what these users start later, into an idle cgroup, because they stand for
    /// machines with CPUs of their own. Dropping the result kills them.
    #[must_use]
    pub fn give_way_to_nodes(&self, users: &[Shell<'_>]) -> ServiceGroup {
        let group = self.laptop.workspace.cgroups.create_service("others").expect("a cgroup");
        let dir = group.dirs.iter().find(|dir| dir.join("cpu.idle").exists());
        let dir = dir.expect("the CPU controller of Linux 5.15").display();
        // A process may have exited meanwhile.
        self.operator().out(&format!(
            "echo 1 > {dir}/cpu.idle; chmod 666 {dir}/cgroup.procs
            for pid in $(pgrep --ns $$ --nslist uts); do echo $pid > {dir}/cgroup.procs || true; done"
        ));
        // On cgroup v2, users cannot move into it.
        let enter = format!("echo $$ 2> /dev/null > {dir}/cgroup.procs || chrt --idle --pid 0 $$");
        users.iter().for_each(|user| _ = user.out(&format!("echo '{enter}' >> .profile")));
        group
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

    /// The command with which somebody joins.
    #[must_use]
    pub fn join_line(&self, invitation_flags: &str) -> String {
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
        self.join_by_invitation(node, "--lend-only", settings);
    }

    /// The same for a node that also offers guaranteed resources.
    pub fn join_with_guarantees(&mut self, node: usize, settings: &str) {
        self.join_by_invitation(node, "", settings);
    }

    fn join_by_invitation(&mut self, node: usize, invitation_flags: &str, settings: &str) {
        let machine = &self.nodes[node];
        let root = machine.shell("root");
        if self.agents[node].take().is_none() {
            root.out(&format!(
                "{} --no-start --state-dir /srv/state",
                self.join_line(invitation_flags)
            ));
        }
        let beside_others = match self.sizes.get(node) {
            Some(NodeSize { cpus, memory_gib }) => {
                format!("cpus = {cpus}.0\nmemory_mib = {}.0\nreclaim = 'off'\n", memory_gib * 1024)
            }
            None if self.has_default_nodes => String::new(),
            None => format!("cpus = {}.0\nreclaim = 'off'\n", self.claimed_cpus),
        };
        root.write_file("agent.toml", &format!("{beside_others}{settings}\n"));
        self.agents[node] = Some(start_daemon(machine, &agent_arguments(machine)));
        self.operator()
            .until(&format!("headroom slurm sinfo -h -n node{} -o %t | grep -v down", node + 1));
    }
}

/// In the order of their hosts in the network.
fn machine_names(node_count: usize) -> Vec<String> {
    let nodes = (1..=node_count).map(|number| format!("node{number}"));
    ["laptop", "login", "allocator"].map(str::to_owned).into_iter().chain(nodes).collect()
}

fn allocator_arguments(machine: &Machine) -> String {
    format!("allocator --config allocator.toml --listen {}:{PORT}", machine.address)
}

fn agent_arguments(machine: &Machine) -> String {
    format!("agent --config agent.toml --cgroup-parent {}", machine.workspace.cgroups.parent())
}

fn start_daemon(machine: &Machine, arguments: &str) -> Daemon {
    let command =
        machine.shell("root").command(&format!("exec headroom {arguments} --state-dir /srv/state"));
    Daemon::start(command, &machine.workspace.path().join("daemon.log"))
}

fn accounts_and_hosts(
    shared: &Workspace,
    network: &Network,
    names: &[String],
) -> Vec<(PathBuf, PathBuf)> {
    let mut passwd = USERS
        .map(|(name, uid)| format!("{name}:x:{uid}:{GROUP}::/home/{name}:/bin/bash\n"))
        .concat();
    passwd += &fs::read_to_string("/etc/passwd").expect("the accounts");
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for (host, name) in names.iter().enumerate() {
        hosts += &format!("{} {name}\n", network.address(host, Link::Agents));
    }
    let files = [("passwd", passwd), ("hosts", hosts)];
    files.map(|(name, text)| (shared.write(name, &text), Path::new("/etc").join(name))).into()
}

/// Makes `/home`, `/mnt` and `/usr/local/src` in `disk`. The homes are open to all, so that only isolation hides them.
fn user_files(disk: &Path, installed: &[(&Path, &str)]) -> Vec<(PathBuf, PathBuf)> {
    let create = |path: &str| {
        let dir = disk.join(&path[1..]);
        DirBuilder::new().recursive(true).mode(0o755).create(&dir).expect("a directory");
        dir
    };
    for (name, uid) in USERS {
        chown(create(&format!("/home/{name}")), Some(uid), Some(GROUP)).expect("an owner");
    }
    let mut binds =
        Vec::from(["/home", "/mnt", "/usr/local/src"].map(|path| (create(path), path.into())));
    for (from, to) in installed {
        create(to);
        binds.push((from.into(), to.into()));
    }
    binds
}
