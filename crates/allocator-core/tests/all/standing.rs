//! Tests of operators' decisions about agents: deactivated, draining, drained, gone.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    agent_status::{Drain, Standing},
    command::{AgentHello, Command, FrameworkInfo, HeldTask, RequestedTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    executor::{Executor, Kind},
    machine::{Machine, Refusal, Settings, draining::DRAIN_RETRY},
    record::Record,
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::{sync::Arc, time::Duration};

fn again(agent: AgentId, tasks: Vec<HeldTask>) -> Command {
    Command::AgentHello(AgentHello { agent: Some(agent), tasks, ..hello() })
}

fn patient() -> FrameworkInfo {
    let failover_timeout = Duration::from_secs(600);
    FrameworkInfo { accepts_revocable: true, failover_timeout, ..info("*") }
}

fn cluster() -> Cluster {
    Cluster::of(hello(), patient())
}

impl Cluster {
    fn offers(&self) -> usize {
        self.machine.state().offers.len()
    }

    /// The handles of newly launched tasks.
    fn start(&mut self, launches: Vec<RequestedTask>) -> Vec<TaskHandle> {
        let orders = self.launch(launches).into_iter().filter_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => Some(order.handle),
            _ => None,
        });
        orders.collect()
    }

    fn standing(&self) -> Option<Standing> {
        self.machine.state().agents.get(self.agent).map(|agent| agent.standing)
    }

    fn drain(&mut self, drain: Drain) -> Vec<Effect> {
        self.apply(Command::Drain(self.agent, drain))
    }
}

fn task(name: &str) -> RequestedTask {
    let request = Amounts::of(1_000, 100_000).into();
    RequestedTask { name: name.into(), request, ..RequestedTask::default() }
}

fn kills(effects: &[Effect]) -> Vec<(TaskHandle, Option<Duration>, Reason)> {
    let kills = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Kill { task: handle, grace, reason }) => {
            Some((*handle, *grace, *reason))
        }
        _ => None,
    });
    kills.collect()
}

fn updates(effects: &[Effect]) -> Vec<(TaskState, Reason)> {
    let updates = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) => Some((status.state, status.reason)),
        _ => None,
    });
    updates.collect()
}

const DRAIN: Drain = Drain { max_grace: Some(Duration::from_secs(5)), mark_gone: false };

#[test]
fn a_deactivated_agent_has_no_offers_and_its_tasks_continue() {
    let mut cluster = cluster();
    cluster.start(vec![task("a")]);
    let idle = Usage { cpus_milli: Some(100), memory_milli_mib: Some(1_000) };
    let report = AgentReport { system_forecast: idle, lending: true, ..AgentReport::default() };
    let report = || Command::AgentReport(cluster.agent, Box::new(report.clone()));
    let (first, second) = (report(), report());
    cluster.apply(first);
    assert!(cluster.machine.state().agents.get(cluster.agent).unwrap().lendable.cpus_milli() > 0);
    assert!(cluster.offers() > 0);
    let effects = cluster.apply(Command::Deactivate(cluster.agent));
    assert!(kills(&effects).is_empty());
    assert!(
        effects.contains(&Effect::Persist(Record::Standing(cluster.agent, Standing::Deactivated)))
    );
    assert_eq!(cluster.offers(), 0);
    cluster.apply(second);
    let agent = cluster.machine.state().agents.get(cluster.agent).unwrap();
    assert_eq!((agent.lendable, agent.tasks.len()), (Amounts::ZERO, 1));
    let why = cluster.machine.state().why(cluster.now, "n").unwrap();
    assert!(why.summary.contains("deactivated"), "{why:?}");
    assert!(why.hints[0].contains("headroom reactivate"), "{why:?}");
    cluster.apply(Command::Reactivate(cluster.agent));
    assert!(cluster.offers() > 0, "offers come again");
    let refused = cluster.try_apply(Command::Reactivate(cluster.agent)).unwrap_err();
    assert!(refused.to_string().contains("was not deactivated"));
}

#[test]
fn an_agent_is_drained_as_soon_as_its_tasks_have_ended() {
    let mut cluster = cluster();
    let handles = cluster.start(vec![task("a"), task("b")]);
    let order = |handle| (handle, DRAIN.max_grace, Reason::AgentDraining);
    let all: Vec<_> = handles.iter().copied().map(order).collect();
    assert_eq!(kills(&cluster.drain(DRAIN)), all);
    assert_eq!(cluster.offers(), 0);
    let refused = cluster.try_apply(Command::Reactivate(cluster.agent)).unwrap_err();
    assert!(refused.to_string().contains("still draining"));
    let effects = cluster.status(handles[0], TaskState::Killed);
    assert_eq!(updates(&effects), [(TaskState::Killed, Reason::AgentDraining)]);
    cluster.acknowledge("a");
    cluster.now = cluster.now + DRAIN_RETRY;
    assert_eq!(kills(&cluster.apply(Command::Wake)), [order(handles[1])], "the order is repeated");
    let effects = cluster.status(handles[1], TaskState::Finished);
    assert_eq!(updates(&effects), [(TaskState::Finished, Reason::None)], "it ended by itself");
    assert_eq!(cluster.standing(), Some(Standing::Drained(DRAIN)));
    cluster.acknowledge("b");
    cluster.apply(Command::Reactivate(cluster.agent));
    assert_eq!(cluster.offers(), 1);
}

