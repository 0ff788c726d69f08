//! The task of a NodeManager that joins a team's YARN.

use headroom_proto::v1::{Offer, TaskInfo};

use super::node_configuration::{self, START_SCRIPT};
use crate::daemon::{self, Daemon, NodePorts};
use crate::directory::NODE_CONFIGURATION;
use crate::hadoop::FOLDERS;
use crate::settings::NodeFiles;
use crate::size::Size;
use crate::team::Team;

/// A NodeManager without the last two would start, and then fail the containers of the team's jobs.
const NEEDED_JARS: [&str; 4] = [
    "hadoop-yarn-server-nodemanager",
    "hadoop-mapreduce-client-shuffle",
    "hadoop-mapreduce-client-app",
    "hadoop-hdfs-client",
];

pub(super) fn node_manager(
    team: &Team,
    files: &NodeFiles,
    user: &str,
    offer: &Offer,
    ports: NodePorts,
    size: Size,
) -> TaskInfo {
    // A node's own name often leads to loopback there, and nowhere elsewhere.
    let host = if offer.address.is_empty() { &offer.hostname } else { &offer.address };
    let shell = format!(
        "exec /bin/sh \"$MESOS_SANDBOX/{NODE_CONFIGURATION}/{START_SCRIPT}\" \
         -D yarn.nodemanager.hostname=\"$HEADROOM_NODE_ADDRESS\" -D yarn.nodemanager.bind-host=0.0.0.0{}",
        daemon::node_properties("\"$HEADROOM_NODE_ADDRESS\"", ports.rpc, ports.web, size)
    );
    let trackers: Vec<_> = team.managers.iter().map(|manager| manager.tracker.as_str()).collect();
    let variables = [
        ("HEADROOM_NODE_ADDRESS", host.clone()),
        ("HEADROOM_JAR_FOLDERS", FOLDERS.join(" ")),
        ("HEADROOM_NEEDED_JARS", NEEDED_JARS.join(" ")),
        ("HEADROOM_TRACKERS", trackers.join(" ")),
        ("HEADROOM_JOBS_JAVA", node_configuration::java_homes(&team.site).join(" ")),
    ];
    let mut task = Daemon::Joined(ports).task_with(shell, &variables, user, size);
    task.command.get_or_insert_default().uris.clone_from(&files.uris);
    TaskInfo {
        container: files.image.clone().map(Into::into),
        accepts_isolation: true,
        // It can then sign off by itself, also while `headroom yarn up` does not run.
        preemption_notice: true,
        ..task
    }
}
