//! Tests of task updates, which must be correct after failures of the allocator, an agent or a stream.

use crate::support::{Cluster, UUID, hello, info};
use headroom_allocator_core::{
    accept::AcceptActions,
    agents::MAX_TASKS_AN_AGENT,
    capability::Capabilities,
    command::{AgentHello, Caller, Command, ExpectedAgent, FrameworkInfo, HeldTask, RequestedTask},
    effect::{AgentOrder, Effect, Fact, FrameworkEvent},
    executor::{Executor, Kind},
    machine::{entry::MAX_ORDER_BYTES, launch::MAX_REPEATS},
};
use headroom_types::{
    ids::TaskHandle,
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
};
use std::{sync::Arc, time::Duration};

fn plain() -> Cluster {
    Cluster::of(hello(), FrameworkInfo { failover_timeout: Duration::from_secs(900), ..info("*") })
}

fn aware() -> Cluster {
    let capabilities = Capabilities { partition_aware: true, ..Capabilities::default() };
    Cluster::of(hello(), FrameworkInfo { capabilities, ..info("*") })
}

fn task(name: &str) -> RequestedTask {
    let request = Amounts::of(5_000, 5_000_000).into();
    RequestedTask { name: name.into(), request, ..RequestedTask::default() }
}

/// The states and reasons in the status updates.
fn told(effects: &[Effect]) -> Vec<(TaskState, Reason)> {
    let told = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) => Some((status.state, status.reason)),
        _ => None,
    });
    told.collect()
}

/// The launched tasks of each order.
fn launched(effects: &[Effect]) -> Vec<Vec<TaskHandle>> {
    let launched = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Launch(order)) => Some(vec![order.handle]),
        Effect::Agent(_, AgentOrder::LaunchGroup(orders)) => {
            Some(orders.iter().map(|order| order.handle).collect())
        }
        _ => None,
    });
    launched.collect()
}

fn killed(effects: &[Effect]) -> Vec<TaskHandle> {
    let killed = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Kill { task, .. }) => Some(*task),
        _ => None,
    });
    killed.collect()
}

/// The CPUs of the largest offer, in thousandths.
fn offered(effects: &[Effect]) -> u64 {
    let offers = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Offers(offers)) => Some(offers),
        _ => None,
    });
    offers.flatten().map(|offer| offer.resources.amounts.cpus_milli()).max().unwrap_or(0)
}

impl Cluster {
    /// Launches tasks on the only offer, and declines the rest of it for a while.
    fn accept(&mut self, launches: Vec<RequestedTask>) -> Vec<Effect> {
        let offers = vec![self.offer()];
        let refusal = Duration::from_secs(5);
        self.apply(Command::Accept {
            caller: self.caller,
            offers,
            actions: launches.into(),
            refusal,
        })
    }

    /// Launches a task, reports it as running, and acknowledges the update.
    fn run(&mut self, name: &str) -> TaskHandle {
        let task = launched(&self.accept(vec![task(name)]))[0][0];
        self.status(task, TaskState::Running);
        self.acknowledge(name);
        task
    }

    fn newest(&mut self, task: TaskHandle, state: TaskState) -> Vec<Effect> {
        self.apply(Command::NewestState { agent: self.agent, task, state })
    }

    fn reconcile(&mut self, name: &str) -> Vec<(TaskState, Reason)> {
        told(
            &self.apply(Command::Reconcile(
                self.caller,
                vec![(name.into(), Some(self.agent).into())],
            )),
        )
    }

    fn after(&mut self, seconds: u64) -> Vec<Effect> {
        self.now = self.now + Duration::from_secs(seconds);
        self.apply(Command::Wake)
    }

    /// Disconnects the agent until the allocator removes it.
    fn give_agent_up(&mut self) -> Vec<Effect> {
        self.apply(Command::AgentGone(self.agent));
        self.after(100)
    }

