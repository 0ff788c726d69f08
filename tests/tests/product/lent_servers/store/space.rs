//! A user's part of the store.

use super::{await_metric, with_one_node};

#[test]
fn small_results_count_little_and_full_ones_stop_no_checkpoint() {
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
