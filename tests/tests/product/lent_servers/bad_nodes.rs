//! A node's failure is not the task's.

use headroom_tests::ReferenceCluster;

#[test]
fn no_task_fails_for_a_node_that_cannot_start_it() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    // Ann has no account there, and then another one gets her number. Only this machine sees the mount.
    let owner = cluster.nodes[0].shell("root");
    owner.out("grep -v ^ann: /etc/passwd > passwd; mount --bind passwd /etc/passwd");
    let ann = cluster.laptop.shell("ann");
    let uid = ann.out("headroom run --constraint @hostname=node1 id -u");
    owner.out(&format!("echo other:x:{uid}:100::/:/bin/sh >> passwd"));
    // Four tasks fit on a node.
    let cpus =
        std::env::var_os("HEADROOM_TEST_DEFAULT_NODES").map_or(cluster.claimed_cpus / 5, |_| 1);
    ann.out(&format!("headroom run -n forty --array 1-40 -c {cpus} --wait -- sleep 0.3"));
    ann.out("headroom status 2>&1 | grep 'node1.*set aside'");
    ann.until("headroom events | grep 'node1.*set aside'");
    cluster.laptop.shell("bob").out("headroom run --constraint @hostname=node2 true");
    ann.fails("headroom run --constraint @hostname=node1 --timeout 20s true", "has the number");
}

#[test]
fn retries_go_elsewhere_and_a_job_that_fails_everywhere_sets_no_node_aside() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    for node in ["node1", "node2"] {
        ann.out(&format!(
            "headroom run --queue --wait --retries 1 -- sh -c '[ $(hostname) = {node} ]'"
        ));
    }
    ann.out("! headroom run -n hopeless --array 1-40 -c 0.1 --wait false");
    ann.out("! headroom events | grep 'set aside'");
}
