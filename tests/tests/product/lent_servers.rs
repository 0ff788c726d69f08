//! Ordinary users on the reference cluster, whose nodes only lend.

mod bad_nodes;
mod checkpoints;
mod credentials;
mod defaults;
mod disk_floor;
mod drill;
mod executor_shutdown;
mod files;
mod full_allocator;
mod guard;
mod homes;
mod images;
mod incomplete;
mod interactive;
mod interruptions;
mod late_success;
mod lending_hours;
mod mounts;
mod notebook;
mod operators;
mod options;
mod output;
mod owner_commands;
mod pipelines;
mod ports;
mod published;
mod python_client;
mod queue;
mod results;
mod serial;
mod several_nodes;
mod sharing;
mod sizes;
mod slow_jobs;
mod store;
mod strict;
mod sweeps;
mod uploads;
mod user_limits;

use headroom_tests::ReferenceCluster;

/// The cluster with only `node1`, where root has run `preparation` before it joined with these settings.
fn with_one_node(preparation: &str, settings: &str) -> Option<ReferenceCluster> {
    let mut cluster = ReferenceCluster::without_nodes(&[])?;
    cluster.nodes[0].shell("root").out(preparation);
    cluster.join(0, settings);
    Some(cluster)
}

/// A preparation after which commands find the node's agent where a package has it.
const AS_INSTALLED: &str = "mount -t tmpfs none /var/lib; mkdir /var/lib/headroom; ln -s /srv/state /var/lib/headroom/agent";

/// Stops the agent of a cluster with one node, as `systemctl stop` does.
fn stop_agent(cluster: &ReferenceCluster) {
    let root = cluster.nodes[0].shell("root");
    root.out(&format!("kill {}", cluster.daemon_pids()[0]));
    root.until("flock -n state/lock true");
}
