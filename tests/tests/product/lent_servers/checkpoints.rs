//! A task goes on where it was stopped, on any node.

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::{ReferenceCluster, Shell};

/// Counts its attempts in its checkpoint, until it finds `last` there.
fn counter(last: u32) -> String {
    format!(
        "sh -c 'echo $HEADROOM_ATTEMPT >> state/seen; echo ready $HEADROOM_ATTEMPT
        if [ $(wc -l < state/seen) = {last} ]; then xargs < state/seen > seen; else sleep 600; fi'"
    )
}

/// The node of the job's newest attempt.
pub(super) fn node_of(user: Shell<'_>, job: &str) -> String {
    user.out(&format!("headroom inspect {job} | grep -o 'node[12]' | tail -1"))
}

#[test]
fn a_checkpoint_outlives_a_preemption_a_drain_a_node_and_an_allocator() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    let is_ready = |cluster: &ReferenceCluster, attempt: u32| {
        let ann = cluster.laptop.shell("ann");
        ann.until(&format!("headroom logs long | grep 'ready {attempt}'"));
        node_of(ann, "long")
    };
    cluster
        .laptop
        .shell("ann")
        .out(&format!("headroom run --queue -n long --checkpoint state -o seen {}", counter(4)));
    let first = is_ready(&cluster, 1);
    cluster.operator().out(&format!("headroom lending off --node {first}"));
    let second = is_ready(&cluster, 2);
    assert_ne!(first, second);
    cluster.operator().out(&format!("headroom lending on --node {first}"));
    cluster.start_allocator();
    cluster.operator().until(&format!("headroom nodes | grep '{second} *lend-only'"));
    cluster.operator().out(&format!("headroom drain {second} --wait"));
    cluster.destroy(usize::from(second == "node2"));
    is_ready(&cluster, 3);
    cluster.operator().out("headroom lending off; headroom lending on");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(
        ann.out("headroom wait long >&2; headroom job fetch long >&2; cat long/seen"),
        "1 2 3 4"
    );
}

#[test]
fn a_running_task_is_saved_at_intervals_and_a_half_written_file_costs_no_good_checkpoint() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue -n long --checkpoint state --checkpoint-interval 1s sh -c '
        [ $HEADROOM_ATTEMPT = 1 ] || exec grep good state/model
        echo good > state/model
        until [ -e half ]; do sleep 0.1; done; exec 3> state/model
        while :; do echo halfwritten >&3; sleep 1; done'",
    );
    ann.until("headroom inspect long | grep 'checkpoint .*saved'");
    ann.out("touch half; headroom cp half long:");
    cluster.operator().until("[ $(grep -la halfwritten state/inputs/*-*[^l] | wc -l) -ge 3 ]");
    cluster.destroy(0);
    cluster.join(1, "");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(ann.out("headroom wait long >&2; headroom logs long | tail -1"), "good");
    ann.until("headroom events | grep 'cannot use the last checkpoint'");
}

#[test]
fn exit_code_85_asks_for_a_restart_and_a_signal_warns() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let steps = "--checkpoint state sh -c 'echo $HEADROOM_ATTEMPT >> state/n; [ $HEADROOM_ATTEMPT = 3 ] || exit 85; xargs < state/n'";
    assert_eq!(ann.out(&format!("headroom run {steps}")), "1 2 3");
    assert_eq!(
        ann.out(&format!(
            "mkdir -p app/state; echo 0 > app/state/n; headroom run --dir app {steps}"
        )),
        "0 1 2 3"
    );
    ann.out("! headroom run -n empty --checkpoint state sh -c 'exit 85'; headroom inspect empty | grep 'directory is empty'");

    let warned = "--checkpoint state sh -c 'trap \"echo warned > state/n; exit 85\" USR1
        [ ! -e state/n ] || exec cat state/n; echo ready >&2; sleep 600 & wait'";
    assert_eq!(
        ann.out(&format!("headroom run --max-time 10m --signal usr1@590 {warned}")),
        "warned"
    );
    ann.out(&format!("headroom run --queue -n drained --signal USR1 {warned}"));
    ann.until("headroom logs drained 2>&1 | grep ready");
    cluster.operator().out("headroom drain node1 --wait; headroom reactivate node1");
    assert_eq!(ann.out("headroom wait drained >&2; headroom logs drained | tail -1"), "warned");
}

