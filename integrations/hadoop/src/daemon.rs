//! The tasks: one ResourceManager, and NodeManagers.

use std::net::TcpListener;
use std::ops::Range;

use headroom_proto::v1::{Command, Resources, TaskInfo};
use uuid::Uuid;

use crate::capacity::Capacity;
use crate::size::Size;

/// Hadoop's daemons serve this machine alone.
pub(crate) const HOST: &str = "127.0.0.1";
const MANAGER: &str = "resourcemanager-";
const NODE: &str = "nodemanager-";
/// Ports of NodeManagers, below those that the kernel and Headroom give to others.
const NODE_PORTS: Range<u16> = 20_000..31_000;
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
}

/// What all daemons of one YARN share.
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
        let (port, _) = task_id.strip_prefix(NODE)?.split_once('-')?;
        port.parse().ok().map(Daemon::Node)
    }

    /// A NodeManager that takes the place of a dead one, or has a port that is free on this machine.
    pub(crate) fn new_node(dead: &[u16]) -> Daemon {
        if let Some(port) = dead.iter().find(|port| is_free(**port)) {
            return Daemon::Node(*port);
        }
        let start = NODE_PORTS.start + (Uuid::new_v4().as_u128() % NODE_PORTS.len() as u128) as u16;
        let mut ports = (start..NODE_PORTS.end).chain(NODE_PORTS.start..start);
        Daemon::Node(ports.find(|port| is_free(*port)).unwrap_or(start))
    }

    pub(crate) fn task(self, environment: &Environment, size: Size) -> TaskInfo {
        let (name, arguments) = match self {
            Daemon::Manager => {
                (MANAGER.to_owned(), format!("{PACKAGE}.resourcemanager.ResourceManager"))
            }
            Daemon::Node(port) => (format!("{NODE}{port}-"), node_arguments(port, size)),
        };
        let unique = &Uuid::new_v4().simple().to_string()[..6];
        let variables = [("JAVA_HOME", &environment.java), ("CLASSPATH", &environment.classpath)];
        let command = Command {
            shell: format!("{JAVA} {arguments}"),
            environment: variables.map(|(name, value)| (name.into(), value.clone())).into(),
            user: environment.user.clone(),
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

/// Whether a daemon could listen on the port.
pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind((HOST, port)).is_ok()
}

/// All ports but one are the kernel's choice: the ResourceManager learns them.
fn node_arguments(port: u16, size: Size) -> String {
    let capacity = Capacity::of(size);
    let properties = [
        ("yarn.nodemanager.address", format!("{HOST}:{port}")),
        ("yarn.nodemanager.localizer.address", format!("{HOST}:0")),
        ("yarn.nodemanager.webapp.address", format!("{HOST}:0")),
        ("mapreduce.shuffle.port", "0".into()),
        ("yarn.nodemanager.local-dirs", "\"$MESOS_SANDBOX/local\"".into()),
        ("yarn.nodemanager.log-dirs", "\"$MESOS_SANDBOX/logs\"".into()),
        ("yarn.nodemanager.resource.memory-mb", capacity.memory_mib.to_string()),
        ("yarn.nodemanager.resource.cpu-vcores", capacity.virtual_cores.to_string()),
    ];
    let properties = properties.map(|(name, value)| format!(" -D {name}={value}"));
    format!("{PACKAGE}.nodemanager.NodeManager{}", properties.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_known_by_its_name() {
        let text = |name: &str| name.to_owned();
        let environment = Environment { java: text("/j"), classpath: text("/c"), user: text("a") };
        let size = Size { cpus: 1.0, memory_mib: 2048 };
        for daemon in [Daemon::Manager, Daemon::new_node(&[])] {
            let task = daemon.task(&environment, size);
            assert_eq!(Daemon::of(&task.task_id), Some(daemon));
        }
        assert_eq!(Daemon::of("nodemanager-x"), None);
        assert_eq!(Daemon::of("other"), None);
    }

    #[test]
    fn a_taken_port_is_found() {
        let listener = TcpListener::bind((HOST, 0)).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        assert!(!is_free(port));
        assert_ne!(Daemon::new_node(&[port]), Daemon::Node(port));
        drop(listener);
        assert_eq!(Daemon::new_node(&[port]), Daemon::Node(port));
    }
}
