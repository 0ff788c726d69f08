//! Lent tasks leave a server's disk its floor of free space.

use headroom_test_support::needs;

use super::with_one_node;

const FLOOR_MIB: u64 = 500;
const DISK: &str =
    "truncate -s 1500M disk; mkfs.ext4 -q -m 0 disk; mount --mkdir -o loop disk state";

#[test]
fn short_tasks_and_their_leftovers_stay_above_the_floor() {
    needs!(E2fsprogs, Python);
    let Some(cluster) = with_one_node(DISK, &format!("lent_disk_floor_mib = {FLOOR_MIB}")) else {
        return;
    };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    let sampler = root.spawn(
        "python3 -c 'import os, time\nfree = []\nwhile not os.path.exists(\"stop\"):\n it = os.statvfs(\"state\"); free.append(it.f_bavail * it.f_frsize >> 20); time.sleep(0.002)\nprint(min(free))'",
    );
    ann.out("headroom run -n many --array 1-200%2 sh -c 'fallocate -l 90M scratch; echo kept'; headroom wait many");
    root.out("touch stop");
    let least_mib: u64 = sampler.done().out.trim().parse().unwrap();
    assert!((FLOOR_MIB - 2 * 90..2 * FLOOR_MIB).contains(&least_mib), "{least_mib} MiB were free");
    assert_eq!(ann.out("headroom job logs many | grep -c kept"), "200");

    ann.out("headroom job delete many");
    root.until("[ -z \"$(find state/slaves -name stdout -o -name scratch)\" ]");

    root.out("fallocate -l 1100M state/backup");
    ann.out("headroom run --queue -n later true");
    ann.until("headroom why later | grep lent_disk_floor_mib");
    root.out("rm state/backup");
    ann.out("headroom wait later");

    // It needs more than the node has, so it must not fill the disk again and again.
    ann.out("headroom run --queue -n large sh -c 'fallocate -l 1000M scratch; sleep 600'");
    ann.until("headroom why large | grep 'needs 15[0-9][0-9] MiB'");

    // Cached input files go before a task does.
    ann.out("head -c 30M /dev/zero > input; headroom run --upload input true; headroom run -n small --queue sh -c 'fallocate -l 9M scratch; echo ready; sleep 600'");
    ann.until("headroom logs small | grep ready");
    root.out(&format!("fallocate -l $(($(df -m --output=avail state | tail -n 1) - {FLOOR_MIB} + 10))M state/backup"));
    root.until("! find state/meta/inputs -size +20M | grep .");
}

#[test]
fn a_job_keeps_its_checkpoint_when_it_exceeds_its_disk_or_the_nodes_inodes() {
    let disks = "mount --mkdir -t tmpfs -o nr_inodes=4000,mode=755 disk state
        mount --mkdir -t tmpfs -o size=1M shared /mnt/shared; fallocate -l 1M /mnt/shared/full";
    let Some(cluster) = with_one_node(disks, "writable_paths = ['/mnt/shared']") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.until("headroom why node1 | grep lent_disk_floor_mib");
    cluster.nodes[0].shell("root").out("rm /mnt/shared/full");

    let job =
        "cat state/saved && exit; echo kept > state/saved; fallocate -l 30M scratch; sleep 600";
    ann.out(&format!("headroom run --queue -n over --disk 20MiB --checkpoint state sh -c '{job}'"));
    ann.fails("headroom wait over", "disk request");
    ann.out(
        "headroom job retry over --disk 50MiB; headroom wait over; headroom logs over | grep kept",
    );

    ann.out("headroom run --queue -n files sh -c 'seq 3850 | xargs touch; sleep 600'");
    ann.until("headroom why files | grep 'needs 5[0-9]* inodes'");
}
