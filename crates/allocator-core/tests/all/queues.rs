//! Frameworks in queues: first come, first served within one, fair between them, and no large task starves.

use crate::job_cluster::{Cluster, Job, job};
use headroom_allocator_core::MIN_WAIT;

#[test]
fn a_queue_is_served_by_priority_and_then_by_age() {
    let mut cluster = Cluster::with_cpus(2);
    for (name, priority) in [("a", 0), ("l", -1), ("b", 0), ("h", 5), ("c", 0)] {
        cluster.submit("ann", priority, job(name, 3));
    }
    cluster.run_for(10);
    assert_eq!(cluster.started, "aahhhabbbccclll");
}

#[test]
fn users_take_turns_however_many_jobs_they_have() {
    let mut cluster = Cluster::with_cpus(1);
    for _ in 0..6 {
        cluster.submit("ann", 9, job("a", 1));
    }
    cluster.submit("bob", 0, job("b", 2));
    cluster.submit("cy", 0, job("c", 2));
    cluster.run_for(12);
    assert_eq!(cluster.started, "abcabcaaaa");
}

/// Small tasks that exit one at a time, and then a task that needs the whole node.
fn with_large_task(user: &str, service: bool) -> Cluster {
    let mut cluster = Cluster::with_cpus(4);
    for seconds in [if service { 1_000 } else { 1 }, 2, 3, 4] {
        cluster.submit("ann", 0, Job { seconds, ..job("-", 1) });
    }
    cluster.submit("ann", 0, Job { seconds: 4, ..job("s", 200) });
    cluster.run_for(if service { 150 } else { 1 });
    cluster.submit(user, 0, Job { cpus: 4, ..job("L", 1) });
    cluster.run_for(MIN_WAIT.as_secs() + 6);
    cluster
}

#[test]
fn a_node_is_reserved_for_a_large_task_that_small_ones_overtake() {
    let mut cluster = with_large_task("bob", false);
    assert!(cluster.started.contains('L'), "{}", cluster.started);
    cluster.run_for(1);
    assert!(cluster.started.ends_with("ssss"), "{}", cluster.started);
}

#[test]
fn nothing_is_reserved_for_a_task_that_is_not_next_or_that_an_older_one_is_in_the_way_of() {
    for (user, service) in [("ann", false), ("bob", true)] {
        let cluster = with_large_task(user, service);
        assert!(!cluster.started.contains('L'), "{user}: {}", cluster.started);
        assert_eq!(cluster.running.len(), 4, "{user}");
    }
}
