//! Tests of executors. An agent runs each executor once for all of its tasks, but separately for promised
//! and for lent resources. Frameworks get an event when an executor ends.

use crate::support::{Cluster, UUID, hello, info};
use headroom_allocator_core::{
    accept::AcceptActions,
    command::{AgentHello, Command, FrameworkInfo, HeldTask, RequestedTask},
    effect::{AgentOrder, Effect, FrameworkEvent, LaunchOrder},
    executor::{Executor, Kind},
    machine::{Machine, Refusal, Settings},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    reservation::{Parts, Reservation, Tag},
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState},
    time::Time,
};
use std::{sync::Arc, time::Duration};

fn cluster() -> Cluster {
    Cluster::of(hello(), info("*"))
}

impl Cluster {
    fn launch_group(&mut self, tasks: Vec<RequestedTask>) -> Vec<Effect> {
        let offer = self.offer();
        let group = tasks.into_iter().map(|task| (task, None)).collect();
        let actions = AcceptActions { groups: vec![group], ..AcceptActions::default() };
        self.apply(Command::Accept {
            caller: self.caller,
            offers: vec![offer],
            actions,
            refusal: Duration::ZERO,
        })
    }

    fn held(&self) -> Amounts {
        self.machine.state().agents.get(self.agent).unwrap().held.amounts
    }
}

fn executor(payload: &[u8]) -> Arc<Executor> {
    let request = Amounts::of(100, 32_000).into();
    let (id, payload) = ("e".into(), payload.to_vec());
    Arc::new(Executor { id, request, payload, ..Executor::default() })
}

fn task(name: &str, executor: Arc<Executor>) -> RequestedTask {
    let request = Amounts::of(500, 100_000).into();
    RequestedTask {
        name: name.into(),
        request,
        executor: Some(executor),
        ..RequestedTask::default()
    }
}

fn orders(effects: &[Effect]) -> Vec<(TaskHandle, Kind)> {
    let of = |order: &LaunchOrder| (order.handle, order.kind);
    let orders = effects.iter().flat_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Launch(order)) => vec![of(order)],
        Effect::Agent(_, AgentOrder::LaunchGroup(orders)) => orders.iter().map(of).collect(),
        _ => vec![],
    });
    orders.collect()
}

fn errors(effects: &[Effect]) -> Vec<&str> {
    let errors = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status))
            if status.state == TaskState::Error =>
        {
            Some(status.message.as_str())
        }
        _ => None,
    });
    errors.collect()
}

#[test]
fn an_executor_starts_once_and_its_resources_count_once() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1")), task("b", executor(b"1"))]);
    let orders_one = orders(&effects);
    let (first, kind) = orders_one[0];
    assert!(kind.is_executor());
    assert_eq!(
        orders_one.iter().skip(1).map(|one| one.1).collect::<Vec<_>>(),
        [Kind::In(first); 2]
    );
    assert_eq!(cluster.held(), Amounts::of(1_100, 232_000));
    let effects = cluster.launch(vec![task("c", executor(b"1"))]);
    assert_eq!(orders(&effects).iter().map(|one| one.1).collect::<Vec<_>>(), [Kind::In(first)]);
    assert_eq!(cluster.held(), Amounts::of(1_600, 332_000));
    assert!(orders(&cluster.launch(vec![task("d", executor(b"2"))])).is_empty());
}

#[test]
fn a_second_description_of_an_executor_is_an_error() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1")), task("b", executor(b"2"))]);
    assert_eq!(orders(&effects).len(), 2);
    assert!(errors(&effects)[0].contains("another description"), "{effects:?}");
}

#[test]
fn a_task_whose_executor_does_not_fit_is_an_error() {
    let mut cluster = cluster();
    let mut large = task("a", executor(b"1"));
    large.request = Amounts::of(7_950, 100_000).into();
    let effects = cluster.launch(vec![large]);
    // The message has the total of the offers, before the executor's share is subtracted.
    let reported = "it asks for 7.95 CPUs, 100 MiB of memory, its executor for 0.1 CPUs, 32 MiB of memory \
                besides, the offers have 8 CPUs, 8000 MiB of memory";
    assert_eq!(errors(&effects), [reported]);
    assert_eq!(cluster.held(), Amounts::ZERO);
}

