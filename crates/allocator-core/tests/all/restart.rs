//! Tests of a new allocator whose agents have not all returned yet.

use crate::support::{Cluster, held, hello, info};
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    limits::{Limit, LimitScope},
    machine::{Machine, Settings},
    quota::Quota,
    record::Record,
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId, TaskHandle},
    resources::Amounts,
    time::Time,
};
use std::time::Duration;

const FIRST: AgentId = AgentId::from_number(1);
const SECOND: AgentId = AgentId::from_number(2);
const FRAMEWORK: FrameworkId = FrameworkId::from_number(3);
/// Of role `a`: 2 CPUs.
const LIMIT: Amounts = Amounts::of(2_000, u64::MAX).with_disk(u64::MAX).with_gpus(u64::MAX);

/// An allocator has restarted. Role `a` has a limit, and a framework that has subscribed again.
fn restarted() -> Cluster {
    let mut machine = Machine::new(Settings::default(), 4);
    let patient = FrameworkInfo { failover_timeout: Duration::from_secs(600), ..info("a") };
    let records = [
        Record::Quota("a".into(), Quota { limit: LIMIT, ..Quota::default() }),
        Record::Framework(FRAMEWORK, patient.clone().into()),
        Record::Agent(FIRST, "n".into()),
        Record::Agent(SECOND, "m".into()),
    ];
    machine.restore(Time::ZERO, records).unwrap();
    let caller = Caller { framework: FRAMEWORK, session: 9 };
    let mut cluster = Cluster { machine, agent: FIRST, caller, now: Time::ZERO };
    let (framework, suppressed) = (Some(FRAMEWORK), vec![]);
    cluster.apply(Command::Subscribe { framework, info: patient, suppressed, session: 9 });
    cluster
}

fn offered_cpus(cluster: &Cluster) -> u64 {
    cluster
        .machine
        .state()
        .offers
        .iter()
        .map(|offer| offer.made.resources.amounts.cpus_milli())
        .sum()
}

fn second() -> Command {
    Command::AgentHello(AgentHello { agent: Some(SECOND), hostname: "m".into(), ..hello() })
}

/// The second agent is back, and the first one has not returned in time. Returns what follows from that.
fn first_is_overdue() -> (Cluster, Vec<Effect>) {
    let mut cluster = restarted();
    cluster.apply(second());
    cluster.now = cluster.now + Settings::default().agent_timeout;
    let effects = cluster.apply(Command::Wake);
    (cluster, effects)
}

#[test]
fn a_limit_counts_tasks_on_agents_that_have_not_returned() {
    let mut cluster = restarted();
    cluster.apply(second());
    assert_eq!(offered_cpus(&cluster), 0, "the first agent may have tasks of the role");
    let tasks = vec![held(FRAMEWORK)];
    cluster.apply(Command::AgentHello(AgentHello { agent: Some(FIRST), tasks, ..hello() }));
    assert_eq!(offered_cpus(&cluster), 1_000);
}

#[test]
fn a_limit_waits_for_an_absent_agent_only_for_the_agent_timeout() {
    let (cluster, _) = first_is_overdue();
    assert_eq!(offered_cpus(&cluster), 2_000);
}

#[test]
fn a_time_limit_goes_on_from_the_start_of_the_task_or_of_the_limit() {
    const SET_S: u64 = 1_800_000_000;
    let limit = Limit { max_time: Some(Duration::from_secs(60)), ..Limit::default() };
    let mut former = Machine::new(Settings::default(), 3).started_at((SET_S - 5) * 1_000);
    let set = Command::SetLimit(LimitScope::EachUser, Some(limit));
    let mut effects = Vec::new();
    former.apply(Time::from_millis(5_000), set, &mut effects).unwrap();
    let [Effect::Persist(limit)] = &effects[..] else { panic!("{effects:?}") };
    // The task is younger than the limit; it is older; its agent does not say; this leader's clock is behind.
    for (start_s, age_s, left_s) in
        [(SET_S + 50, 20, 40), (SET_S + 50, 900, 10), (SET_S + 50, 0, 60), (SET_S - 900, 900, 60)]
    {
        let mut machine = Machine::new(Settings::default(), 4).started_at(start_s * 1_000);
        let patient = FrameworkInfo { failover_timeout: Duration::from_secs(600), ..info("a") };
        let framework = Record::Framework(FRAMEWORK, patient.into());
        machine
            .restore(Time::ZERO, [limit.clone(), framework, Record::Agent(FIRST, "n".into())])
            .unwrap();
        let caller = Caller { framework: FRAMEWORK, session: 9 };
        let mut cluster = Cluster { machine, agent: FIRST, caller, now: Time::ZERO };
        let tasks = vec![HeldTask { age: Duration::from_secs(age_s), ..held(FRAMEWORK) }];
        cluster.apply(Command::AgentHello(AgentHello { agent: Some(FIRST), tasks, ..hello() }));
        let killed_after_s = (1..=60).find(|second| {
            cluster.now = Time::from_millis(second * 1_000);
            let effects = cluster.apply(Command::Step);
            effects.iter().any(|it| matches!(it, Effect::Agent(_, AgentOrder::Kill { .. })))
        });
        assert_eq!(killed_after_s, Some(left_s), "started at {start_s} s, {age_s} s old");
    }
}

#[test]
fn all_frameworks_hear_of_a_lost_agent_whose_tasks_are_unknown() {
    let (_, effects) = first_is_overdue();
    let is_told = |effect: &Effect| {
        matches!(
            effect,
            Effect::Framework(FRAMEWORK, FrameworkEvent::AgentLost { agent: FIRST, .. })
        )
    };
    assert!(effects.iter().any(is_told), "{effects:?}");
}

#[test]
fn of_two_tasks_of_one_name_the_newer_survives() {
    let of = |count| HeldTask {
        handle: TaskHandle::from_number(ids::number(3, count)),
        ..held(FRAMEWORK)
    };
    let hello = |agent, hostname: &str, held| {
        let (agent, hostname, tasks) = (Some(agent), hostname.to_owned(), vec![held]);
        Command::AgentHello(AgentHello { agent, hostname, tasks, ..hello() })
    };
    let (older, newer) = (of(5), of(7));
    for first_is_older in [true, false] {
        let mut cluster = restarted();
        let mut back = [hello(FIRST, "n", older.clone()), hello(SECOND, "m", newer.clone())];
        if !first_is_older {
            back.reverse();
        }
        let effects: Vec<_> = back.into_iter().flat_map(|back| cluster.apply(back)).collect();
        let framework = cluster.machine.state().frameworks.get(&FRAMEWORK).unwrap();
        assert_eq!(framework.tasks.get("t").copied().unwrap(), newer.handle);
        let killed = effects.iter().filter_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Kill { task, .. }) => Some(*task),
            _ => None,
        });
        assert_eq!(killed.collect::<Vec<_>>(), [older.handle]);
    }
}
