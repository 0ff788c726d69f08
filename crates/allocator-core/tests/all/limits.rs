//! Limits of users and roles, and a person's part of the shared bounds.

use crate::job_cluster::{Cluster, Job, endless, job};
use headroom_allocator_core::{
    command::{Command, FrameworkInfo},
    limits::{Limit, LimitScope, MAX_LIMITS},
    machine::Refusal,
    seat::MAX_SEATS,
};
use headroom_types::kind::ResourceKind;
use std::time::Duration;

fn of_cpus(cpus: u64) -> Option<Limit> {
    let mut limit = Limit::default();
    limit.resources.0[ResourceKind::Cpus as usize] = 1_000 * cpus;
    Some(limit)
}

#[test]
fn a_limit_covers_both_kinds_of_resources_and_invented_roles() {
    for lends in [false, true] {
        let mut cluster = Cluster::new(&[16, 16], lends);
        cluster.apply(Command::SetLimit(LimitScope::EachUser, of_cpus(4)));
        cluster.apply(Command::SetLimit(LimitScope::Role("*".to_owned()), of_cpus(6)));
        cluster.submit("ann", 0, Job { role: "one", ..endless("a", 9) });
        cluster.submit("ann", 0, Job { role: "two", ..endless("a", 9) });
        cluster.submit("bob", 0, Job { role: "mine", ..endless("b", 9) });
        assert_eq!(["a", "b"].map(|name| cluster.held_cpus(name)), [4, 2]);
        cluster.apply(Command::SetLimit(LimitScope::Role("*".to_owned()), None));
        assert_eq!(["a", "b"].map(|name| cluster.held_cpus(name)), [4, 4]);
    }
}

#[test]
fn the_run_time_of_a_running_task_counts_from_when_the_limit_is_set() {
    let mut cluster = Cluster::with_cpus(2);
    cluster.submit("ann", 0, endless("a", 1));
    cluster.submit("bob", 0, endless("b", 1));
    cluster.run_for(100);
    let limit = Limit { max_time: Some(Duration::from_secs(60)), ..Limit::default() };
    cluster.apply(Command::SetLimit(LimitScope::User("ann".to_owned()), Some(limit)));
    let waiting = cluster.submit("cat", 0, job("c", 1));
    let outlook =
        cluster.machine.state().queue().outlooks(cluster.now, &[waiting]).remove(0).unwrap();
    assert_eq!(outlook.start_in, limit.max_time);
    cluster.run_for(59);
    assert_eq!(cluster.killed, "");
    cluster.run_for(1);
    assert_eq!(cluster.killed, "a");
}

#[test]
fn one_user_leaves_a_quarter_of_the_seats_to_the_others() {
    const ROLES: usize = 250;
    let mut cluster = Cluster::new(&[], false);
    let info = FrameworkInfo {
        roles: (0..ROLES).map(|at| format!("role{at}")).collect(),
        person: "ann".to_owned(),
        ..FrameworkInfo::default()
    };
    let subscribe = Command::Subscribe { framework: None, info, suppressed: vec![], session: 1 };
    let mut subscribe = || cluster.machine.apply(cluster.now, subscribe.clone(), &mut Vec::new());
    for _ in 0..MAX_SEATS / 4 * 3 / ROLES {
        subscribe().unwrap();
    }
    let refused = cluster.try_submit("ann", 0, job("a", 1));
    assert!(matches!(refused, Err(Refusal::TooManyJobs { limit: None, .. })), "{refused:?}");
    cluster.submit("bob", 0, job("b", 1));
}

#[test]
fn the_number_of_limits_is_bounded() {
    let mut cluster = Cluster::new(&[], false);
    let mut set = |user: usize| {
        let command = Command::SetLimit(LimitScope::User(format!("user{user}")), of_cpus(1));
        cluster.machine.apply(cluster.now, command, &mut Vec::new())
    };
    for user in 0..MAX_LIMITS {
        set(user).unwrap();
    }
    assert!(matches!(set(MAX_LIMITS), Err(Refusal::Bound { .. })));
    set(0).unwrap();
}
