//! A node that was taken for lost returns with a task's success.

use headroom_tests::{FaultyCluster, Host};

/// The second attempt of a Slurm job, for example, has emptied the files that the first one has written.
#[test]
fn it_does_not_count_after_a_later_attempt_was_interrupted() {
    let Some(cluster) = FaultyCluster::start(1, 64, "agent_timeout = '5s'", "", &[]) else {
        return;
    };
    let ann = cluster.base.laptop.shell("ann");
    let operator = cluster.operator();
    operator.out("headroom lending off --node node2");
    ann.out(
        "headroom run --queue -n job -o out bash -c '
        if [ ! -e /usr/local/src/go ]; then echo ready; until [ -e /usr/local/src/go ]; do sleep 0.2; done; echo first > out
        elif [ $HOSTNAME = node2 ]; then echo second; sleep 600
        else echo third > out; fi'",
    );
    ann.until("headroom logs job | grep ready");
    cluster.kill_daemon(Host::Node(0));
    cluster.base.login.shell("root").out("touch /usr/local/src/go");
    operator.out("headroom lending on --node node2");
    ann.until("headroom logs job | grep second");
    operator.out("headroom lending off --node node2");
    ann.until("headroom inspect job | grep 'state *waiting'");
    cluster.start_daemon(Host::Node(0));
    assert_eq!(ann.out("headroom wait job >&2; headroom job fetch job >&2; cat job/out"), "third");
}
