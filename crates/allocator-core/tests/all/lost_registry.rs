//! The registry was lost without a copy. Frameworks ask for tasks whose agents have not returned yet.

use crate::support::{held, hello, info};
use headroom_allocator_core::{
    capability::Capabilities,
    command::{AgentHello, Caller, Command, ExpectedAgent, FrameworkInfo, HeldTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    epoch::Epoch,
    feedback::OperationState,
    machine::{Machine, Reply, Settings},
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId},
    task_status::TaskState,
    time::Time,
};
use std::time::Duration;

/// The first term of an empty registry. The framework and its agent are from the time before it.
struct Successor {
    machine: Machine,
    now: Time,
    caller: Caller,
    agent: AgentId,
}

fn successor(info: FrameworkInfo) -> Successor {
    let epoch = Epoch::after(None, &[], 7, true).unwrap();
    let mut machine = Machine::new(Settings::default(), epoch);
    machine.restore(Time::ZERO, []).unwrap();
    let framework = FrameworkId::from_number(ids::number(6, 2));
    let caller = Caller { framework, session: 1 };
    let agent = AgentId::from_number(ids::number(5, 1));
    let mut successor = Successor { machine, now: Time::ZERO, caller, agent };
    successor.subscribe(Some(framework), info);
    successor
}

impl Successor {
    fn apply(&mut self, command: Command) -> (Reply, Vec<Effect>) {
        let mut effects = Vec::new();
        let reply = self.machine.apply(self.now, command, &mut effects).unwrap();
        (reply, effects)
    }

    fn subscribe(&mut self, framework: Option<FrameworkId>, info: FrameworkInfo) -> Caller {
        let command = Command::Subscribe { framework, info, suppressed: vec![], session: 1 };
        let (reply, _) = self.apply(command);
        let Reply::Framework(framework) = reply else { panic!("{reply:?}") };
        Caller { framework, session: 1 }
    }

    fn ask(&mut self, caller: Caller, agent: Option<AgentId>) -> Vec<TaskState> {
        told(&self.apply(Command::Reconcile(caller, vec![("t".into(), agent.into())])).1)
    }

    fn agent_returns(&mut self, tasks: Vec<HeldTask>) -> Vec<Effect> {
        let agent = Some(self.agent);
        self.apply(Command::AgentHello(AgentHello { agent, epoch: 7, tasks, ..hello() })).1
    }

    fn wait_for_agents(&mut self) -> Vec<Effect> {
        self.now = self.now + Settings::default().agent_timeout;
        self.apply(Command::Wake).1
    }
}

/// The states that a framework hears of.
fn told(effects: &[Effect]) -> Vec<TaskState> {
    let state = |effect: &Effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) => Some(status.state),
        _ => None,
    };
    effects.iter().filter_map(state).collect()
}

fn is_kill(effect: &Effect) -> bool {
    matches!(effect, Effect::Agent(_, AgentOrder::Kill { .. }))
}

/// It was told that the task is lost, and ran it a second time.
#[test]
fn a_framework_hears_of_its_task_when_the_agent_returns() {
    let mut cluster = successor(info("a"));
    let (caller, agent) = (cluster.caller, cluster.agent);
    assert_eq!(cluster.ask(caller, Some(agent)), []);
    assert_eq!(cluster.ask(caller, None), []);
    let effects = cluster.agent_returns(vec![held(caller.framework)]);
    assert_eq!(told(&effects), [TaskState::Running, TaskState::Running]);
}

#[test]
fn a_kill_waits_for_the_agent() {
    let mut cluster = successor(info("a"));
    let caller = cluster.caller;
    let (_, effects) = cluster.apply(Command::Kill {
        caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace: None,
    });
    assert_eq!(told(&effects), []);
    let effects = cluster.agent_returns(vec![held(caller.framework)]);
    assert!(effects.iter().any(is_kill), "{effects:?}");
}

#[test]
fn a_task_that_its_agent_does_not_bring_back_is_lost() {
    let mut cluster = successor(info("a"));
    let (caller, agent) = (cluster.caller, cluster.agent);
    assert_eq!(cluster.ask(caller, Some(agent)), []);
    assert_eq!(told(&cluster.agent_returns(vec![])), [TaskState::Lost]);
    assert_eq!(cluster.ask(caller, Some(agent)), [TaskState::Lost]);
}

#[test]
fn a_task_expected_on_an_agent_of_another_cluster_is_lost_at_once() {
    let mut cluster = successor(info("a"));
    let (caller, agent) = (cluster.caller, ExpectedAgent::Foreign("2015-S1".into()));
    let question = Command::Reconcile(caller, vec![("t".into(), agent.clone())]);
    let kill = Command::Kill { caller, task: "t".into(), agent, grace: None };
    let is_lost = |effect: &Effect| {
        matches!(effect, Effect::Framework(_, FrameworkEvent::LostElsewhere { .. }))
    };
    for command in [question, kill] {
        let (_, effects) = cluster.apply(command);
        assert!(effects.iter().any(is_lost), "{effects:?}");
    }
}

#[test]
fn tasks_are_lost_once_their_agents_had_the_time_to_return() {
    let mut cluster = successor(info("a"));
    let (caller, agent) = (cluster.caller, cluster.agent);
    assert_eq!(cluster.ask(caller, Some(agent)), []);
    cluster.apply(Command::Kill {
        caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace: None,
    });
    assert_eq!(told(&cluster.wait_for_agents()), [TaskState::Lost, TaskState::Lost]);
    assert_eq!(cluster.ask(caller, None), [TaskState::Lost]);
}

