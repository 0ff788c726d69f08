//! Tests of terms: restoring from a registry, continuing after its loss, and running while it cannot be
//! written.

use crate::support::{Cluster, held, hello, info};
use headroom_allocator_core::{
    agent_status::{Drain, Standing},
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    epoch::{Epoch, MAX_HEARD_EPOCH},
    machine::{Machine, Refusal, Reply, Settings},
    record::Record,
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{collections::BTreeMap, time::Duration};

fn records(effects: &[Effect]) -> Vec<Record> {
    let record = |effect: &Effect| match effect {
        Effect::Persist(record) => Some(record.clone()),
        Effect::Agent(..) | Effect::Framework(..) | Effect::Note(_) => None,
    };
    effects.iter().filter_map(record).collect()
}

fn subscribe(framework: Option<FrameworkId>, info: FrameworkInfo) -> Command {
    Command::Subscribe { framework, info, suppressed: vec![], session: 99 }
}

fn patient(role: &str) -> FrameworkInfo {
    FrameworkInfo { failover_timeout: Duration::from_secs(600), ..info(role) }
}

#[test]
fn a_removed_framework_stays_removed_after_a_restart() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let framework = cluster.caller.framework;
    cluster.apply(Command::Teardown(framework));
    cluster.machine = Machine::new(Settings::default(), 2);
    let again = cluster.try_apply(subscribe(Some(framework), info("a")));
    assert_eq!(again, Err(Refusal::UnknownFramework(framework)));
}

#[test]
fn a_subscription_that_changes_nothing_durable_writes_no_record() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let framework = cluster.caller.framework;
    let same = cluster.apply(subscribe(Some(framework), info("a")));
    assert_eq!(records(&same), []);
    let other = FrameworkInfo { user: "u".into(), ..info("a") };
    let effects = cluster.apply(subscribe(Some(framework), other.clone()));
    assert_eq!(records(&effects), [Record::Framework(framework, other.into())]);
}

#[test]
fn the_error_names_a_record_that_cannot_be_restored() {
    let mut machine = Machine::new(Settings::default(), 2);
    let odd = Record::Role {
        name: "a b".into(),
        weight_milli: 1,
        opportunistic: false,
        gpu_shares: false,
    };
    let error = machine.restore(Time::ZERO, [odd]).unwrap_err().to_string();
    assert!(error.contains("role/a b"), "{error}");
    let id = FrameworkId::from_number(7);
    let without_roles = Record::Framework(id, FrameworkInfo::default().into());
    let error = machine.restore(Time::ZERO, [without_roles]).unwrap_err().to_string();
    assert!(error.contains("framework/F0-7"), "{error}");
}

#[test]
fn no_id_is_assigned_twice_after_a_failed_commit() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let first = cluster.caller.framework;
    let term = cluster.machine.term();
    cluster.machine = cluster.machine.next_term(Time::ZERO, term, []).unwrap();
    let reply = cluster.machine.apply(Time::ZERO, subscribe(None, info("a")), &mut Vec::new());
    assert!(matches!(reply, Ok(Reply::Framework(id)) if id > first), "{reply:?}");
}

/// The agent knows epoch 7 of the lost registry, and runs a task of a framework from that time.
#[test]
fn tasks_continue_after_the_registry_was_lost() {
    let (agent, framework) =
        (AgentId::from_number(ids::number(5, 1)), FrameworkId::from_number(ids::number(6, 2)));
    let back = AgentHello { agent: Some(agent), epoch: 7, tasks: vec![held(framework)], ..hello() };
    let mut machine = Machine::new(Settings::default(), 1);
    let mut effects = Vec::new();
    let early = machine.apply(Time::ZERO, Command::AgentHello(back.clone()), &mut effects);
    assert_eq!(early, Err(Refusal::LaterEpoch(7)));
    assert_eq!(effects, []);

    let epoch = Epoch::after(Some(machine.term()), &[], 7, false).unwrap();
    let mut machine = machine.next_term(Time::ZERO, epoch, []).unwrap();
    let reply = machine.apply(Time::ZERO, Command::AgentHello(back), &mut effects);
    assert_eq!(reply, Ok(Reply::Agent(agent)), "it keeps its id");
    let killed = |effect: &Effect| matches!(effect, Effect::Agent(_, AgentOrder::Kill { .. }));
    assert!(!effects.iter().any(killed), "{effects:?}");
    assert_eq!(records(&effects).len(), 2, "agent and framework are durable again: {effects:?}");
    let reply = machine.apply(Time::ZERO, subscribe(Some(framework), info("a")), &mut effects);
    assert_eq!(reply, Ok(Reply::Framework(framework)));
    let known = machine.state().frameworks.get(&framework).unwrap();
    assert!(known.tasks.contains_key("t"));

    // The lost registry may have had the same epoch as the new one.
    let id = AgentId::from_number(ids::number(epoch.number, 1_000));
    let twin = AgentHello { agent: Some(id), epoch: epoch.number, ..hello() };
    let refused = machine.apply(Time::ZERO, Command::AgentHello(twin), &mut effects);
    assert_eq!(refused, Err(Refusal::LaterEpoch(epoch.number)));
    let absurd = AgentHello { epoch: MAX_HEARD_EPOCH + 1, ..hello() };
    let refused = machine.apply(Time::ZERO, Command::AgentHello(absurd), &mut effects);
    assert!(matches!(refused, Err(Refusal::Invalid(_))), "{refused:?}");
}

