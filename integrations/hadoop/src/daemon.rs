//! The tasks: one ResourceManager, and NodeManagers.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::time::Duration;

use headroom_proto::v1::{Command, Resources, TaskInfo};
use uuid::Uuid;

use crate::capacity::Capacity;
use crate::manager::YarnNode;
use crate::size::Size;

/// Hadoop's daemons serve this machine alone.
pub(crate) const HOST: &str = "127.0.0.1";
const MANAGER: &str = "resourcemanager-";
const NODE: &str = "nodemanager-";
/// Ports of NodeManagers, below those that the kernel and Headroom give to others.
const NODE_PORTS: Range<u16> = 20_000..31_000;
/// The same on other machines, where nobody can check that a port is free: below those that Headroom gives to jobs.
const JOINED_PORTS: Range<u16> = 10_000..20_000;
/// Java 17 refuses what Hadoop's libraries do, without this.
const JAVA: &str =
    "exec \"$JAVA_HOME/bin/java\" --add-opens=java.base/java.lang=ALL-UNNAMED -Xmx256m";
const PACKAGE: &str = "org.apache.hadoop.yarn.server";
/// A NodeManager signs off before it ends.
const GRACE_MS: u64 = 20_000;

/// Which daemon a task is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Daemon {
    Manager,
    /// A NodeManager with its port, by which the ResourceManager knows it.
    Node(u16),
    /// A NodeManager in a team's YARN.
    Joined(NodePorts),
}

/// Two ports tell a NodeManager from all others of a team, whichever name Hadoop finds for its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodePorts {
    pub(crate) rpc: u16,
    pub(crate) web: u16,
}

impl NodePorts {
    /// The ResourceManager keeps an entry for each host and RPC port for ever, so the same `seed` leads to the same RPC
    /// port, unless one of `taken` has it. `skipped`: so many others are passed over.
    pub(crate) fn choose(seed: &impl Hash, taken: &[Daemon], skipped: usize) -> Self {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(seed);
        let first = JOINED_PORTS.start + (hash % JOINED_PORTS.len() as u64) as u16;
        let is_taken = |port: &u16| {
            taken.iter().any(|daemon| matches!(daemon, Daemon::Joined(ports) if ports.rpc == *port))
        };
        let candidates = (first..JOINED_PORTS.end).chain(JOINED_PORTS.start..first);
        let rpc = candidates.filter(|port| !is_taken(port)).nth(skipped).unwrap_or(first);
        NodePorts { rpc, web: random_port(JOINED_PORTS) }
    }
}

/// What all daemons of a YARN on one machine share.
#[derive(Debug, Clone)]
pub(crate) struct Environment {
    pub(crate) java: String,
    pub(crate) classpath: String,
    pub(crate) user: String,
}

impl Daemon {
    pub(crate) fn of(task_id: &str) -> Option<Daemon> {
        if task_id.starts_with(MANAGER) {
            return Some(Daemon::Manager);
        }
        let parts: Vec<_> = task_id.strip_prefix(NODE)?.split('-').collect();
        match parts[..] {
            [port, _] => port.parse().ok().map(Daemon::Node),
            [rpc, web, _] => {
                Some(Daemon::Joined(NodePorts { rpc: rpc.parse().ok()?, web: web.parse().ok()? }))
            }
            _ => None,
        }
    }

    /// Whether this is the NodeManager that the ResourceManager lists, and counts on.
    pub(crate) fn is(self, node: &YarnNode) -> bool {
        match self {
            _ if node.is_gone() => false,
            Daemon::Manager => false,
            Daemon::Node(port) => node.port() == Some(port),
            Daemon::Joined(ports) => {
                node.port() == Some(ports.rpc) && node.web_port() == Some(ports.web)
            }
        }
    }

    pub(crate) fn task_with(
        self,
        shell: String,
        variables: &[(&str, String)],
        user: &str,
        size: Size,
    ) -> TaskInfo {
        let name = match self {
            Daemon::Manager => MANAGER.to_owned(),
            Daemon::Node(port) => format!("{NODE}{port}-"),
            Daemon::Joined(NodePorts { rpc, web }) => format!("{NODE}{rpc}-{web}-"),
        };
        let unique = &Uuid::new_v4().simple().to_string()[..6];
        let command = Command {
            shell,
            environment: variables
                .iter()
                .map(|(name, value)| ((*name).into(), value.clone()))
                .collect(),
            user: user.into(),
            ..Command::default()
        };
        let resources = Resources {
            cpus: size.cpus,
            memory_mib: size.memory_mib as f64,
            ..Resources::default()
        };
        TaskInfo {
            task_id: name + unique,
            resources: Some(resources),
            command: Some(command),
            kill_grace_ms: Some(GRACE_MS),
            ..TaskInfo::default()
        }
    }
}