#[test]
fn an_executor_leaves_its_tasks_the_reserved_parts_that_it_does_not_name() {
    let eng = Tag::of(Reservation::fixed("eng"));
    let named: Parts = [(eng, Resources::from(Amounts::of(2_000, 0)))].into_iter().collect();
    let hello = AgentHello { reserved: named.clone(), ..hello() };
    let mut cluster = Cluster::of(hello, info("eng"));
    let executor = Executor { reserved: Some(Parts::default()), ..(*executor(b"1")).clone() };
    let request = Amounts::of(2_000, 100_000).into();
    let task = RequestedTask { request, ..task("a", Arc::new(executor)) };
    let actions = AcceptActions { launches: vec![(task, Some(named))], ..AcceptActions::default() };
    let (caller, offers, refusal) = (cluster.caller, vec![cluster.offer()], Duration::ZERO);
    let effects = cluster.apply(Command::Accept { caller, offers, actions, refusal });
    assert_eq!((errors(&effects), orders(&effects).len()), (vec![], 2));
}

#[test]
fn an_offer_names_the_executors_that_take_tasks() {
    let mut cluster = cluster();
    cluster.launch(vec![task("a", executor(b"1"))]);
    let (caller, agent) = (cluster.caller, cluster.agent);
    let named = |cluster: &mut Cluster| {
        let offers = cluster.machine.state().offers.iter().map(|offer| offer.made.offer).collect();
        cluster.apply(Command::Decline { caller, offers, refusal: Duration::ZERO });
        let offer = cluster.offer();
        cluster.machine.state().offers.get(offer).unwrap().made.executors.concat()
    };
    assert_eq!(named(&mut cluster), "e");
    cluster.apply(Command::EndExecutor { caller, agent, executor: "e".into() });
    assert_eq!(named(&mut cluster), "");
}

#[test]
fn a_group_and_its_executor_are_launched_by_one_order() {
    let mut cluster = cluster();
    let effects = cluster.launch_group(vec![task("a", executor(b"1")), task("b", executor(b"1"))]);
    let all = orders(&effects);
    let [(first, kind), rest @ ..] = &all[..] else { panic!("{effects:?}") };
    assert!(kind.is_executor());
    assert_eq!(rest.iter().map(|one| one.1).collect::<Vec<_>>(), [Kind::In(*first); 2]);
    assert_eq!(
        effects
            .iter()
            .filter(|e| matches!(e, Effect::Agent(_, AgentOrder::LaunchGroup(_))))
            .count(),
        1
    );
    assert_eq!(cluster.held(), Amounts::of(1_100, 232_000));
    let effects = cluster.launch_group(vec![task("c", executor(b"1"))]);
    assert_eq!(orders(&effects).iter().map(|one| one.1).collect::<Vec<_>>(), [Kind::In(*first)]);
    assert_eq!(cluster.held(), Amounts::of(1_600, 332_000));
}

