//! The caches of images and packages are each user's own, are bounded, and go before any task does.

use headroom_test_support::needs;

use super::{with_one_node, without_nodes};

#[test]
fn each_user_has_a_bounded_cache_of_packages() {
    let Some((cluster, _registries)) = with_one_node("package_cache_mib = 5") else { return };
    let (ann, bob) = (cluster.laptop.shell("ann"), cluster.laptop.shell("bob"));
    let dir = ann.out(
        "headroom run sh -ec 'mkdir $UV_CACHE_DIR $PIP_CACHE_DIR $CONDA_PKGS_DIRS; cd $PIP_CACHE_DIR; echo kept > wheel; pwd'",
    );
    let read = "headroom run --image base sh -c 'cat $PIP_CACHE_DIR/wheel'";
    assert_eq!(ann.out(read), "kept");
    bob.fails(read, "No such file");
    bob.fails(&format!("headroom run cat {dir}/wheel"), "No such file");
    cluster.nodes[0].shell("bob").fails(&format!("cat {dir}/wheel"), "Permission denied");
    ann.out("headroom run sh -c 'head -c 6M /dev/zero > $UV_CACHE_DIR/large'");
    cluster.nodes[0].shell("root").until(&format!("[ ! -e {dir} ]"));
    ann.out("headroom run sh -c 'mkdir $PIP_CACHE_DIR'");
}

#[test]
fn caches_go_before_a_task_is_preempted_for_disk_space() {
    needs!(E2fsprogs);
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.nodes[0].shell("root").out("truncate -s 2G disk; mkfs.ext4 -q -m 0 disk; mkdir state; mount -o loop,noinit_itable disk state");
    cluster.join(0, "lent_disk_floor_mib = 1000");
    let (ann, root) = (cluster.laptop.shell("ann"), cluster.nodes[0].shell("root"));
    ann.out(
        "truncate -s 100M large; tar -cf top.tar large; image unused base.tar top.tar; push unused
         headroom run --image unused sh -c 'mkdir $UV_CACHE_DIR; head -c 100000000 /dev/zero > $UV_CACHE_DIR/large'
         headroom run -d -n long --image base sh -c 'head -c 200000000 /dev/zero > /own; echo ready; sleep 600'",
    );
    ann.until("headroom logs long | grep ready");
    let count = "find state -name large | wc -l";
    assert_eq!(root.out(count), "2");
    let fill = |file: &str| {
        format!("fallocate -l $(($(df -m --output=avail state | tail -1) - 870))M state/{file}")
    };
    root.out(&fill("first"));
    root.until(&format!("{count} | grep -x 0"));
    assert_eq!(
        ann.out("headroom exec long sh -c 'sleep 3; cat /marker; echo $HEADROOM_ATTEMPT'"),
        "in the image\n1"
    );
    // What it has written over its image counts as its own.
    root.out(&fill("second"));
    ann.until("headroom inspect long | grep \"node's disk\"");
}
