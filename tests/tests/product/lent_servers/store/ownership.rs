//! Stores that are not this cluster's, and copies of a cluster.

use super::{
    await_metric, bucket_for_curl, store_result, use_bucket, with_one_node, with_seaweedfs,
};
use headroom_test_support::needs;
use headroom_tests::{ReferenceCluster, Started};

const COPY: &str = "headroom --address 127.0.0.1:6060";
const ADOPTION: &str = "status | grep -o 'store_adopt = .*'";

/// Starts a second allocator on the same machine, with its settings in `copy.toml`.
fn start_copy(cluster: &ReferenceCluster, state_dir: &str) -> Started {
    let root = cluster.operator();
    let copy = root.spawn(&format!(
        "exec headroom allocator --config copy.toml --listen 127.0.0.1:6060 --state-dir /srv/{state_dir}"
    ));
    root.until(&format!("{COPY} status"));
    copy
}

/// Leaves a job waiting that succeeds only with its checkpoint, which only the store has.
fn wait_with_checkpoint(cluster: &ReferenceCluster) {
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue -n long --checkpoint state sh -c 'case $HEADROOM_ATTEMPT in
        1) echo saved > state/model; exit 85;; 2) echo ready; sleep 600;; *) grep saved state/model;; esac'",
    );
    ann.until("headroom logs long | grep ready");
    cluster.operator().out("headroom drain node1 --wait");
}

#[test]
fn an_empty_or_shared_directory_is_refused_and_costs_no_checkpoint() {
    needs!(Curl);
    let Some(mut cluster) = with_one_node("", "") else { return };
    store_result(&cluster, "done");
    wait_with_checkpoint(&cluster);
    cluster.destroy(0);
    cluster.operator().out("mv state/inputs disk; mkdir state/inputs");
    cluster.operator().fails("headroom registry save b.jsonl", "bring the files back");
    cluster.start_allocator();
    await_metric(&cluster, "store_ok 0.0");
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.fails("echo new > data; headroom run --queue --upload data true", "bring the files back");
    ann.until("headroom events --kind store.failing | grep failing");
    cluster.operator().out("rmdir state/inputs; ln -s /srv/disk state/inputs");
    ann.until("headroom events --kind store.recovered | grep 'works again'");
    ann.out("headroom wait long");

    cluster.kill_allocator();
    let root = cluster.operator();
    root.out("cp -a state copy; touch copy.toml");
    let copy = start_copy(&cluster, "copy");
    root.until(&format!("{COPY} status | grep '/srv/state uses the same directory'"));
    root.out(&format!("{COPY} {ADOPTION} > copy.toml"));
    drop(copy);
    // The code works once.
    for expected in ["has lost", "bring the files back"] {
        root.out("rm -r copy/inputs");
        let _copy = start_copy(&cluster, "copy");
        root.until(&format!("{COPY} status | grep '{expected}'"));
    }
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_has_one_owner_and_a_mistyped_prefix_is_refused() {
    let mut cluster = with_seaweedfs();
    let _server = use_bucket(&mut cluster);
    store_result(&cluster, "done");
    cluster.operator().out("headroom registry save b.jsonl; cp allocator.toml copy.toml");
    (0..2).for_each(|node| cluster.destroy(node));
    let bucket = bucket_for_curl(&cluster);
    let list = format!("curl -sf {bucket} | grep -o '<Key>[^<]*'");
    let before = cluster.operator().out(&list);
    assert!(before.contains("headroom/cluster"), "{before}");

    let right = cluster.allocator_settings.clone();
    for wrong in [right.replace("jobs/headroom", "jobs/haedroom"), String::new()] {
        cluster.allocator_settings = wrong;
        cluster.start_allocator();
        cluster
            .operator()
            .until("headroom status | grep 'lacks 1 of the files .* in s3://jobs/headroom/'");
    }
    cluster.kill_allocator();
    cluster.operator().out("cp -a state copied");
    cluster.allocator_settings = right;
    cluster.start_allocator();
    await_metric(&cluster, "store_owned 1.0");
    assert_eq!(cluster.laptop.shell("ann").out("headroom job fetch done >&2; cat done/r"), "done");

    // An owner deletes a damaged file as soon as it has read it.
    let root = cluster.operator();
    let result = root.out("ls b.jsonl.files");
    root.out(&format!("curl -sf -X PUT --data-binary damaged {bucket}/headroom/{result}"));
    root.out(
        "headroom registry restore b.jsonl restored --without-files | grep 'only reads'
        cp state/cluster.key restored; rm -f restored/members*; echo input > data",
    );
    for state_dir in ["copied", "restored"] {
        let _copy = start_copy(&cluster, state_dir);
        root.until(&format!("{COPY} status | grep 'is read-only'"));
        root.out(&format!(
            "{COPY} run --queue --upload data true; grep input {state_dir}/inputs/*"
        ));
        // A deletion removes the file of that name from the directory too, which shows that it has run.
        root.out(&format!("touch {state_dir}/inputs/{result}"));
        root.fails(&format!("{COPY} registry save {state_dir}.jsonl"), "damaged: 1 of 2");
        root.until(&format!("[ ! -e {state_dir}/inputs/{result} ]"));
        root.out(&format!("{COPY} {ADOPTION} > adoption"));
        assert_eq!(root.out(&list), before);
    }

    root.out("cat adoption >> copy.toml");
    let _copy = start_copy(&cluster, "restored");
    root.until("[ -z \"$(ls restored/inputs)\" ]; headroom status | grep 'is read-only'");
    await_metric(&cluster, "store_owned 0.0");
    root.fails(&format!("{COPY} registry save adopted.jsonl"), "damaged: 1 of 2");
    root.until(&format!("{list} > keys.txt; ! grep {result} keys.txt"));
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_is_read_only_for_a_clone_of_the_allocators_machine() {
    let mut cluster = with_seaweedfs();
    let _server = use_bucket(&mut cluster);
    store_result(&cluster, "older");
    let lease = format!("curl -sf {}/headroom/owner", bucket_for_curl(&cluster));
    cluster.kill_allocator();
    cluster.operator().out("cp -a state snapshot");
    cluster.start_allocator();
    await_metric(&cluster, "store_owned 1.0");
    let before = cluster.operator().out(&lease);
    store_result(&cluster, "newer");
    cluster.operator().until(&format!("{lease} | grep -vF '{before}'"));

    // A clone has the same machine ID, path and inodes.
    cluster.kill_allocator();
    cluster.operator().out("cp -a snapshot/. state");
    cluster.start_allocator();
    cluster.operator().until("headroom status | grep 'is read-only'");
    await_metric(&cluster, "store_owned 0.0");
}