    fn agent_returns(&mut self, tasks: &[(TaskHandle, &str, TaskState)]) -> Vec<Effect> {
        let held = tasks.iter().map(|(handle, name, state)| HeldTask {
            handle: *handle,
            framework: self.caller.framework,
            name: (*name).into(),
            role: "*".into(),
            request: Amounts::of(5_000, 5_000_000).into(),
            reserved: Default::default(),
            revocable: false,
            shared_gpu: None,
            age: Duration::ZERO,
            state: *state,
            kind: Kind::Alone,
        });
        let tasks = held.collect();
        self.apply(Command::AgentHello(AgentHello { agent: Some(self.agent), tasks, ..hello() }))
    }
}

#[test]
fn a_task_is_running_while_its_agent_is_only_disconnected() {
    let mut cluster = plain();
    let task = cluster.run("t");
    cluster.apply(Command::AgentGone(cluster.agent));
    assert_eq!(cluster.reconcile("t"), [(TaskState::Running, Reason::Reconciliation)]);
    assert_eq!(told(&cluster.agent_returns(&[(task, "t", TaskState::Running)])), []);
}

#[test]
fn a_call_that_comes_twice_loses_no_task() {
    let mut cluster = plain();
    let offer = cluster.machine.state().offers.iter().next().unwrap().made.offer;
    let agent = cluster.agent;
    let mut accept = |name: &str| {
        let launches = vec![RequestedTask { agent: Some(agent), ..task(name) }];
        let (caller, offers) = (cluster.caller, vec![offer]);
        cluster.apply(Command::Accept {
            caller,
            offers,
            actions: launches.into(),
            refusal: Duration::ZERO,
        })
    };
    assert_eq!(launched(&accept("t")).len(), 1);
    assert_eq!(told(&accept("t")), [(TaskState::Staging, Reason::Reconciliation)]);
    let effects = accept("other");
    assert_eq!(told(&effects), [(TaskState::Lost, Reason::InvalidOffers)]);
    let agents = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) => Some(status.agent),
        _ => None,
    });
    assert_eq!(agents.collect::<Vec<_>>(), [Some(agent)], "Spark looks up the agent");
}

#[test]
fn partition_aware_frameworks_learn_that_a_task_is_unreachable_and_running_again() {
    let mut cluster = aware();
    let task = cluster.run("t");
    let unreachable = (TaskState::Unreachable, Reason::AgentLost);
    assert_eq!(told(&cluster.give_agent_up()), [unreachable]);
    assert_eq!(cluster.reconcile("t"), [(TaskState::Unreachable, Reason::Reconciliation)]);
    let effects = cluster.agent_returns(&[(task, "t", TaskState::Running)]);
    assert_eq!(told(&effects), [(TaskState::Running, Reason::AgentReturned)]);
    assert_eq!((killed(&effects), offered(&effects)), (vec![], 3_000));
    assert_eq!(cluster.reconcile("t"), [(TaskState::Running, Reason::Reconciliation)]);
}

#[test]
fn an_unreachable_task_gets_its_final_state_when_its_agent_returns_or_is_gone() {
    let mut cluster = aware();
    cluster.run("t");
    cluster.give_agent_up();
    let lost = (TaskState::Lost, Reason::AgentRestarted);
    assert_eq!(told(&cluster.agent_returns(&[])), [lost], "it came back without the task");

    let mut cluster = aware();
    cluster.run("t");
    cluster.give_agent_up();
    let effects = cluster.apply(Command::MarkGone(cluster.agent));
    assert_eq!(told(&effects), [(TaskState::Lost, Reason::AgentGone)]);

    let mut cluster = aware();
    let task = cluster.run("t");
    cluster.give_agent_up();
    let kill = Command::Kill {
        caller: cluster.caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace: None,
    };
    assert_eq!(told(&cluster.apply(kill)), [(TaskState::Unreachable, Reason::Reconciliation)]);
    assert_eq!(killed(&cluster.agent_returns(&[(task, "t", TaskState::Running)])), [task]);
}

