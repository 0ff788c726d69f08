//! Operators switch lending off, on and to shadow mode, for the cluster, an agent or a role.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    command::{Command, FrameworkInfo, HeldTask, RequestedTask},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    lending::{
        LendingMode::{self, Off, On, Shadow},
        LendingScope,
    },
    machine::{Machine, Settings},
    record::Record,
};
use headroom_types::{
    ids::TaskHandle,
    report::{AgentReport, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::{sync::Arc, time::Duration};

/// An agent on which a task of 1 CPU runs on lent resources, and the rest is offered as lent.
struct Lent {
    cluster: Cluster,
    task: TaskHandle,
}

fn scavenger() -> FrameworkInfo {
    FrameworkInfo { only_revocable: true, ..info("batch/a") }
}

fn report(cluster: &mut Cluster) -> Vec<Effect> {
    let usage = Usage { cpus_milli: Some(500), memory_milli_mib: Some(1_000_000) };
    let report =
        AgentReport { usage, system_forecast: usage, lending: true, ..AgentReport::default() };
    cluster.apply(Command::AgentReport(cluster.agent, Box::new(report)))
}

fn offers(effects: &[Effect]) -> Vec<Arc<OfferMade>> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Offers(offers)) => Some(offers.clone()),
        _ => None,
    });
    made.flatten().collect()
}

fn rescinded(effects: &[Effect]) -> usize {
    let is_rescind =
        |effect: &&Effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Rescind { .. }));
    effects.iter().filter(is_rescind).count()
}

impl Lent {
    fn new() -> Self {
        let mut cluster = Cluster::of(hello(), scavenger());
        let offer = offers(&report(&mut cluster))[0].offer;
        let request = Amounts::of(1_000, 100_000).into();
        let launch = RequestedTask { name: "t".into(), request, ..RequestedTask::default() };
        let effects = cluster.apply(Command::Accept {
            caller: cluster.caller,
            offers: vec![offer],
            actions: vec![launch].into(),
            refusal: Duration::ZERO,
        });
        let task = effects.iter().find_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => Some(order.handle),
            _ => None,
        });
        cluster.now = cluster.now + Duration::from_secs(2);
        report(&mut cluster);
        let agent = cluster.machine.state().agents.get(cluster.agent).unwrap();
        assert!(!agent.lent_offered.is_zero(), "the rest is offered");
        Self { cluster, task: task.unwrap() }
    }

    fn switch(&mut self, scope: LendingScope, mode: LendingMode) -> Vec<Effect> {
        self.cluster.apply(Command::SetLending(scope, mode))
    }

    fn kill(&self) -> Effect {
        let (grace, reason) = (Some(Duration::ZERO), Reason::Preempted);
        Effect::Agent(self.cluster.agent, AgentOrder::Kill { task: self.task, grace, reason })
    }
}

#[test]
fn off_takes_back_offers_and_tasks_at_once_in_every_scope() {
    let agent = Lent::new().cluster.agent;
    for scope in
        [LendingScope::Cluster, LendingScope::Agent(agent), LendingScope::Role("batch".into())]
    {
        for mode in [Off, Shadow] {
            let is_role = matches!(scope, LendingScope::Role(_));
            if is_role && mode == Shadow {
                continue;
            }
            let mut lent = Lent::new();
            let effects = lent.switch(scope.clone(), mode);
            assert_eq!(effects[0], Effect::Persist(Record::Lending(scope.clone(), mode)));
            assert!(effects.contains(&lent.kill()), "{scope:?} {mode}: {effects:?}");
            assert_eq!(rescinded(&effects), 1, "{scope:?} {mode}: {effects:?}");
            assert_eq!(offers(&report(&mut lent.cluster)), [], "{scope:?} {mode}");
            let why = lent.cluster.machine.state().why(lent.cluster.now, "f").unwrap();
            let reason = &why.agents[0].2;
            assert!(reason.contains("operator"), "{why:?}");
            let back = lent.switch(scope.clone(), On);
            assert_eq!(offers(&back).len(), 1, "{scope:?} {mode}: offered again: {back:?}");
        }
    }
}

#[test]
fn shadow_mode_shows_what_would_be_lent() {
    let mut lent = Lent::new();
    let lendable = |lent: &Lent| {
        let agent = lent.cluster.machine.state().agents.get(lent.cluster.agent).unwrap();
        (agent.lendable, agent.would_lend)
    };
    let (may, none) = lendable(&lent);
    assert!(!may.is_zero() && none.is_zero());
    lent.switch(LendingScope::Cluster, Shadow);
    assert_eq!(lendable(&lent), (Amounts::ZERO, may));
    lent.switch(LendingScope::Agent(lent.cluster.agent), Off);
    assert_eq!(lendable(&lent), (Amounts::ZERO, Amounts::ZERO), "the more restrictive counts");
    let fault = Command::SetLending(LendingScope::Role("batch".into()), Shadow);
    assert!(lent.cluster.try_apply(fault).is_err(), "a role has no shadow mode");
}

/// The switch counts from the first decision after a restart, whatever the configuration says. The
/// agent was away: its lent task ends now.
#[test]
fn a_switch_outlives_the_allocator_and_the_configuration() {
    let lent = Lent::new();
    let (agent, task) = (lent.cluster.agent, lent.task);
    let framework = lent.cluster.caller.framework;
    let records = |mode| {
        let stored = Record::Lending(LendingScope::Cluster, mode);
        let value = stored.value().unwrap();
        let again = Record::read(&stored.key(), &value).unwrap();
        [Record::Framework(framework, scavenger().into()), Record::Agent(agent, "n".into()), again]
    };
    for (configured, switched) in [(On, Off), (Off, On)] {
        let settings = Settings { lending: configured, ..Settings::default() };
        let mut machine = Machine::new(settings, 2);
        machine.restore(Time::ZERO, records(switched)).unwrap();
        assert_eq!(machine.state().lending_mode(), switched);
        let held = HeldTask {
            handle: task,
            framework,
            name: "t".into(),
            role: "batch/a".into(),
            request: Amounts::of(1_000, 100_000).into(),
            reserved: Default::default(),
            revocable: true,
            shared_gpu: None,
            age: Duration::ZERO,
            state: TaskState::Running,
            kind: Default::default(),
        };
        let mut back = hello();
        (back.agent, back.tasks) = (Some(agent), vec![held]);
        let mut effects = Vec::new();
        machine.apply(Time::ZERO, Command::AgentHello(back), &mut effects).unwrap();
        assert_eq!(effects.contains(&lent.kill()), switched == Off, "{effects:?}");
    }
}

/// E6: lent CPUs need memory, too. A burst of another program keeps the forecast high for a day,
/// but memory that nobody has requested or uses is there.
#[test]
fn lent_cpus_stand_on_memory_that_nobody_requested() {
    let mut cluster = Cluster::of(hello(), scavenger());
    let usage = |cpus, memory| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(memory) };
    let report = AgentReport {
        usage: usage(500, 2_000_000),
        system_forecast: usage(500, 8_000_000),
        joint_forecast: usage(500, 8_000_000),
        lending: true,
        ..AgentReport::default()
    };
    let effects = cluster.apply(Command::AgentReport(cluster.agent, Box::new(report)));
    let lent = offers(&effects);
    assert_eq!(lent.len(), 1, "{effects:?}");
    let memory = lent[0].resources.amounts.memory_milli_mib();
    assert_eq!(memory, 5_200_000, "8000 MiB less 10 % and the 2000 in use");
}