#[test]
fn a_drain_waits_for_uploads() {
    let mut cluster = cluster();
    cluster.apply(Command::Uploading(cluster.agent, true));
    cluster.drain(DRAIN);
    assert_eq!(cluster.standing(), Some(Standing::Draining(DRAIN)));
    cluster.apply(Command::Uploading(cluster.agent, false));
    assert_eq!(cluster.standing(), Some(Standing::Drained(DRAIN)));
}

#[test]
fn a_drain_ends_executors_after_their_tasks() {
    let mut cluster = cluster();
    let request = Amounts::of(100, 32_000).into();
    let executor = Arc::new(Executor { id: "e".into(), request, ..Executor::default() });
    let handles = cluster.start(vec![RequestedTask { executor: Some(executor), ..task("a") }]);
    let [host, inside] = handles[..] else { panic!("{handles:?}") };
    let ended = |effects: &[Effect]| kills(effects).iter().map(|kill| kill.0).collect::<Vec<_>>();
    assert_eq!(ended(&cluster.drain(DRAIN)), [inside]);
    assert_eq!(ended(&cluster.status(inside, TaskState::Killed)), [host]);
    cluster.acknowledge("a");
    assert_eq!(cluster.standing(), Some(Standing::Draining(DRAIN)));
    cluster.status(host, TaskState::Killed);
    assert_eq!(cluster.standing(), Some(Standing::Drained(DRAIN)));
}

#[test]
fn a_drain_continues_after_a_restart() {
    let mut cluster = cluster();
    let handle = cluster.start(vec![task("a")])[0];
    cluster.drain(DRAIN);
    let mut second = Machine::new(Settings::default(), 2);
    second
        .restore(
            Time::ZERO,
            [
                Record::Framework(cluster.caller.framework, patient().into()),
                Record::Agent(cluster.agent, "n".into()),
                Record::Standing(cluster.agent, Standing::Draining(DRAIN)),
            ],
        )
        .unwrap();
    cluster.machine = second;
    let held = HeldTask {
        handle,
        framework: cluster.caller.framework,
        name: "a".into(),
        role: "*".into(),
        request: Amounts::of(1_000, 100_000).into(),
        reserved: Default::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Kind::Alone,
    };
    let subscribe = Command::Subscribe {
        framework: Some(cluster.caller.framework),
        info: patient(),
        suppressed: vec![],
        session: 7,
    };
    cluster.apply(subscribe);
    let effects = cluster.apply(again(cluster.agent, vec![held]));
    assert_eq!(kills(&effects), [(handle, DRAIN.max_grace, Reason::AgentDraining)]);
    cluster.status(handle, TaskState::Killed);
    cluster.acknowledge("a");
    assert_eq!(cluster.standing(), Some(Standing::Drained(DRAIN)));
}

#[test]
fn a_removed_agent_is_still_deactivated_when_it_returns() {
    let mut cluster = cluster();
    cluster.apply(Command::Deactivate(cluster.agent));
    cluster.apply(Command::AgentGone(cluster.agent));
    cluster.now = cluster.now + Duration::from_secs(100);
    cluster.apply(Command::Wake);
    assert_eq!(cluster.standing(), None, "given up");
    let effects = cluster.apply(again(cluster.agent, vec![]));
    assert!(effects.contains(&Effect::Agent(cluster.agent, AgentOrder::Welcome)), "{effects:?}");
    assert_eq!(cluster.standing(), Some(Standing::Deactivated));
    assert_eq!(cluster.offers(), 0);
}

#[test]
fn an_agent_marked_gone_cannot_register_again() {
    let mut cluster = cluster();
    cluster.start(vec![task("a")]);
    let effects = cluster.apply(Command::MarkGone(cluster.agent));
    assert_eq!(updates(&effects), [(TaskState::Lost, Reason::AgentGone)]);
    assert!(
        effects.iter().any(|effect| matches!(effect, Effect::Agent(_, AgentOrder::Dismiss(_))))
    );
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Framework(_, FrameworkEvent::AgentLost { .. })))
    );
    assert_eq!((cluster.standing(), cluster.offers()), (None, 0));
    assert!(cluster.apply(Command::MarkGone(cluster.agent)).is_empty(), "once is enough");
    let refused = cluster.try_apply(again(cluster.agent, vec![])).unwrap_err();
    assert_eq!(refused, Refusal::AgentGone(cluster.agent));
    let nobody = AgentId::from_number(999);
    for command in [
        Command::MarkGone(nobody),
        Command::Deactivate(nobody),
        Command::Drain(nobody, DRAIN),
        Command::Reactivate(cluster.agent),
    ] {
        let refused = cluster.try_apply(command).unwrap_err();
        assert!(matches!(refused, Refusal::UnknownAgent(_)), "{refused}");
    }
}

#[test]
fn a_drain_with_mark_gone_ends_with_the_agent_gone() {
    let mut cluster = cluster();
    let handle = cluster.start(vec![task("a")])[0];
    cluster.drain(Drain { mark_gone: true, ..DRAIN });
    let effects = cluster.status(handle, TaskState::Killed);
    assert_eq!(updates(&effects), [(TaskState::Killed, Reason::AgentGone)]);
    let effects = cluster.acknowledge("a");
    assert!(
        effects.iter().any(|effect| matches!(effect, Effect::Agent(_, AgentOrder::Dismiss(_)))),
        "{effects:?}"
    );
    assert_eq!(cluster.machine.state().absent.get(&cluster.agent), Some(&Standing::Gone));
}