#[test]
fn a_lost_task_that_returns_is_killed_and_uses_resources_until_it_ends() {
    let mut cluster = plain();
    let old = cluster.run("t");
    assert_eq!(told(&cluster.give_agent_up()), [(TaskState::Lost, Reason::AgentLost)]);
    let effects = cluster.agent_returns(&[(old, "t", TaskState::Running)]);
    assert_eq!(killed(&effects), [old]);
    assert_eq!(offered(&effects), 3_000, "5 of 8 CPUs are in use");
    let fits = RequestedTask { request: Amounts::of(1_000, 1_000).into(), ..task("t") };
    let new = launched(&cluster.accept(vec![fits]))[0][0];
    let effects = cluster.status(old, TaskState::Killed);
    assert_eq!(told(&effects), [], "its framework has another task of that name");
    assert_eq!(offered(&effects), 7_000);
    assert_eq!(cluster.reconcile("t"), [(TaskState::Staging, Reason::Reconciliation)]);
    assert!(cluster.machine.state().tasks.by_handle.keys().eq([&new]));
}

#[test]
fn a_task_of_a_removed_framework_is_killed_when_its_agent_returns() {
    let mut cluster = plain();
    let task = cluster.run("t");
    cluster.apply(Command::Teardown(cluster.caller.framework));
    let effects = cluster.agent_returns(&[(task, "t", TaskState::Running)]);
    let reasons = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Kill { reason, .. }) => Some(*reason),
        _ => None,
    });
    assert!(reasons.eq([Reason::FrameworkRemoved]), "{effects:?}");
}

#[test]
fn an_ended_task_frees_its_resources_before_its_update_is_sent() {
    let mut cluster = plain();
    let running = launched(&cluster.accept(vec![task("t")]))[0][0];
    cluster.status(running, TaskState::Running);
    let effects = cluster.newest(running, TaskState::Finished);
    assert_eq!(told(&effects), []);
    let held =
        |cluster: &Cluster| cluster.machine.state().agents.get(cluster.agent).unwrap().held.clone();
    assert!(held(&cluster).is_empty());
    assert_eq!(cluster.reconcile("t"), [(TaskState::Running, Reason::None)], "not told yet");
    cluster.acknowledge("t");
    assert_eq!(
        told(&cluster.status(running, TaskState::Finished)),
        [(TaskState::Finished, Reason::None)]
    );
    cluster.acknowledge("t");
    assert!(cluster.machine.state().tasks.by_handle.is_empty());

    let ended = cluster.run("u");
    let effects = cluster.agent_returns(&[(ended, "u", TaskState::Finished)]);
    assert_eq!(told(&effects), [], "the agent's update says how it ended");
    assert!(held(&cluster).is_empty());
}

#[test]
fn an_ended_task_keeps_its_state_when_its_agent_is_removed() {
    let mut cluster = plain();
    let ended = cluster.run("t");
    cluster.status(ended, TaskState::Finished);
    assert_eq!(told(&cluster.give_agent_up()), [(TaskState::Finished, Reason::None)]);
}

#[test]
fn only_frameworks_with_the_capability_get_the_state_killing() {
    for task_killing in [false, true] {
        let capabilities = Capabilities { task_killing, ..Capabilities::default() };
        let mut cluster = Cluster::of(hello(), FrameworkInfo { capabilities, ..info("*") });
        let task = cluster.run("t");
        let effects = cluster.newest(task, TaskState::Killing);
        let killing = [(TaskState::Killing, Reason::None)];
        assert_eq!(told(&effects), &killing[..usize::from(task_killing)]);
    }
}