/// The allocator acknowledged the end, and nobody heard of it.
#[test]
fn the_end_of_a_task_waits_for_its_framework_after_the_registry_was_lost() {
    let (agent, framework) =
        (AgentId::from_number(ids::number(5, 1)), FrameworkId::from_number(ids::number(6, 2)));
    let ended = HeldTask { state: TaskState::Finished, ..held(framework) };
    let (task, epoch) = (ended.handle, Epoch::after(None, &[], 7, false).unwrap());
    let back = AgentHello { agent: Some(agent), epoch: 7, tasks: vec![ended], ..hello() };
    let mut machine = Machine::new(Settings::default(), epoch);
    let mut effects = Vec::new();
    machine.apply(Time::ZERO, Command::AgentHello(back), &mut effects).unwrap();
    let status = TaskStatus::of("t", Some(agent), TaskState::Finished, Reason::None);
    let status = Box::new(TaskStatus { uuid: Some([1; 16]), ..status });
    machine.apply(Time::ZERO, Command::Status { agent, task, status }, &mut effects).unwrap();
    let is_acknowledged =
        |effect: &Effect| matches!(effect, Effect::Agent(_, AgentOrder::Acknowledge { .. }));
    assert!(!effects.iter().any(is_acknowledged), "{effects:?}");
}

/// It was accepted again, and never heard of updates that had been acknowledged without it.
#[test]
fn a_removed_framework_of_a_lost_registry_stays_removed() {
    let framework = FrameworkId::from_number(ids::number(6, 2));
    let epoch = Epoch::after(None, &[], 7, false).unwrap();
    let mut machine = Machine::new(Settings::default(), epoch);
    let mut apply = |command| machine.apply(Time::ZERO, command, &mut Vec::new());
    let again = || subscribe(Some(framework), info("a"));
    assert_eq!(apply(again()), Ok(Reply::Framework(framework)));
    apply(Command::Teardown(framework)).unwrap();
    assert_eq!(apply(again()), Err(Refusal::UnknownFramework(framework)));
}

#[test]
fn tasks_of_removed_frameworks_are_killed() {
    let framework = FrameworkId::from_number(ids::number(1, 2));
    let agent = AgentId::from_number(ids::number(1, 1));
    let mut machine = Machine::new(Settings::default(), 4);
    let back = AgentHello { agent: Some(agent), epoch: 3, tasks: vec![held(framework)], ..hello() };
    let mut effects = Vec::new();
    let reply = machine.apply(Time::ZERO, Command::AgentHello(back), &mut effects);
    assert_eq!(reply, Ok(Reply::Agent(agent)));
    let killed = |effect: &Effect| matches!(effect, Effect::Agent(_, AgentOrder::Kill { .. }));
    assert!(effects.iter().any(killed), "{effects:?}");
}

