//! The reference cluster with parts that a test can break while other threads use it. Each daemon has a small disk of
//! its own, and there may be several allocators.

use std::{
    collections::BTreeMap,
    fmt, fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use nix::sys::signal::Signal;

use super::{
    PORT, ReferenceCluster, SIGNED_IN_USERS, agent_arguments, allocator_arguments, start_daemon,
};
use crate::{Daemon, Json, Link, Machine, Network, Shell, Workspace, ZooKeeper};

const NODE_COUNT: usize = 2;
/// The place of `allocator` in the network. The nodes follow, and then the other allocators.
const FIRST_ALLOCATOR_HOST: usize = 2;
/// The store takes no results with less than 1 GiB free. Only what is used takes memory.
const DISK_SIZE: &str = "4g";
/// A disk shrinks to this much free space before it is filled, because the filler takes memory.
const FILLER_BYTES: u64 = 64 << 20;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);

/// A machine with a daemon. The numbers begin at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Allocator(usize),
    Node(usize),
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allocator(number) => write!(f, "allocator{}", number + 1),
            Self::Node(number) => write!(f, "node{}", number + 1),
        }
    }
}

/// A daemon dies with the thread that has started it, so only the test's own thread may start one.
#[derive(Debug)]
pub struct FaultyCluster {
    // The daemons exit before their machines go.
    daemons: Mutex<BTreeMap<Host, Daemon>>,
    zookeeper: Option<Mutex<ZooKeeper>>,
    standbys: Vec<Machine>,
    pub ensemble_dir: Workspace,
    /// It has no daemons of its own.
    pub base: ReferenceCluster,
}

impl FaultyCluster {
    /// With two nodes of `node_cpus`, and these lines in each `allocator.toml` and `agent.toml`. Several allocators use
    /// ZooKeeper. `None`: no such cluster can run here.
    #[must_use]
    pub fn start(
        allocator_count: usize,
        node_cpus: u32,
        allocator_settings: &str,
        agent_settings: &str,
        installed: &[(&Path, &str)],
    ) -> Option<Self> {
        let (mut base, standbys) =
            ReferenceCluster::machines(NODE_COUNT, allocator_count - 1, installed)?;
        for machine in base.nodes.iter().chain(&standbys).chain([&base.allocator]) {
            machine.shell("root").out(&format!(
                "mkdir state; mount -t tmpfs -o size={DISK_SIZE},mode=711 none state"
            ));
        }
        base.claimed_cpus = node_cpus;
        base.allocator_settings = allocator_settings.to_owned();
        let ensemble_dir = Workspace::new();
        let mut zookeeper = None;
        if allocator_count > 1 {
            let address = Network::own_address(Link::Ensemble);
            let ensemble = ZooKeeper::start_on(address, 1, ensemble_dir.path(), false)?;
            base.allocator_settings += &format!("\nregistry = {:?}", ensemble.url("headroom"));
            zookeeper = Some(Mutex::new(ensemble));
        }
        base.start_allocator();
        let mut daemons = BTreeMap::new();
        for (standby, machine) in standbys.iter().enumerate() {
            let daemon = join_standby(&base, machine, allocator_settings);
            daemons.insert(Host::Allocator(standby + 1), daemon);
        }
        base.sign_in(&SIGNED_IN_USERS);
        let join = base.join_line("--person dan --operator");
        base.login.shell("dan").out(&join);
        base.join_both(agent_settings);
        daemons.insert(Host::Allocator(0), base.allocator_daemon.take()?);
        for (node, agent) in base.agents.iter_mut().enumerate() {
            daemons.insert(Host::Node(node), agent.take()?);
        }
        let daemons = Mutex::new(daemons);
        Some(Self { daemons, zookeeper, standbys, ensemble_dir, base })
    }

