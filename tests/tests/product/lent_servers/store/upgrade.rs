//! An upgrade from the real binary of the last release keeps live jobs, results and checkpoints.

use super::use_bucket;
use headroom_tests::{LONG, ReferenceCluster};
use std::{env, path::Path};

const BINARY: &str = "/usr/local/sbin/headroom";

fn run_script(cluster: &ReferenceCluster, name: &str) {
    let line =
        format!("HEADROOM_REVOCABLE=1 timeout {} bash -ex /mnt/upgrade/{name}", 2 * LONG.as_secs());
    let done = cluster.laptop.shell("ann").spawn(&line).done_within(3 * LONG);
    assert_eq!(done.code, 0, "{name}\n{}{}", done.out, done.err);
}

fn upgrade(has_bucket: bool) {
    let variable = |name| env::var_os(name).expect("cargo xtask test upgrade sets it");
    let earlier = variable("HEADROOM_EARLIER_PROGRAM");
    let seaweedfs = variable("HEADROOM_SEAWEEDFS");
    let installed = [
        // It covers this release's binary.
        (Path::new(&earlier), BINARY),
        (Path::new(&seaweedfs), "/mnt/seaweedfs"),
        (Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/upgrade")), "/mnt/upgrade"),
    ];
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("these tests need root");
    cluster.join_both("");
    let _server = has_bucket.then(|| use_bucket(&mut cluster));
    run_script(&cluster, "before.sh");
    // Otherwise the nodes would make up for results that the store loses.
    for node in &cluster.nodes {
        node.shell("root").out(
            "find state -type f '(' -name r -o -name a.csv -o -path '*/out/n' ')' ! -path '*/source/*' -delete",
        );
    }

    let earlier_version = cluster.operator().out("headroom --version");
    let replace_binary = format!("umount --lazy {BINARY}");
    cluster.operator().out(&replace_binary);
    assert_ne!(cluster.operator().out("headroom --version"), earlier_version);
    cluster.start_allocator();
    for node in 0..2 {
        cluster.nodes[node].shell("root").out(&replace_binary);
        cluster.join(node, "");
    }
    cluster.laptop.shell("root").out(&replace_binary);
    run_script(&cluster, "after.sh");

    cluster.operator().out("headroom drain node1 --wait; headroom drain node2 --wait");
    (0..2).for_each(|node| cluster.destroy(node));
    cluster.start_allocator();
    run_script(&cluster, "without_nodes.sh");
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn all_is_kept_in_a_directory() {
    upgrade(false);
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn all_is_kept_in_a_bucket() {
    upgrade(true);
}