#[test]
fn a_restart_of_the_agent_leaves_a_task_its_lead() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue -n slow --signal USR1@1h sh -c 'trap \"echo warned\" USR1; trap \"echo killed\" TERM
        echo ready; while :; do sleep 0.1 & wait; done'",
    );
    ann.until("headroom logs slow | grep ready");
    cluster.operator().out("headroom drain node1");
    ann.until("headroom logs slow | grep warned");
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.until("headroom logs slow");
    assert_eq!(ann.out("sleep 3; headroom logs slow | xargs"), "ready warned");
}

#[test]
fn a_checkpoint_that_is_torn_or_damaged_gives_way_to_the_one_before() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let cases = [
        ("torn", "torn", "whole"),
        ("damaged", "whole later", "whole"),
        ("sent-again", "whole and later", "whole and later"),
    ];
    for (job, second, found) in cases {
        ann.out(&format!(
            "headroom run --queue -n {job} --checkpoint state sh -c 'case $HEADROOM_ATTEMPT in
            1) echo whole > state/model; exit 85;; 2) echo {second} > state/model; echo ready; sleep 600;;
            *) grep whole state/model;; esac'"
        ));
        ann.until(&format!("headroom logs {job} | grep ready"));
        cluster.operator().out("headroom lending off");
        cluster.operator().until(&format!("grep -lax '.*{second}' state/inputs/*-*[^l]"));
        if job == "damaged" {
            cluster.nodes[0].shell("root").out("find state/slaves -name model -delete");
        }
        cluster.operator().out("sed -i s/later/LATER/ state/inputs/*-*[^l]; headroom lending on");
        assert_eq!(
            ann.out(&format!("headroom wait {job} >&2; headroom logs {job} | tail -1")),
            found
        );
    }
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_say_that_a_task_is_starved() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run -d -n long -c 0.5 -m 16MiB sh -c 'while :; do :; done'");
    let busy = "while [ $SECONDS -lt 180 ]; do :; done";
    let cpus = std::thread::available_parallelism().map_or(2, usize::from);
    let _owners: Vec<_> = (0..cpus).map(|_| cluster.nodes[0].shell("root").spawn(busy)).collect();
    ann.until("headroom why long | grep starved");
    ann.until("headroom nodes --json | grep 'reclaim_risk.:0'");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_move_a_starved_task_only_if_another_node_has_capacity() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    cluster.operator().out("headroom lending off --node node2");
    let ann = cluster.laptop.shell("ann");
    // The nodes share this machine. So the first attempt and the owner keep to one CPU, and the others stay idle.
    // The handler takes longer than the lead, however little the scheduler delays it.
    ann.out(
        "headroom run --queue -n long -c 0.5 -m 16MiB --checkpoint state --signal USR1@1s sh -c '
        [ ! -e state/note ] || exec cat state/note
        taskset -pc 0 $$
        trap \"sleep 10; echo saved in $HEADROOM_ATTEMPT > state/note; exit 85\" USR1; echo ready; while :; do :; done'",
    );
    ann.until("headroom logs long | grep ready");
    let _owner = cluster.nodes[0]
        .shell("root")
        .spawn("exec taskset -c 0 bash -c 'while [ $SECONDS -lt 1800 ]; do :; done'");
    ann.until("headroom why long | grep starved");
    // Longer than a move costs, and than the agent leaves other frameworks' tasks starving.
    std::thread::sleep(std::time::Duration::from_secs(310));
    ann.out("headroom why long | grep starved");
    cluster.operator().out("headroom lending on --node node2");
    let done = ann.spawn("headroom wait long >&2; headroom logs long | tail -1").done();
    assert_eq!(done.out, "saved in 1\n", "{done:?}");
    assert_eq!(node_of(ann, "long"), "node2");
}

#[test]
fn a_slurm_job_gets_its_signal_before_a_drain() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.login.shell("ann");
    ann.out("sbatch -t 60 --signal=B:USR1@90 --wrap 'trap \"touch saved; exit\" USR1; touch ready; sleep 600 & wait'");
    ann.until("[ -e ready ]");
    cluster.operator().out("headroom drain node1 --wait");
    ann.out("[ -e saved ]");
}
