//! The node's operator mounts and unmounts while an isolated task runs.

use super::with_one_node;

/// `propagation`: of the node's mounts.
fn follows_the_node(propagation: &str) {
    let volumes = format!(
        "mount --make-r{propagation} /
        for name in plain hidden/inner secret scratch; do mkdir -p $name; mount -t tmpfs volume-${{name#*/}} $name; done"
    );
    let settings = "readable_paths = ['/srv']\nhidden_paths = ['/srv/hidden', '/srv/secret']\nwritable_paths = ['/srv/scratch']";
    let Some(cluster) = with_one_node(&volumes, settings) else { return };
    let root = cluster.nodes[0].shell("root");
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run -d -n task sleep 600; headroom exec task grep volume-plain /proc/mounts");
    root.out("umount plain hidden/inner secret");
    ann.until("[ \"$(headroom exec task grep -o 'volume-[a-z]*' /proc/mounts | uniq)\" = volume-scratch ]");
    root.fails("umount scratch", "busy");

    root.out("for name in plain secret; do mount -t tmpfs later $name; touch $name/file; done");
    ann.fails("headroom exec task touch /srv/plain/new", "/srv/plain/new");
    assert_eq!(ann.out("headroom exec task ls /srv/secret"), "");
    ann.out("headroom kill task");
    root.until("umount scratch");
}

#[test]
fn a_task_keeps_nothing_mounted_under_systemd() {
    follows_the_node("shared");
}

#[test]
fn a_task_keeps_nothing_mounted_where_mounts_are_private() {
    follows_the_node("private");
}
