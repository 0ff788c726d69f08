//! Ordinary users on the reference cluster, whose nodes only lend.

mod bad_nodes;
mod checkpoints;
mod credentials;
mod defaults;
mod files;
mod guard;
mod homes;
mod images;
mod mounts;
mod operators;
mod options;
mod pipelines;
mod published;
mod python_client;
mod queue;
mod results;
mod serial;
mod several_nodes;
mod sharing;
mod store;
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
