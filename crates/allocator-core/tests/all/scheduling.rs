//! A person's share, preemption for fairness, reservations with backfill, and what the queue shows of them.

use crate::job_cluster::{Cluster, Job, SIGNAL_LEAD, endless, job};
use headroom_allocator_core::{MIN_WAIT, command::Command, queue::Plan};
use std::time::Duration;

const AFTER_MIN_WAIT_S: u64 = MIN_WAIT.as_secs() + 5;

/// A node that another user fills for a second, so that the next jobs compete from their start.
fn busy_node(cpus: u64) -> Cluster {
    let mut cluster = Cluster::with_cpus(cpus);
    cluster.submit("first", 0, Job { cpus, ..job("-", 1) });
    cluster
}

#[test]
fn services_and_invented_roles_give_no_further_share() {
    let mut cluster = busy_node(12);
    for role in ["one", "two", "two/three"] {
        cluster.submit("ann", 0, Job { role, ..endless("a", 12) });
        cluster.submit("cat", 0, Job { is_service: true, ..endless("c", 12) });
    }
    cluster.submit("bob", 0, endless("b", 12));
    cluster.run_for(2);
    assert_eq!(["a", "b", "c"].map(|name| cluster.held_cpus(name)), [4, 4, 4]);
}

#[test]
fn a_configured_role_has_a_share_by_its_weight() {
    let mut cluster = busy_node(12);
    cluster.apply(Command::SetWeights(vec![("web".to_owned(), 2_000)]));
    cluster.submit("ann", 0, Job { role: "web", ..endless("a", 12) });
    cluster.submit("bob", 0, endless("b", 12));
    cluster.submit("cat", 0, Job { role: "mine", ..endless("c", 12) });
    cluster.run_for(2);
    assert_eq!(["a", "b", "c"].map(|name| cluster.held_cpus(name)), [8, 2, 2]);
}

#[test]
fn only_lent_tasks_are_preempted_the_youngest_first_and_down_to_the_share() {
    for lends in [true, false] {
        let mut cluster = Cluster::new(&[4, 4], lends);
        cluster.submit("ann", 0, endless("o", 4));
        cluster.run_for(60);
        cluster.submit("ann", 0, endless("y", 20));
        cluster.submit("bob", 0, endless("b", 20));
        cluster.run_for(MIN_WAIT.as_secs() - 1);
        assert_eq!(cluster.killed, "");
        cluster.run_for(600);
        assert_eq!(cluster.killed, if lends { "yyyy" } else { "" });
        assert_eq!(cluster.held_cpus("b"), if lends { 4 } else { 0 });
    }
}

#[test]
fn a_job_that_can_never_start_has_no_fair_share_and_the_last_position() {
    let mut cluster = Cluster::new(&[6], true);
    cluster.submit("ann", 0, endless("a", 20));
    let impossible = cluster.submit("cat", 0, Job { cpus: 7, ..job("c", 1) });
    cluster.submit("bob", 0, endless("b", 20));
    cluster.run_for(AFTER_MIN_WAIT_S);
    assert_eq!(cluster.killed, "aaa");
    assert_eq!(cluster.machine.state().queue().frameworks().last(), Some(&impossible));
}

#[test]
fn beyond_its_fair_share_a_job_gets_only_what_loses_little_work() {
    for (cpus, hog_s, held) in [(6, 60, 6), (2, 60, 8), (6, 1_000, 0), (2, 1_000, 4)] {
        let mut cluster = Cluster::new(&[21], true);
        for user in ["bob", "dan", "eve"] {
            cluster.submit(user, 0, endless("-", 1));
        }
        cluster.submit("ann", 0, endless("a", 40));
        cluster.run_for(hog_s);
        cluster.submit("cat", 0, Job { cpus, ..endless("c", 9) });
        cluster.run_for(120);
        assert_eq!(cluster.held_cpus("c"), held, "tasks of {cpus} CPUs after {hog_s} s");
        assert_eq!(cluster.killed, "a".repeat(held as usize));
    }
}

#[test]
fn an_odd_task_does_not_change_hands() {
    let mut cluster = Cluster::new(&[5], true);
    cluster.submit("ann", 0, endless("a", 20));
    cluster.submit("bob", 0, endless("b", 20));
    cluster.run_for(600);
    assert_eq!(cluster.killed, "aa");
}

#[test]
fn a_wide_task_with_much_unsaved_work_is_preempted_only_after_a_longer_wait() {
    let mut cluster = Cluster::new(&[1_000, 1_000], true);
    cluster.submit("ann", 0, Job { cpus: 1_000, ..endless("a", 2) });
    cluster.run_for(3_600);
    cluster.submit("bob", 0, endless("b", 1));
    cluster.run_for(60);
    assert_eq!(cluster.killed, "");
    cluster.run_for(60);
    assert_eq!(cluster.killed, "a");
}

