//! The job of a Python executor finishes once that has shut down, whatever the cluster does meanwhile.

use std::{path::Path, thread::sleep, time::Duration};

use headroom_test_support::needs;
use headroom_tests::{FaultyCluster, Host, LONG, Started, wait_for};
use nix::sys::signal::Signal;

const SCRIPT: &str = "\
import os, time
from headroom_cluster import Executor

with Executor(1, name='pool') as executor:
    print('result', executor.submit(abs, -1).result(), flush=True)
    while not os.path.exists('go'):
        time.sleep(0.1)
";

/// The executor has made its call, and shuts down when the file `go` exists.
fn start(allocator_count: usize) -> Option<(FaultyCluster, Started)> {
    needs!(Cloudpickle, Packaging, Python);
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integrations/python");
    let settings = "session_timeout = '4s'";
    let cluster = FaultyCluster::start(
        allocator_count,
        64,
        settings,
        "",
        &[(&client, "/usr/local/src/client")],
    )?;
    let ann = cluster.base.laptop.shell("ann");
    ann.write_file("pool.py", SCRIPT);
    let mut executor = ann.spawn("PYTHONPATH=/usr/local/src/client exec python3 pool.py");
    executor.wait_for_output("result 1", LONG);
    Some((cluster, executor))
}

#[test]
fn it_finishes_if_the_leader_dies_before_the_worker_has_exited() {
    let Some((cluster, executor)) = start(2) else { return };
    let ann = cluster.base.laptop.shell("ann");
    let signal_agents =
        |signal| (0..2).for_each(|node| cluster.signal_daemon(Host::Node(node), signal));
    signal_agents(Signal::SIGSTOP);
    ann.out("touch go");
    assert_eq!(executor.done().code, 0);
    cluster.kill_daemon(wait_for("a leader", || cluster.leader()));
    signal_agents(Signal::SIGCONT);
    ann.until("headroom inspect pool | grep 'state *succeeded'");
}

#[test]
fn it_finishes_if_the_allocator_is_away_at_the_shutdown() {
    let Some((cluster, executor)) = start(1) else { return };
    let ann = cluster.base.laptop.shell("ann");
    cluster.kill_daemon(Host::Allocator(0));
    ann.out("touch go");
    // Longer than a shutdown that cancels calls waits, with the process's exit.
    sleep(Duration::from_secs(25));
    cluster.start_daemon(Host::Allocator(0));
    assert_eq!(executor.done().code, 0);
    ann.until("headroom inspect pool | grep 'state *succeeded'");
}
