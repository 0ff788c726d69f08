//! Several allocators with a directory each as their store.

use headroom_tests::{Allocators, can_run, wait_until};
use std::fs;

#[test]
fn separate_stores_are_named_and_a_standby_hands_over_the_only_copy() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let leader = cluster.wait_for_leader(None);
    let warns = |cluster: &Allocators, words: &str| {
        cluster.headroom(&["status", "--json"]).out.contains(words)
    };
    let flags = ["run", "--queue", "--wait", "-c", "0.01", "-m", "16MiB", "-n", "done", "-o", "r"];
    let done = cluster.headroom(&[&flags[..], &["sh", "-c", "echo only > r"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    wait_until("it is stored", || {
        cluster.headroom(&["inspect", "done"]).out.contains("in the store")
    });
    assert!(warns(&cluster, "one S3 bucket") && cluster.log(leader).contains("one S3 bucket"));

    cluster.kill_agent();
    cluster.kill(leader);
    let _ = cluster.wait_for_leader(Some(leader));
    wait_until("the next leader lacks it", || warns(&cluster, "has lost 1 of"));
    cluster.start_allocator(leader);
    wait_until("it is back", || !warns(&cluster, "has lost"));
    // The store reports to the job engine at intervals.
    wait_until("its job has it again", || {
        cluster.headroom(&["inspect", "done"]).out.contains("in the store")
    });
    let to = cluster.workspace.path().join("fetched");
    let fetched = cluster.headroom(&["job", "fetch", "done", &to.to_string_lossy()]);
    assert_eq!(fs::read_to_string(to.join("r")).ok().as_deref(), Some("only\n"), "{fetched:?}");
}