#[test]
fn a_launch_order_is_repeated_until_the_agent_confirms_it() {
    let mut cluster = plain();
    let lost = launched(&cluster.accept(vec![task("t")]));
    for _ in 0..MAX_REPEATS {
        let effects = cluster.agent_returns(&[]);
        assert_eq!((launched(&effects), told(&effects)), (lost.clone(), vec![]));
    }
    let effects = cluster.agent_returns(&[]);
    assert_eq!(launched(&effects), Vec::<Vec<_>>::new());
    assert_eq!(told(&effects), [(TaskState::Lost, Reason::AgentRestarted)]);
}

#[test]
fn a_launch_order_is_not_repeated_for_a_confirmed_or_killed_task() {
    let lost = [(TaskState::Lost, Reason::AgentRestarted)];
    let mut cluster = plain();
    cluster.run("t");
    let effects = cluster.agent_returns(&[]);
    assert_eq!((launched(&effects).len(), told(&effects)), (0, lost.to_vec()));

    let mut cluster = plain();
    let named = launched(&cluster.accept(vec![task("t")]))[0][0];
    cluster.agent_returns(&[(named, "t", TaskState::Staging)]);
    let effects = cluster.agent_returns(&[]);
    assert_eq!((launched(&effects).len(), told(&effects)), (0, lost.to_vec()));

    let mut cluster = plain();
    cluster.accept(vec![task("t")]);
    cluster.apply(Command::Kill {
        caller: cluster.caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace: None,
    });
    let effects = cluster.agent_returns(&[]);
    let killed = [(TaskState::Killed, Reason::KilledByFramework)];
    assert_eq!((launched(&effects).len(), told(&effects)), (0, killed.to_vec()));

    // It keeps the reason of the kill, so that a job does not take a preemption for its own cancellation.
    let mut cluster = plain();
    let handle = launched(&cluster.accept(vec![task("t")]))[0][0];
    cluster.apply(Command::OperatorKill(handle, None));
    let effects = cluster.agent_returns(&[]);
    assert_eq!(told(&effects), [(TaskState::Killed, Reason::KilledByOperator)]);
}

#[test]
fn the_launch_order_of_a_group_is_repeated_as_a_whole() {
    let mut cluster = plain();
    let request = Amounts::of(100, 32_000).into();
    let executor = Executor { id: "e".into(), request, is_default: true, ..Executor::default() };
    let executor = Some(Arc::new(executor));
    let one = |name: &str| {
        let request = Amounts::of(1_000, 1_000).into();
        RequestedTask { request, executor: executor.clone(), ..task(name) }
    };
    let group = vec![(one("a"), None), (one("b"), None)];
    let offer = cluster.machine.state().offers.iter().next().unwrap().made.offer;
    let actions = AcceptActions { groups: vec![group], ..AcceptActions::default() };
    let (caller, offers, refusal) = (cluster.caller, vec![offer], Duration::ZERO);
    let orders = launched(&cluster.apply(Command::Accept { caller, offers, actions, refusal }));
    assert_eq!(orders[0].len(), 3, "the executor, and both tasks");
    assert_eq!(launched(&cluster.agent_returns(&[])), orders);
    cluster.apply(Command::Kill {
        caller,
        task: "a".into(),
        agent: ExpectedAgent::Any,
        grace: None,
    });
    let effects = cluster.agent_returns(&[]);
    assert_eq!(launched(&effects).len(), 0);
    let ends = [Reason::KilledByFramework, Reason::GroupEnded].map(|why| (TaskState::Killed, why));
    assert_eq!(told(&effects), ends);
}

#[test]
fn tasks_beyond_the_bounds_of_agents_and_messages_are_refused() {
    let small =
        |name: String| RequestedTask { name, request: Amounts::of(0, 1).into(), ..task("") };
    let mut cluster = plain();
    let effects = cluster.accept((0..MAX_TASKS_AN_AGENT).map(|n| small(n.to_string())).collect());
    assert_eq!(launched(&effects).len(), MAX_TASKS_AN_AGENT - 1);
    assert_eq!(told(&effects), [(TaskState::Error, Reason::InvalidTask)]);

    let mut cluster = plain();
    let effects =
        cluster.accept(vec![RequestedTask { payload: vec![0; MAX_ORDER_BYTES + 1], ..task("t") }]);
    assert_eq!(told(&effects), [(TaskState::Error, Reason::InvalidTask)]);
    assert!(cluster.machine.state().tasks.by_handle.is_empty());
}

