//! A user's part of the store.

use super::{await_metric, with_one_node};
use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn small_results_count_little_and_full_ones_stop_no_checkpoint() {
    needs!(Curl);
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.allocator_settings = "store_user_mib = 1".into();
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run -n small --array 1-4 -o a -o b -o c --wait sh -c 'echo $HEADROOM_INDEX | tee a b > c'");
    await_metric(&cluster, "store_files 12.0");

    ann.out("headroom run -n large --array 1-2 -o r --wait sh -c 'head -c 900K /dev/urandom > r'");
    await_metric(&cluster, "store_full_users 1.0");
    for shell in [&ann, &cluster.operator()] {
        shell.out("headroom status | grep 'store is full for ann.*store_user_mib'");
    }
    ann.out(
        "timeout 100 headroom run --queue --wait --checkpoint state sh -c '
        case $HEADROOM_ATTEMPT in 1) head -c 200K /dev/urandom > state/model; exit 85;; *) test -s state/model;; esac'",
    );
}

#[test]
fn waiting_inputs_leave_space_for_other_users() {
    let Some(cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    // The store leaves 256 MiB to the registry, so it has 40.
    cluster
        .operator()
        .out("mkdir -p state/inputs; mount -t tmpfs -o size=296m,mode=700 none state/inputs");
    let upload = |name: &str, mib: u32| {
        format!(
            "head -c {mib}M /dev/urandom > {name}; headroom run --queue -n {name} --upload {name} true"
        )
    };
    let ann = cluster.laptop.shell("ann");
    ann.out(&upload("first", 28));
    ann.fails(&upload("second", 10), "three quarters of the space that other users leave");
    cluster.laptop.shell("bob").out(&upload("small", 3));
    cluster.operator().out("headroom status | grep 'ann holds 2[89] MiB of the store'");
}
