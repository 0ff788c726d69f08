//! An image leaves its registry once, and nodes read it from the store.

use super::{downloads, with_one_node, without_nodes};
use headroom_tests::{ImageRegistries, ReferenceCluster};

const PRIVATE: &str = "http://allocator:5001/team/private";
const EXPIRE: &str = "cp users valid; sed -i 's/^[^:]*/other/' users";

fn cut_off_from_registries(cluster: &ReferenceCluster, node: usize) {
    cluster.nodes[node].shell("root").out("ip rule add ipproto 6 dport 5000-5004 unreachable");
}

#[test]
fn four_nodes_run_an_image_that_one_has_copied_before_the_password_expired() {
    let Some((mut cluster, _registries)) = ImageRegistries::for_nodes(4, &[]) else { return };
    for node in 0..4 {
        if node != 2 {
            cut_off_from_registries(&cluster, node);
        }
        cluster.join(node, "");
    }
    cluster.operator().out("headroom lending off");
    // Only one task fits on a node.
    let cpus = if cluster.has_default_nodes { 1 } else { 40 };
    cluster.laptop.shell("ann").out(&format!(
        "base_layer; head -c 3M /dev/urandom > weights; tar -cf top.tar weights; image app base.tar top.tar
         push app team/private
         DOCKER_CONFIG=login headroom run --queue -n all --array 1-4 -c {cpus} --image {PRIVATE} -e SUM=$(md5sum < weights | cut -c-32) \
             sh -c 'md5sum < /weights | grep -q $SUM && hostname && sleep 5'"
    ));
    cluster.operator().until("[ $(ls state/inputs | grep -c -- -) = 4 ]");
    cluster.operator().out(EXPIRE);
    // The next allocator knows nothing but what the store has.
    cluster.start_allocator();
    cluster.operator().until("[ $(headroom slurm sinfo -hN -o %t | grep -vc down) = 4 ]");
    cluster.operator().out("headroom lending on");
    let ann = cluster.laptop.shell("ann");
    ann.fails(
        &format!("DOCKER_CONFIG=login headroom run --image {PRIVATE} true"),
        "refuses your login",
    );
    let nodes = ann.out(
        "headroom wait all >&2; headroom job logs all | grep -o 'node[1-4]$' | sort -u | xargs",
    );
    assert_eq!(nodes, "node1 node2 node3 node4");
    // Two layers and the configuration.
    assert_eq!(downloads(&cluster), "1 1 1");

    cluster.operator().out("cp valid users");
    ann.out(&format!(
        "for i in 1 2 3 4 5 6; do DOCKER_CONFIG=login headroom run --image {PRIVATE} true; done"
    ));
    assert_eq!(downloads(&cluster), "1 1 1");
}

#[test]
fn a_retry_takes_the_present_login() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    let digest = ann.out("push base team/private; skopeo inspect -f '{{.Digest}}' oci:oci:base");
    ann.out(&format!(
        "mkdir old; sed s/c29tZW9u/c29tZW9v/g login/config.json > old/config.json
         DOCKER_CONFIG=old headroom run --queue -n late --array 1-3 --image {PRIVATE}@{digest} true"
    ));
    ann.fails("headroom wait late", "");
    ann.out("DOCKER_CONFIG=login headroom job retry late --failed; headroom wait late");
}

#[test]
fn only_nodes_that_may_run_a_job_get_its_login() {
    let Some((mut cluster, _registries)) = ImageRegistries::for_nodes(3, &[]) else { return };
    cluster.join(0, "");
    cluster.join(1, "");
    cluster.join(2, "allowed_users = ['bob']");
    let ann = cluster.laptop.shell("ann");
    let run = |image| {
        format!(
            "DOCKER_CONFIG=login headroom run --constraint @hostname=node1 --image {image} true"
        )
    };
    ann.out("base_layer; image base base.tar; push base team/private; push base");
    ann.out(&format!("for i in 1 2 3 4 5 6; do {}; done", run(PRIVATE)));
    let callers = || {
        cluster
            .operator()
            .out("awk '/headroom-fetcher/ && / 200 / {print $1}' access.log | sort -u")
    };
    assert_eq!(callers(), cluster.nodes[0].address.to_string());

    // Another node can still fetch what needs no login.
    cut_off_from_registries(&cluster, 0);
    ann.out("echo new > marker; tar -cf top.tar marker; image new base.tar top.tar; push new team/other");
    ann.fails(
        &run("http://allocator:5001/team/other"),
        "on node1: http://allocator:5001 does not answer",
    );
    ann.out(&run("http://allocator:5000/team/other"));
    assert!(
        !cluster
            .operator()
            .out("cat access.log")
            .contains(&format!("{} ", cluster.nodes[2].address))
    );
}

#[test]
fn a_file_that_the_store_has_lost_is_copied_again() {
    let Some((mut cluster, _registries)) = with_one_node("") else { return };
    cluster.laptop.shell("ann").out("headroom run --image base true");
    cluster.operator().out("echo damaged >> $(find state -name '????????????????-*' -size +100k)");
    cluster.join(1, "");
    cluster.laptop.shell("ann").out("headroom run --constraint @hostname=node2 --image base true");
    cluster.operator().out("rm $(find state -name '????????????????-*' -size +100k)");
    cluster.destroy(0);
    cluster.join(0, "");
    cluster.laptop.shell("ann").out("headroom run --constraint @hostname=node1 --image base true");
}

#[test]
fn nodes_pull_by_themselves_if_the_store_has_no_space() {
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.kill_allocator();
    cluster.operator().out(
        "mv state before; mkdir state; mount -t tmpfs -o size=1g small state; cp -a before/. state",
    );
    cluster.start_allocator();
    cluster.join(0, "");
    let done = cluster
        .laptop
        .shell("ann")
        .run("echo in > input; headroom run --image base --upload input cat input");
    assert!(
        done.out == "in\n" && done.err.contains("each node pulls the image by itself"),
        "{done:?}"
    );
}

#[test]
fn a_full_store_gives_up_the_image_of_a_finished_job_but_not_that_of_a_waiting_one() {
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.kill_allocator();
    cluster
        .operator()
        .out("mkdir -p state/inputs; mount -t tmpfs -o size=3g,mode=700 none state/inputs");
    cluster.start_allocator();
    cluster.join(0, "");
    let new_image = |name: &str, mib: u32| {
        format!(
            "head -c {mib}M /dev/urandom > file; tar -cf top.tar file; image {name} base.tar top.tar; push {name}"
        )
    };
    let ann = cluster.laptop.shell("ann");
    // The one that has to stay is the older one.
    ann.out(&format!(
        "{}; headroom run --queue --constraint @hostname=node2 --image waits true",
        new_image("waits", 9)
    ));
    cluster.operator().until("find state/inputs -size +9M | grep .");
    ann.out(&format!("{}; headroom run --queue --wait --image done true", new_image("done", 7)));
    // Without a node, only the records say what is needed.
    cluster.destroy(0);
    cluster
        .operator()
        .out("mount -o remount,size=$(($(du -sm state/inputs | cut -f1) + 257))m state/inputs");
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    ann.until("head -c 2M /dev/urandom > input; headroom run --queue --upload input true");
    assert_eq!(
        cluster.operator().out("find state/inputs -size +6M -printf '%s\\n' | numfmt --to=iec"),
        "9.1M"
    );
}