#[test]
fn only_removals_wait_while_the_registry_cannot_be_written() {
    let mut cluster = Cluster::of(hello(), patient("a"));
    let caller = cluster.caller;
    let drained = AgentHello { hostname: "m".into(), ..hello() };
    let reply = cluster.machine.apply(cluster.now, Command::AgentHello(drained), &mut Vec::new());
    let Ok(Reply::Agent(second)) = reply else { panic!("{reply:?}") };
    cluster.apply(Command::RegistryWritable(false));

    for refused in [
        subscribe(None, info("b")),
        subscribe(Some(caller.framework), info("b")),
        Command::AgentHello(hello()),
        Command::Teardown(caller.framework),
        Command::SetRole {
            role: "a".into(),
            weight_milli: Some(5),
            opportunistic: None,
            gpu_shares: None,
        },
        Command::Drain(second, Drain::default()),
    ] {
        assert_eq!(cluster.try_apply(refused), Err(Refusal::RegistryReadOnly));
    }
    let again = Command::Subscribe {
        framework: Some(caller.framework),
        info: patient("a"),
        suppressed: vec![],
        session: 8,
    };
    let effects = cluster.apply(again);
    let subscribed = Effect::Framework(caller.framework, FrameworkEvent::Subscribed { session: 8 });
    assert!(effects.contains(&subscribed), "{effects:?}");
    let back = AgentHello { agent: Some(cluster.agent), ..hello() };
    cluster.apply(Command::AgentHello(back));

    // The removals of the agent and the framework are due, but must wait.
    let gone = Caller { session: 8, ..caller };
    cluster.apply(Command::AgentGone(cluster.agent));
    cluster.apply(Command::FrameworkGone(gone));
    cluster.now = cluster.now + Duration::from_secs(700);
    assert_eq!(records(&cluster.apply(Command::Wake)), []);
    assert!(cluster.machine.state().agents.get(cluster.agent).is_some());
    let removed = records(&cluster.apply(Command::RegistryWritable(true)));
    assert_eq!(
        removed,
        [
            Record::LostAgent(cluster.agent, Some("n".into())),
            Record::AgentRemoved(cluster.agent),
            Record::FrameworkRemoved(caller.framework)
        ]
    );
}

#[test]
fn a_replaced_scheduler_cannot_end_its_framework() {
    let mut cluster = Cluster::of(hello(), patient("a"));
    let old = cluster.caller;
    cluster.apply(subscribe(Some(old.framework), patient("a")));
    let refused = cluster.try_apply(Command::Unregister(old));
    assert_eq!(refused, Err(Refusal::WrongSession(old.framework)));
    cluster.apply(Command::Unregister(Caller { session: 99, ..old }));
    assert!(!cluster.machine.state().frameworks.contains_key(&old.framework));
}

#[test]
fn records_can_be_restored_in_any_order() {
    let (agent, framework) = (AgentId::from_number(1), FrameworkId::from_number(2));
    let records = [
        Record::Standing(agent, Standing::Deactivated),
        Record::Framework(framework, info("a").into()),
        Record::Agent(agent, "n".into()),
    ];
    // Sorted by key, as from the registry, and in reverse.
    let by_key: BTreeMap<_, _> = records.iter().map(|record| (record.key(), record)).collect();
    let orders = [by_key.values().collect::<Vec<_>>(), by_key.values().rev().collect()];
    for order in orders {
        let mut machine = Machine::new(Settings::default(), 2);
        let records = order.into_iter().map(|record| Record::clone(record));
        machine.restore(Time::ZERO, records).unwrap();
        assert_eq!(machine.state().agents.get(agent).unwrap().standing, Standing::Deactivated);
        assert!(machine.state().absent.is_empty());
    }
}

/// An agent whose first welcome was lost was registered twice, and its first tasks were lost.
#[test]
fn an_agent_is_known_by_its_own_name_until_it_has_an_id() {
    let named = |instance: &str| AgentHello { instance: instance.into(), ..hello() };
    let mut cluster = Cluster::of(named("one"), info("*"));
    let mut register = |instance| {
        let mut effects = Vec::new();
        let hello = Command::AgentHello(named(instance));
        let reply = cluster.machine.apply(cluster.now, hello, &mut effects).unwrap();
        let Reply::Agent(agent) = reply else { panic!("{reply:?}") };
        (agent, effects)
    };
    assert_eq!(register("one").0, cluster.agent);
    let (other, effects) = register("other");
    assert_ne!(other, cluster.agent);
    let records = effects.into_iter().filter_map(|effect| match effect {
        Effect::Persist(record) => Some(record),
        _ => None,
    });
    let mut machine = Machine::new(Settings::default(), 2);
    machine.restore(Time::ZERO, records).unwrap();
    let reply = machine.apply(Time::ZERO, Command::AgentHello(named("other")), &mut Vec::new());
    assert_eq!(reply, Ok(Reply::Agent(other)));
}

#[test]
fn a_copied_agent_is_refused_while_the_first_one_is_connected() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let copied = AgentHello { agent: Some(cluster.agent), hostname: "m".into(), ..hello() };
    let refused = cluster.try_apply(Command::AgentHello(copied.clone())).unwrap_err();
    assert_eq!(refused, Refusal::AgentElsewhere(cluster.agent, "n".to_owned()));
    // The node has a new name, or its disk is in another machine.
    cluster.apply(Command::AgentGone(cluster.agent));
    cluster.apply(Command::AgentHello(copied));
    assert_eq!(cluster.machine.state().agents.get(cluster.agent).unwrap().node.hostname, "m");
}