#[test]
fn an_invalid_task_prevents_the_launch_of_its_whole_group() {
    let mut cluster = cluster();
    let wrong = || RequestedTask { fault: Some("no".into()), ..task("b", executor(b"1")) };
    let large =
        || RequestedTask { request: Amounts::of(7_500, 1_000).into(), ..task("b", executor(b"1")) };
    let elsewhere =
        || RequestedTask { agent: Some(AgentId::from_number(9)), ..task("b", executor(b"1")) };
    let other = || task("b", executor(b"2"));
    let alone = || RequestedTask { executor: None, ..task("b", executor(b"1")) };
    for (second, why) in [
        (wrong(), "no"),
        (large(), "task \"b\": it asks for 7.5 CPUs, 1 MiB of memory, its group for 8 CPUs"),
        (large(), "the offers have 8 CPUs, 8000 MiB"),
        (elsewhere(), "it is for agent"),
        (other(), "another executor"),
        (alone(), "another executor"),
        (task("a", executor(b"1")), "two of this id"),
    ] {
        let effects = cluster.launch_group(vec![task("a", executor(b"1")), second]);
        assert!(orders(&effects).is_empty(), "{effects:?}");
        let reported = errors(&effects);
        assert!(
            reported.len() == 2 && reported.iter().all(|reported| reported.contains(why)),
            "{reported:?}"
        );
        let reasons = effects.iter().filter(|effect| {
            matches!(effect, Effect::Framework(_, FrameworkEvent::Update(reported)) if reported.reason == Reason::InvalidGroup)
        });
        assert_eq!(reasons.count(), 2);
        assert_eq!(cluster.held(), Amounts::ZERO);
    }
    assert_eq!(orders(&cluster.launch_group(vec![task("a", executor(b"1"))])).len(), 2);
}

#[test]
fn separate_forecasts_of_an_executors_tasks_are_used() {
    let mut cluster = cluster();
    let effects = cluster.launch_group(vec![task("a", executor(b"1")), task("b", executor(b"1"))]);
    let (one, _) = orders(&effects)[1];
    let measured = |cpus, memory| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(memory) };
    let usage = TaskUsage {
        usage: measured(20, 1_000),
        forecast: measured(30, 2_000),
        ..TaskUsage::default()
    };
    let report = AgentReport {
        tasks: vec![(one, usage)],
        system_forecast: measured(0, 0),
        lending: true,
        ..AgentReport::default()
    };
    let agent = cluster.agent;
    cluster.apply(Command::AgentReport(agent, Box::new(report)));
    let forecast = cluster.machine.state().agents.get(agent).unwrap().forecast;
    assert_eq!(forecast, Some(Amounts::of(30 + 500 + 100, 2_000 + 100_000 + 32_000)));
}

#[test]
fn frameworks_get_the_wait_status_of_an_ended_executor() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1"))]);
    let [(executor, _), (inside, _)] = orders(&effects)[..] else { panic!("{effects:?}") };
    assert!(cluster.status(executor, TaskState::Running).iter().all(|effect| {
        !matches!(
            effect,
            Effect::Framework(_, FrameworkEvent::Update(_))
                | Effect::Framework(_, FrameworkEvent::ExecutorEnded { .. })
        )
    }));
    cluster.status(inside, TaskState::Failed);
    let effects = cluster.status(executor, TaskState::Failed);
    let caller = cluster.caller;
    let reported = Effect::Framework(
        caller.framework,
        FrameworkEvent::ExecutorEnded {
            agent: cluster.agent,
            executor: "e".into(),
            status: 3 << 8,
        },
    );
    assert!(effects.contains(&reported), "{effects:?}");
    assert!(effects.contains(&Effect::Agent(
        cluster.agent,
        AgentOrder::Acknowledge { task: executor, uuid: UUID }
    )));
    assert_eq!(cluster.held(), Amounts::ZERO);
    assert!(
        cluster.machine.state().frameworks.get(&caller.framework).unwrap().executors.is_empty()
    );
}

