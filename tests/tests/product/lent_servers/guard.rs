//! What an ordinary user learns about a node's guard, and feels of its ceilings.

use super::with_one_node;

#[test]
fn doctor_and_why_report_the_running_agent() {
    let Some(cluster) = with_one_node("true", "") else { return };
    // The nodes have a guard only with their default settings.
    let (word, state) = match std::env::var_os("HEADROOM_TEST_DEFAULT_NODES") {
        Some(_) => ("ok    ", "covers all owners"),
        None => ("lacks ", "the guard is off"),
    };
    let page = cluster.nodes[0].shell("ann").out("headroom doctor --state-dir /srv/state");
    assert!(page.contains(&format!("{word} page cache: {state}")), "{page}");
    assert!(page.contains("An agent runs here") && !page.contains("headroom up"), "{page}");
    let ann = cluster.laptop.shell("ann");
    ann.until(&format!("headroom why node1 | grep 'network guard: {state}'"));
    assert_eq!(ann.out("headroom run -c 0.1 -- nice").trim(), "19");
}

#[test]
fn lent_work_stays_below_the_operators_ceiling() {
    let Some(cluster) = with_one_node("true", "lent_max_cpus = 0.5") else { return };
    let ann = cluster.laptop.shell("ann");
    let seconds = ann.out("headroom run -c 0.1 --limit-cpus 1 -- bash -c 'TIMEFORMAT=%0U; time timeout 4 sha256sum /dev/zero; true' 2>&1 | tail -n 1");
    assert!(["0", "1", "2"].contains(&seconds.trim()), "{seconds}");
    ann.until("timeout 6 headroom run -c 1 -- true 2>&1 | grep 'lent_max_cpus allows 0.5'");
    ann.out("headroom gang --size 2 -c 0.3 --queue true 2>&1 | grep 'can never start.*all nodes together'");
    cluster.login.shell("ann").fails("headroom slurm sbatch --wrap true", "no node lends more");
}

/// Without the guard's default settings the node has no limit, and with them it needs an idle machine.
#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_pace_a_users_job_beside_an_owner_that_commits() {
    let Some(cluster) = with_one_node("true", "") else { return };
    let commit = "open F, '>log'; for (1 .. 60000) { sysseek F, 0, 0; syswrite F, 1; F->sync; select undef, undef, undef, 0.005 }";
    let _owner =
        cluster.nodes[0].shell("root").spawn(&format!("exec perl -MIO::Handle -e \"{commit}\""));
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run -d -n idle -c 0.1 -m 16MiB sleep 600");
    ann.until("headroom lending | grep 'on disk'");

    // A buffered writer, a direct one and a reader share the limit, and each must get on. The input is
    // small enough for the lowest limit, which holds while other programs stall the disk.
    let job = "seq 5000000 > input && sync input
        dd if=input of=buffered bs=1M conv=fsync status=none &
        dd if=input of=direct bs=64k oflag=direct status=none &
        dd if=input of=/dev/null bs=128k iflag=direct status=none &
        wait; cmp input buffered && cmp input direct && cksum < direct";
    let sum = ann.out(&format!("headroom run -c 0.2 -m 512MiB -- sh -c '{job}'"));
    assert_eq!(sum, ann.out("seq 5000000 | cksum"));
    ann.until("headroom why node1 | grep 'disk guard: covers'");
}