    /// An operator who reaches whichever allocator leads.
    #[must_use]
    pub const fn operator(&self) -> Shell<'_> {
        self.base.login.shell("dan")
    }

    #[must_use]
    pub fn hosts(&self) -> Vec<Host> {
        let allocators = (0..=self.standbys.len()).map(Host::Allocator);
        allocators.chain((0..NODE_COUNT).map(Host::Node)).collect()
    }

    /// The allocator that says that it leads.
    #[must_use]
    pub fn leader(&self) -> Option<Host> {
        (0..=self.standbys.len()).map(Host::Allocator).find(|host| {
            let address = self.machine(*host).address;
            let ask = || {
                let mut stream = TcpStream::connect((address, PORT)).ok()?;
                stream.set_read_timeout(Some(HEALTH_TIMEOUT)).ok()?;
                stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").ok()?;
                let mut answer = String::new();
                stream.read_to_string(&mut answer).ok()?;
                Some(answer.split_once("\r\n\r\n")?.1.trim() == "ok")
            };
            // From its own machine, which works while its links are cut.
            self.base.network.there(self.place(*host), ask) == Some(true)
        })
    }

    pub fn kill_daemon(&self, host: Host) {
        self.daemons().remove(&host).expect("it runs").kill();
    }

    pub fn start_daemon(&self, host: Host) {
        let machine = self.machine(host);
        let arguments = match host {
            Host::Allocator(_) => allocator_arguments(machine),
            Host::Node(_) => agent_arguments(machine),
        };
        self.daemons().insert(host, start_daemon(machine, &arguments));
    }

    pub fn signal_daemon(&self, host: Host, signal: Signal) {
        self.daemons()[&host].signal(signal);
    }

    /// Those that nobody has killed.
    #[must_use]
    pub fn exited_daemons(&self) -> Vec<Host> {
        let mut daemons = self.daemons();
        daemons.iter_mut().filter_map(|(host, it)| it.has_ended().then_some(*host)).collect()
    }

    /// The output of all daemons that the host has had.
    #[must_use]
    pub fn log(&self, host: Host) -> String {
        fs::read_to_string(self.machine(host).workspace.path().join("daemon.log")).expect("a log")
    }

    pub fn cut_link(&self, host: Host, link: Link) {
        self.base.network.cut(self.place(host), link);
    }

    pub fn heal_link(&self, host: Host, link: Link) {
        self.base.network.heal(self.place(host), link);
    }

    /// Takes all space that the disk of the state directory has left.
    pub fn fill_disk(&self, host: Host) {
        self.machine(host).shell("root").fails(
            &format!(
                "mount -o remount,size=$(( $(stat -f -c '(%b - %f) * %S' state) + {FILLER_BYTES} )) state
                cat /dev/zero > state/filler"
            ),
            "write error: No space left on device",
        );
    }

    pub fn free_disk(&self, host: Host) {
        self.machine(host)
            .shell("root")
            .out(&format!("rm state/filler; mount -o remount,size={DISK_SIZE} state"));
    }

    pub fn kill_zookeeper(&self) {
        self.zookeeper().kill_member(0);
    }

    pub fn start_zookeeper(&self) {
        self.zookeeper().start_member(0);
    }

    #[must_use]
    pub fn registry_url(&self) -> String {
        self.zookeeper().url("headroom")
    }

    fn zookeeper(&self) -> MutexGuard<'_, ZooKeeper> {
        self.zookeeper.as_ref().expect("several allocators").lock().expect("no panic")
    }

    fn daemons(&self) -> MutexGuard<'_, BTreeMap<Host, Daemon>> {
        self.daemons.lock().expect("no panic")
    }

    #[must_use]
    pub fn machine(&self, host: Host) -> &Machine {
        match host {
            Host::Allocator(0) => &self.base.allocator,
            Host::Allocator(number) => &self.standbys[number - 1],
            Host::Node(number) => &self.base.nodes[number],
        }
    }

    fn place(&self, host: Host) -> usize {
        match host {
            Host::Allocator(0) => FIRST_ALLOCATOR_HOST,
            Host::Allocator(number) => FIRST_ALLOCATOR_HOST + self.base.nodes.len() + number,
            Host::Node(number) => FIRST_ALLOCATOR_HOST + 1 + number,
        }
    }
}

fn join_standby(cluster: &ReferenceCluster, machine: &Machine, settings: &str) -> Daemon {
    let invited = cluster.operator().out("headroom --json invite --allocator");
    let invited: Json = serde_json::from_str(&invited).expect("JSON");
    let root = machine.shell("root");
    root.write_file(
        "invitation",
        &format!("{}\n", invited["invitation"].as_str().expect("a line")),
    );
    root.write_file("allocator.toml", &format!("{settings}\n"));
    let arguments = format!("{} --join < invitation", allocator_arguments(machine));
    let daemon = start_daemon(machine, &arguments);
    cluster.operator().until(&format!("headroom status --json | grep {}:{PORT}", machine.address));
    daemon
}