#[test]
fn backfill_starts_only_what_is_done_before_the_reserved_start() {
    let mut cluster = Cluster::with_cpus(4);
    cluster.submit("ann", 0, Job { seconds: 300, time_limit_s: Some(300), ..job("a", 1) });
    let large = cluster.submit("bob", 0, Job { cpus: 4, ..endless("L", 1) });
    cluster.run_for(AFTER_MIN_WAIT_S);
    let unlimited = cluster.submit("cat", 0, job("u", 1));
    let long = cluster.submit("cat", 0, Job { time_limit_s: Some(400), ..job("l", 1) });
    cluster.submit("cat", 0, Job { time_limit_s: Some(200), ..job("s", 1) });
    cluster.run_for(5);
    assert_eq!(cluster.started, "as");

    let state = cluster.machine.state();
    assert_eq!(state.queue().frameworks(), [large, unlimited, long]);
    let outlook = state.queue().outlooks(cluster.now, &[large]).remove(0).unwrap();
    assert_eq!(outlook.plan, Plan::Reserved);
    assert_eq!(outlook.start_in, Some(Duration::from_secs(300 - AFTER_MIN_WAIT_S - 5)));
    assert_eq!(&*outlook.in_the_way[0].user, "ann");

    cluster.run_for(300);
    assert_eq!(cluster.started, "asL");
}

#[test]
fn a_large_task_starts_beside_short_ones_whose_time_limits_are_far_too_long() {
    for lends in [false, true] {
        let mut cluster = Cluster::new(&[4], lends);
        let short = Job { seconds: 60, time_limit_s: Some(86_400), ..job("s", 1) };
        for left in [1, 1, 1, 100] {
            cluster.submit("ann", 0, Job { left, ..short });
            cluster.run_for(15);
        }
        cluster.submit("bob", 0, Job { cpus: 4, ..job("L", 1) });
        cluster.run_for(AFTER_MIN_WAIT_S + 60);
        assert!(cluster.started.contains('L'), "{}", cluster.started);
    }
}

#[test]
fn the_outlook_names_the_coming_victim() {
    let mut cluster = Cluster::new(&[6], true);
    cluster.submit("bob", 0, Job { time_limit_s: Some(60), ..endless("b", 1) });
    cluster.submit("ann", 0, endless("a", 5));
    let waiting = cluster.submit("bob", 0, endless("b", 1));
    let outlook =
        cluster.machine.state().queue().outlooks(cluster.now, &[waiting]).remove(0).unwrap();
    assert_eq!(outlook.start_in, Some(MIN_WAIT + SIGNAL_LEAD));
    assert_eq!(&*outlook.in_the_way[0].user, "ann");
}

#[test]
fn the_search_for_refused_preemptions_is_bounded() {
    let mut cluster = Cluster::new(&[6; 100], true);
    let submit = |at| cluster.submit(&format!("user{at}"), 0, Job { cpus: 6, ..endless("a", 1) });
    let waiting: Vec<_> = (0..200).map(submit).skip(100).collect();
    let outlooks = cluster.machine.state().queue().outlooks(cluster.now, &waiting);
    let is_refused = |at: usize| outlooks[at].as_ref().unwrap().is_preemption_refused;
    assert_eq!([0, 99].map(is_refused), [true, false]);
}

#[test]
fn the_outlook_says_that_a_task_above_its_share_is_not_preempted() {
    for (cpus, is_refused) in [(6, true), (1, false)] {
        let mut cluster = Cluster::new(&[6], true);
        cluster.submit("ann", 0, Job { cpus, ..endless("a", 6) });
        let waiting = cluster.submit("bob", 0, endless("b", 1));
        let outlook =
            cluster.machine.state().queue().outlooks(cluster.now, &[waiting]).remove(0).unwrap();
        assert_eq!(outlook.is_preemption_refused, is_refused);
        cluster.run_for(AFTER_MIN_WAIT_S);
        assert_eq!(cluster.killed.is_empty(), is_refused);
    }
}

#[test]
fn there_is_no_estimate_behind_a_task_without_a_time_limit() {
    let mut cluster = Cluster::with_cpus(1);
    cluster.submit("ann", 0, endless("a", 1));
    let waiting = cluster.submit("bob", 0, job("b", 1));
    let outlook =
        cluster.machine.state().queue().outlooks(cluster.now, &[waiting]).remove(0).unwrap();
    assert_eq!(outlook.start_in, None);
    assert_eq!(outlook.in_the_way.len(), 1);
}

#[test]
fn small_lent_tasks_leave_the_largest_node_free() {
    let mut cluster = Cluster::new(&[128, 16, 16], true);
    cluster.submit("ann", 0, endless("a", 10));
    assert_eq!(cluster.held_cpus("a"), 10);
    assert!(cluster.running.values().all(|task| task.agent != cluster.agents[0]));
}