impl Environment {
    pub(crate) fn manager(&self, size: Size) -> TaskInfo {
        self.task(Daemon::Manager, "resourcemanager.ResourceManager", size)
    }

    pub(crate) fn node(&self, port: u16, size: Size) -> TaskInfo {
        let arguments = format!("nodemanager.NodeManager{}", node_properties(HOST, port, 0, size));
        self.task(Daemon::Node(port), &arguments, size)
    }

    fn task(&self, daemon: Daemon, arguments: &str, size: Size) -> TaskInfo {
        let variables = [("JAVA_HOME", self.java.clone()), ("CLASSPATH", self.classpath.clone())];
        daemon.task_with(format!("{JAVA} {PACKAGE}.{arguments}"), &variables, &self.user, size)
    }
}

/// The port of a dead NodeManager, so that the next one takes its place, or one that is free on this machine.
pub(crate) fn node_port(dead: &[u16]) -> u16 {
    if let Some(port) = dead.iter().find(|port| is_free(**port)) {
        return *port;
    }
    let start = random_port(NODE_PORTS);
    let mut ports = (start..NODE_PORTS.end).chain(NODE_PORTS.start..start);
    ports.find(|port| is_free(*port)).unwrap_or(start)
}

fn random_port(range: Range<u16>) -> u16 {
    range.start + (Uuid::new_v4().as_u128() % range.len() as u128) as u16
}

/// Whether nobody listens on the port. A trial bind would make it a port of the node's owners, which no lent task gets.
pub(crate) fn is_free(port: u16) -> bool {
    const TIMEOUT: Duration = Duration::from_millis(100);
    TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), TIMEOUT).is_err()
}

/// A NodeManager's arguments, for a shell. A port of 0 is the kernel's choice: those who need it learn it.
pub(crate) fn node_properties(host: &str, port: u16, web_port: u16, size: Size) -> String {
    let capacity = Capacity::of(size);
    let properties = [
        ("yarn.nodemanager.address", format!("{host}:{port}")),
        ("yarn.nodemanager.localizer.address", format!("{host}:0")),
        ("yarn.nodemanager.webapp.address", format!("{host}:{web_port}")),
        ("mapreduce.shuffle.port", "0".into()),
        ("yarn.nodemanager.local-dirs", "\"$MESOS_SANDBOX/local\"".into()),
        ("yarn.nodemanager.log-dirs", "\"$MESOS_SANDBOX/logs\"".into()),
        ("yarn.nodemanager.resource.memory-mb", capacity.memory_mib.to_string()),
        ("yarn.nodemanager.resource.cpu-vcores", capacity.virtual_cores.to_string()),
    ];
    properties.map(|(name, value)| format!(" -D {name}={value}")).concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_task_is_known_by_its_name() {
        let size = Size { cpus: 1.0, memory_mib: 2048 };
        let ports = NodePorts::choose(&"a", &[], 0);
        for daemon in [Daemon::Manager, Daemon::Node(node_port(&[])), Daemon::Joined(ports)] {
            let task = daemon.task_with(String::new(), &[], "a", size);
            assert_eq!(Daemon::of(&task.task_id), Some(daemon));
        }
        assert_eq!(Daemon::of("nodemanager-x"), None);
        assert_eq!(Daemon::of("other"), None);
    }

    #[test]
    fn a_team_s_node_manager_with_the_same_port_is_not_ours() {
        let listed = |web: &str| YarnNode {
            id: "a:10001".into(),
            web_address: web.into(),
            ..YarnNode::default()
        };
        let ours = Daemon::Joined(NodePorts { rpc: 10_001, web: 10_002 });
        assert!(ours.is(&listed("a:10002")));
        assert!(!ours.is(&listed("a:8042")));
    }

    #[test]
    fn a_node_s_next_node_manager_has_the_port_of_the_last_one() {
        let first = NodePorts::choose(&"node", &[], 0);
        assert_eq!(NodePorts::choose(&"node", &[], 0).rpc, first.rpc);
        assert_ne!(NodePorts::choose(&"node", &[Daemon::Joined(first)], 0).rpc, first.rpc);
        assert_ne!(NodePorts::choose(&"node", &[], 1).rpc, first.rpc);
    }

    #[test]
    fn a_taken_port_is_found() {
        let listener = TcpListener::bind((HOST, 0)).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        assert!(!is_free(port));
        assert_ne!(node_port(&[port]), port);
        drop(listener);
        assert_eq!(node_port(&[port]), port);
    }
}
