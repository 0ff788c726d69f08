//! Where all nodes only lend, jobs borrow without asking, and say at once if they never can.

use super::with_one_node;

#[test]
fn a_job_borrows_unless_it_refuses_or_no_node_lends_enough() {
    // What the whole machine uses counts against this, also the other tests.
    let Some(cluster) = with_one_node("", "memory_mib = 4000") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run -v true 2>&1 | grep 'on lent resources'");
    for mode in ["--queue", "--array 1-3", "--cron @yearly"] {
        let said = ann.out(&format!("headroom run {mode} -m 3800MiB true 2>&1"));
        assert!(said.contains("can never start") && said.contains("lends at most"), "{said}");
    }
    ann.out("HEADROOM_REVOCABLE=0 headroom run --queue -n picky true 2>&1 | grep 'can never start.*only guaranteed'");
    ann.out("headroom job retry picky --revocable; headroom wait picky");
    ann.out("headroom job retry picky -m 3800MiB 2>&1 | grep 'can never start'");
    ann.out("headroom run --queue --after picky -m 3800MiB true 2>&1 | grep 'starts once picky.*can never start'");
    for flags in ["--per-node 1", "-m 2400MiB"] {
        ann.out(&format!("headroom gang --size 2 -c 0.1 {flags} --queue true 2>&1 | grep 'can never start.*all nodes together'"));
    }
    cluster.operator().out("headroom lending off");
    ann.out(
        "headroom gang --size 2 --name pair -c 0.1 --queue true; headroom why pair | grep waits",
    );
    ann.out("headroom why node1 | grep 'only lends'");
}

#[test]
fn a_hardened_node_names_what_keeps_scripts_from_running() {
    let noexec = "mkdir state; mount -t tmpfs -o noexec,mode=755 none state";
    let Some(cluster) = with_one_node(noexec, "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.fails("printf '#!/bin/sh\n' > x.sh; chmod +x x.sh; headroom run ./x.sh", "noexec");
    cluster.operator().out("headroom status | grep 'node1.*noexec'");
    let root = cluster.nodes[0].shell("root");
    let doctor = "headroom doctor --state-dir /srv/state | grep";
    root.out(&format!("{doctor} 'lacks *sandboxes.*noexec'"));
    root.out(&format!("mount -o remount,exec state; {doctor} 'ok *sandboxes'"));
    root.out(&format!("chmod 700 state; {doctor} 'lacks *sandboxes.*chmod o+x /srv/state'"));
}

#[test]
fn a_strict_umask_does_not_close_the_sandboxes() {
    let Some(cluster) = with_one_node("echo umask 077 > .profile", "isolation = 'off'") else {
        return;
    };
    assert_eq!(cluster.laptop.shell("ann").out("headroom run id -un"), "ann");
}