#[test]
fn resources_declined_without_a_filter_go_to_others_first() {
    let mut cluster = plain();
    let other = FrameworkInfo { name: "other".into(), ..info("*") };
    cluster.apply(Command::Subscribe {
        framework: None,
        info: other,
        suppressed: vec![],
        session: 8,
    });
    let offer = cluster.machine.state().offers.iter().next().unwrap();
    let (caller, offers) = (cluster.caller, vec![offer.made.offer]);
    assert_eq!(offer.framework, caller.framework);
    let effects = cluster.apply(Command::Decline { caller, offers, refusal: Duration::ZERO });
    assert_eq!(offered(&effects), 8_000);
    let to: Vec<_> = cluster.machine.state().offers.iter().map(|offer| offer.framework).collect();
    assert!(to.len() == 1 && to[0] != caller.framework);
}

#[test]
fn offers_can_be_accepted_after_a_suppress() {
    let mut cluster = plain();
    let offer = cluster.machine.state().offers.iter().next().unwrap().made.offer;
    cluster.apply(Command::Suppress(cluster.caller, vec![]));
    let (caller, offers, launches) = (cluster.caller, vec![offer], vec![task("t")]);
    let accept =
        Command::Accept { caller, offers, actions: launches.into(), refusal: Duration::ZERO };
    let effects = cluster.apply(accept);
    assert_eq!((launched(&effects).len(), offered(&effects)), (1, 0));
}

#[test]
fn a_hundred_unresponsive_frameworks_do_not_starve_another() {
    let mut cluster = plain();
    cluster.apply(Command::Teardown(cluster.caller.framework));
    let subscribe = |session| Command::Subscribe {
        framework: None,
        info: FrameworkInfo { failover_timeout: Duration::from_secs(900), ..info("*") },
        suppressed: vec![],
        session,
    };
    (0..100).for_each(|session| drop(cluster.apply(subscribe(session))));
    let effects = cluster.apply(subscribe(100));
    let own = effects.iter().find_map(|effect| match effect {
        Effect::Framework(id, FrameworkEvent::Subscribed { .. }) => Some(*id),
        _ => None,
    });
    cluster.caller = Caller { framework: own.unwrap(), session: 100 };
    let offer_to = |cluster: &Cluster| {
        let mut offers = cluster.machine.state().offers.iter();
        let own = offers.find(|offer| offer.framework == cluster.caller.framework);
        own.map(|offer| (offer.made.offer, offer.made.resources.amounts.cpus_milli()))
    };
    assert_eq!(offer_to(&cluster), None, "the first has all there is");
    cluster.after(31);
    let (small, _) = offer_to(&cluster).unwrap();
    let (caller, refusal) = (cluster.caller, Duration::from_secs(5));
    cluster.apply(Command::Decline { caller, offers: vec![small], refusal });
    let (_, cpus) = offer_to(&cluster).unwrap();
    assert!(cpus > 4_000, "{cpus} of 8,000 after the first answer");
}

#[test]
fn the_delay_after_each_expired_offer_doubles() {
    let mut cluster = plain();
    let mut waits = Vec::new();
    for _ in 0..4 {
        cluster.after(30);
        assert!(cluster.machine.state().offers.is_empty());
        waits.push((0..).find(|_| offered(&cluster.after(1)) > 0).unwrap() + 1);
    }
    assert_eq!(waits, [5, 10, 20, 40]);
}