#[test]
fn executors_exchange_messages_with_their_framework_until_it_ends_them() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1"))]);
    let (handle, _) = orders(&effects)[0];
    let (agent, caller) = (cluster.agent, cluster.caller);
    let effects = cluster.apply(Command::ToExecutor {
        caller,
        agent,
        executor: "e".into(),
        data: b"hi".to_vec(),
    });
    assert_eq!(
        effects,
        [Effect::Agent(agent, AgentOrder::ToExecutor { executor: handle, data: b"hi".to_vec() })]
    );
    let effects =
        cluster.apply(Command::FromExecutor { agent, executor: handle, data: b"ho".to_vec() });
    let reported = Effect::Framework(
        caller.framework,
        FrameworkEvent::FromExecutor { agent, executor: "e".into(), data: b"ho".to_vec() },
    );
    assert_eq!(effects, [reported]);
    let effects = cluster.apply(Command::EndExecutor { caller, agent, executor: "e".into() });
    assert_eq!(
        effects,
        [Effect::Agent(
            agent,
            AgentOrder::Kill { task: handle, grace: None, reason: Reason::KilledByFramework }
        )]
    );
    let ending = cluster.launch(vec![task("b", executor(b"1"))]);
    assert!(errors(&ending)[0].contains("is ending"), "{ending:?}");
}

#[test]
fn the_forecast_of_an_executor_includes_its_tasks() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1")), task("b", executor(b"1"))]);
    let (executor, _) = orders(&effects)[0];
    let measured = |cpus, memory| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(memory) };
    let usage = TaskUsage { forecast: measured(300, 50_000), ..TaskUsage::default() };
    let report = |tasks| AgentReport {
        tasks,
        system_forecast: measured(0, 0),
        lending: true,
        ..AgentReport::default()
    };
    let agent = cluster.agent;
    cluster.apply(Command::AgentReport(agent, Box::new(report(vec![(executor, usage)]))));
    let forecast = |cluster: &Cluster| cluster.machine.state().agents.get(agent).unwrap().forecast;
    assert_eq!(forecast(&cluster), Some(Amounts::of(300, 50_000)));
    cluster.apply(Command::AgentReport(agent, Box::new(report(vec![]))));
    assert_eq!(forecast(&cluster), Some(Amounts::of(1_100, 232_000)));
}

#[test]
fn a_restarted_allocator_learns_executors_from_agents() {
    let mut cluster = cluster();
    let effects = cluster.launch(vec![task("a", executor(b"1"))]);
    let [(executor, _), (inside, _)] = orders(&effects)[..] else { panic!("{effects:?}") };
    let mut second = Machine::new(Settings::default(), 2);
    let info = FrameworkInfo { name: "f".into(), roles: vec!["*".into()], ..Default::default() };
    let framework = cluster.caller.framework;
    let agent = cluster.agent;
    let records = [
        headroom_allocator_core::record::Record::Framework(framework, info.into()),
        headroom_allocator_core::record::Record::Agent(agent, "n".into()),
    ];
    second.restore(Time::ZERO, records).unwrap();
    let held = |handle, name: &str, kind, cpus| HeldTask {
        handle,
        framework,
        name: name.into(),
        role: "*".into(),
        request: Amounts::of(cpus, 1_000).into(),
        reserved: Default::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind,
    };
    let tasks = vec![
        held(executor, "e", Kind::Executor { is_default: false, digest: None }, 100),
        held(inside, "a", Kind::In(executor), 500),
    ];
    let hello = AgentHello {
        agent: Some(agent),
        hostname: "n".into(),
        total: Amounts::of(8_000, 8_000_000).into(),
        tasks,
        ..AgentHello::default()
    };
    let mut effects = Vec::new();
    second.apply(Time::ZERO, Command::AgentHello(hello), &mut effects).unwrap();
    second.check(Time::ZERO).unwrap();
    assert_eq!(second.state().agents.get(agent).unwrap().held.amounts, Amounts::of(600, 2_000));
    effects.clear();
    second.apply(Time::ZERO, Command::Teardown(framework), &mut effects).unwrap();
    let killed = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Kill { task: handle, .. }) => Some(*handle),
        _ => None,
    });
    assert_eq!(killed.collect::<Vec<_>>(), [executor, inside]);
    let foreign =
        Command::ToExecutor { caller: cluster.caller, agent, executor: "e".into(), data: vec![] };
    let refused = second.apply(Time::ZERO, foreign, &mut effects);
    assert!(matches!(refused, Err(Refusal::UnknownFramework(_))), "{refused:?}");
}