/// It went on, and might have run a second time elsewhere.
#[test]
fn a_task_that_was_reported_as_lost_ends_when_its_agent_returns() {
    for partition_aware in [false, true] {
        let capabilities = Capabilities { partition_aware, ..Capabilities::default() };
        let mut cluster = successor(FrameworkInfo { capabilities, ..info("a") });
        let caller = cluster.caller;
        cluster.wait_for_agents();
        assert_eq!(cluster.ask(caller, None), [TaskState::Lost]);
        let effects = cluster.agent_returns(vec![held(caller.framework)]);
        assert_eq!(effects.iter().any(is_kill), !partition_aware, "{effects:?}");
        let state = if partition_aware { TaskState::Running } else { TaskState::Lost };
        assert_eq!(told(&effects), [state]);
    }
}

/// Nobody was told anything of it.
#[test]
fn a_task_that_nobody_asked_for_runs_on_however_late_its_agent_returns() {
    let mut cluster = successor(info("a"));
    cluster.wait_for_agents();
    let effects = cluster.agent_returns(vec![held(cluster.caller.framework)]);
    assert!(!effects.iter().any(is_kill), "{effects:?}");
}

/// It got a new id from the new registry, and was told that its tasks are lost.
#[test]
fn a_framework_that_chose_its_id_keeps_its_tasks() {
    let given = "driver-1".to_owned();
    let own = FrameworkInfo { given_id: given.clone(), ..info("a") };
    let before = FrameworkId::from_number(ids::number(6, 3));
    for is_first in [true, false] {
        let mut cluster = successor(info("b"));
        let bring_back = |cluster: &mut Successor| {
            let (tasks, given_ids) = (vec![held(before)], [(before, given.clone())].into());
            let agent = Some(cluster.agent);
            let hello = AgentHello { agent, epoch: 7, tasks, given_ids, ..hello() };
            cluster.apply(Command::AgentHello(hello)).1
        };
        let caller = if is_first {
            let caller = cluster.subscribe(None, own.clone());
            assert_eq!(cluster.ask(caller, None), [], "its agent may return");
            bring_back(&mut cluster);
            caller
        } else {
            bring_back(&mut cluster);
            cluster.subscribe(None, own.clone())
        };
        assert_eq!(cluster.ask(caller, None), [TaskState::Running], "first: {is_first}");
        assert_eq!(cluster.machine.state().frameworks.len(), 2);
        let effects = bring_back(&mut cluster);
        assert!(!effects.iter().any(is_kill), "{effects:?}");
    }
}

/// Also a brand-new cluster has an empty registry.
#[test]
fn what_this_registry_knows_is_answered_at_once() {
    let mut cluster = successor(info("a"));
    let new = cluster.subscribe(None, info("a"));
    assert_eq!(cluster.ask(new, None), [TaskState::Lost]);
    assert_eq!(cluster.ask(new, Some(cluster.agent)), [TaskState::Lost]);
    let (reply, _) = cluster.apply(Command::AgentHello(hello()));
    let Reply::Agent(agent) = reply else { panic!("{reply:?}") };
    assert_eq!(cluster.ask(cluster.caller, Some(agent)), [TaskState::Lost]);
}

#[test]
fn an_operation_may_be_known_to_an_agent_that_has_not_returned() {
    let mut cluster = successor(info("a"));
    let named = vec![("o".to_owned(), Some(cluster.agent))];
    let ask = |cluster: &mut Successor| {
        let (_, effects) =
            cluster.apply(Command::ReconcileOperations(cluster.caller, named.clone()));
        let state = |effect: &Effect| match effect {
            Effect::Framework(_, FrameworkEvent::Operation(status)) => Some(status.state),
            _ => None,
        };
        effects.iter().find_map(state)
    };
    assert_eq!(ask(&mut cluster), Some(OperationState::Recovering));
    cluster.wait_for_agents();
    assert_eq!(ask(&mut cluster), Some(OperationState::Unknown));
}

/// The next term did not know of its removal, and kept its ended tasks for a day.
#[test]
fn a_removed_framework_stays_removed_in_later_terms() {
    let mut cluster = successor(info("a"));
    let framework = cluster.caller.framework;
    let (_, effects) = cluster.apply(Command::Teardown(framework));
    let records = effects.into_iter().filter_map(|effect| match effect {
        Effect::Persist(record) => Some(record),
        _ => None,
    });
    let records: Vec<_> = records.filter(|record| record.value().is_some()).collect();
    let epoch = Epoch::after(Some(cluster.machine.term()), &records, 0, true).unwrap();
    cluster.machine = Machine::new(Settings::default(), epoch);
    cluster.machine.restore(Time::ZERO, records).unwrap();
    let ended = HeldTask { state: TaskState::Finished, ..held(framework) };
    cluster.agent_returns(vec![ended]);
    assert!(cluster.machine.state().frameworks.is_empty());
}

/// It ended, and its task was killed when the agent returned.
#[test]
fn a_detached_framework_stays_while_its_agents_may_return() {
    let failover_timeout = Duration::from_secs(900);
    let detached = FrameworkInfo { detached: true, failover_timeout, ..info("a") };
    let mut cluster = successor(detached);
    let caller = cluster.caller;
    cluster.apply(Command::FrameworkGone(caller));
    assert!(cluster.machine.state().frameworks.contains_key(&caller.framework));
    cluster.wait_for_agents();
    assert!(!cluster.machine.state().frameworks.contains_key(&caller.framework));
}