#[test]
fn a_detached_framework_ends_with_its_last_task() {
    let failover_timeout = Duration::from_secs(900);
    let detached = FrameworkInfo { detached: true, failover_timeout, ..info("*") };
    let mut cluster = Cluster::of(hello(), detached);
    let ended = launched(&cluster.accept(vec![task("t")]))[0][0];
    cluster.status(ended, TaskState::Running);
    let acknowledged =
        Effect::Agent(cluster.agent, AgentOrder::Acknowledge { task: ended, uuid: UUID });
    let effects = cluster.apply(Command::FrameworkGone(cluster.caller));
    assert!(effects.contains(&acknowledged), "{effects:?}");
    // Its timeout ends no task: nobody is expected to return.
    cluster.now = cluster.now + failover_timeout * 2;
    cluster.apply(Command::Step);
    let state = cluster.machine.state();
    assert_eq!(state.tasks.by_handle[&ended].state, TaskState::Running);
    let effects = cluster.status(ended, TaskState::Finished);
    assert!(effects.contains(&acknowledged), "{effects:?}");
    let state = cluster.machine.state();
    assert!(state.frameworks.is_empty() && state.tasks.by_handle.is_empty());
}

#[test]
fn a_task_that_its_registered_agent_does_not_have_is_gone() {
    let mut cluster = plain();
    assert_eq!(cluster.reconcile("never"), [(TaskState::Lost, Reason::NotOnAgent)]);
    let anywhere = Command::Reconcile(cluster.caller, vec![("never".into(), ExpectedAgent::Any)]);
    assert_eq!(told(&cluster.apply(anywhere)), [(TaskState::Lost, Reason::Reconciliation)]);
}

/// A kill that was repeated after a reconnect lost the grace that its framework had asked for.
#[test]
fn a_repeated_kill_is_the_same_order() {
    let mut cluster = plain();
    let task = cluster.run("t");
    let grace = Some(Duration::from_secs(9));
    let kill = Command::Kill {
        caller: cluster.caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace,
    };
    cluster.apply(kill);
    let order = AgentOrder::Kill { task, grace, reason: Reason::KilledByFramework };
    let effects = cluster.agent_returns(&[(task, "t", TaskState::Running)]);
    assert!(effects.contains(&Effect::Agent(cluster.agent, order)), "{effects:?}");
}

#[test]
fn an_agent_without_reports_still_gets_work() {
    let mut cluster = plain();
    cluster.apply(Command::Revive(cluster.caller, vec![]));
    let offer = cluster.machine.state().offers.iter().next().unwrap().made.offer;
    for _ in 0..20 {
        cluster.now = cluster.now + Duration::from_secs(1);
        cluster.apply(Command::Step);
    }
    let (caller, refusal) = (cluster.caller, Duration::from_secs(5));
    let launches = vec![task("t")];
    let effects = cluster.apply(Command::Accept {
        caller,
        offers: vec![offer],
        actions: launches.into(),
        refusal,
    });
    assert_eq!(launched(&effects).len(), 1);
}

/// The job of such a task stayed `cancelling` for ever.
#[test]
fn an_exit_that_waits_behind_another_update_is_noted_after_a_teardown() {
    let mut cluster = plain();
    let (agent, task) = (cluster.agent, launched(&cluster.launch(vec![task("t")]))[0][0]);
    let running = TaskStatus::of("t", None, TaskState::Running, Reason::None);
    let status = TaskStatus { uuid: Some(UUID), latest: Some(TaskState::Failed), ..running };
    cluster.apply(Command::Status { agent, task, status: Box::new(status) });
    cluster.apply(Command::Teardown(cluster.caller.framework));
    let effects = cluster.status(task, TaskState::Failed);
    let is_noted = |effect: &Effect| matches!(effect, Effect::Note(Fact::Ended(_)));
    assert!(effects.iter().any(is_noted), "{effects:?}");
    assert!(!cluster.machine.state().tasks.by_handle.contains_key(&task));
}
