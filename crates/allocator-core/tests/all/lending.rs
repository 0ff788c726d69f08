//! Scenarios of a small cluster: lending, offers, and the restart of an allocator.

use headroom_allocator_core::{
    command::{
        AgentHello, Caller, Command, ExpectedAgent, FrameworkInfo, HeldTask, RequestedTask, Want,
    },
    effect::{AgentOrder, Effect, Fact, FrameworkEvent, OfferMade},
    machine::{Machine, Refusal, Settings},
    record::Record,
};
use headroom_types::{
    forecast::{DayPeak, Warmup},
    ids::{AgentId, FrameworkId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{sync::Arc, time::Duration};

struct Cluster {
    machine: Machine,
    now: Time,
    sessions: u64,
}

impl Cluster {
    fn new() -> Self {
        let settings = Settings { cpu_margin_milli: 50, ..Settings::default() };
        Self { machine: Machine::new(settings, 1), now: Time::ZERO, sessions: 0 }
    }

    fn apply(&mut self, command: Command) -> Vec<Effect> {
        self.try_apply(command).unwrap()
    }

    fn try_apply(&mut self, command: Command) -> Result<Vec<Effect>, Refusal> {
        let mut effects = Vec::new();
        self.machine.apply(self.now, command, &mut effects)?;
        Ok(effects)
    }

    fn after(&mut self, seconds: u64) -> Vec<Effect> {
        self.now = self.now + Duration::from_secs(seconds);
        self.apply(Command::Wake)
    }

    fn agent(&mut self, cpus: u64) -> (AgentId, Vec<Effect>) {
        let total = Amounts::of(cpus * 1_000, cpus * 1_024_000).into();
        let hello = AgentHello { hostname: format!("node{cpus}"), total, ..Default::default() };
        let effects = self.apply(Command::AgentHello(hello));
        let id = effects.iter().find_map(|effect| match effect {
            Effect::Agent(id, AgentOrder::Welcome) => Some(*id),
            _ => None,
        });
        (id.unwrap(), effects)
    }

    fn framework(&mut self, name: &str, info: FrameworkInfo) -> (Caller, Vec<Effect>) {
        self.sessions += 1;
        let any = || vec!["*".to_owned()];
        let roles = if info.roles.is_empty() { any() } else { info.roles.clone() };
        let info = FrameworkInfo { name: name.to_owned(), roles, ..info };
        let effects = self.apply(Command::Subscribe {
            framework: None,
            info,
            suppressed: vec![],
            session: self.sessions,
        });
        let id = effects.iter().find_map(|effect| match effect {
            Effect::Framework(id, FrameworkEvent::Subscribed { .. }) => Some(*id),
            _ => None,
        });
        (Caller { framework: id.unwrap(), session: self.sessions }, effects)
    }

    fn report(
        &mut self,
        agent: AgentId,
        tasks: &[(TaskHandle, u64)],
        lending: bool,
    ) -> Vec<Effect> {
        let both = |cpus| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(1_000) };
        let tasks = tasks.iter().map(|(handle, cpus)| {
            let usage =
                TaskUsage { usage: both(*cpus), forecast: both(*cpus), ..Default::default() };
            (*handle, usage)
        });
        let report = AgentReport {
            tasks: tasks.collect(),
            usage: both(100),
            system_forecast: both(100),
            lending,
            lending_reason: if lending { String::new() } else { "guaranteed tasks wait".into() },
            ..Default::default()
        };
        self.apply(Command::AgentReport(agent, Box::new(report)))
    }

    fn launch(&mut self, caller: Caller, offer: &OfferMade, name: &str, cpus: u64) -> TaskHandle {
        let launch = RequestedTask {
            name: name.to_owned(),
            request: Amounts::of(cpus, cpus * 1_000).into(),
            ..RequestedTask::default()
        };
        let refusal = Duration::from_secs(5);
        let effects = self.apply(Command::Accept {
            caller,
            offers: vec![offer.offer],
            actions: vec![launch].into(),
            refusal,
        });
        effects
            .iter()
            .find_map(|effect| match effect {
                Effect::Agent(_, AgentOrder::Launch(order)) => Some(order.handle),
                _ => None,
            })
            .unwrap_or_else(|| panic!("not launched: {effects:?}"))
    }
}

fn offers(effects: &[Effect], to: FrameworkId) -> Vec<Arc<OfferMade>> {
    let of = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(id, FrameworkEvent::Offers(offers)) if *id == to => Some(offers.clone()),
        _ => None,
    });
    of.flatten().collect()
}

fn cpus(offer: &Arc<OfferMade>) -> u64 {
    offer.resources.amounts.cpus_milli()
}

/// Idle resources of another framework are lent. Under pressure, the agent's offers of lent resources are
/// rescinded.
#[test]
fn idle_resources_are_lent_to_an_opportunistic_role_in_plain_offers() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(4);
    let (owner, effects) = cluster.framework("service", FrameworkInfo::default());
    let offer = &offers(&effects, owner.framework)[0];
    let service = cluster.launch(owner, offer, "service", 3_800);
    cluster.apply(Command::SetRole {
        role: "batch".into(),
        weight_milli: None,
        opportunistic: Some(true),
        gpu_shares: None,
    });
    let role = FrameworkInfo { roles: vec!["batch".into()], ..FrameworkInfo::default() };
    let (batch, effects) = cluster.framework("batch", role);
    let free = offers(&effects, batch.framework);
    assert_eq!(
        free.iter().map(cpus).collect::<Vec<_>>(),
        [200],
        "the owner is young: none is lent"
    );
    cluster.apply(Command::Decline {
        caller: batch,
        offers: vec![free[0].offer],
        refusal: Duration::from_secs(3_600),
    });

    let effects = cluster.report(agent, &[(service, 200)], true);
    let lent = offers(&effects, batch.framework);
    assert_eq!(lent.len(), 1);
    assert_eq!(cpus(&lent[0]), 3_500, "4 less 5 %, less 0.2 used, less 0.1 of the system");
    assert!(!lent[0].revocable, "a framework that never opted in sees a plain offer");

    let job = cluster.launch(batch, &lent[0], "job", 2_000);
    let state = cluster.machine.state();
    assert_eq!(state.agents.get(agent).unwrap().lent.cpus_milli(), 2_000);
    assert_eq!(state.agents.get(agent).unwrap().held.amounts.cpus_milli(), 3_800);

    let effects = cluster.after(6);
    assert!(
        !offers(&effects, batch.framework).is_empty(),
        "the rest, after its filter has expired"
    );
    let effects =
        cluster.apply(Command::AgentLending { agent, lending: false, reason: "pressure".into() });
    assert!(
        matches!(effects[..], [Effect::Framework(_, FrameworkEvent::Rescind { .. })]),
        "an agent that reclaims resources has no offers of lent ones"
    );
    let effects = cluster.report(agent, &[(service, 3_000), (job, 0)], false);
    assert_eq!(offers(&effects, batch.framework), []);
}

#[test]
fn offers_of_lent_resources_are_marked_for_frameworks_that_request_them() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(2);
    let only = FrameworkInfo { only_revocable: true, ..FrameworkInfo::default() };
    let (scavenger, effects) = cluster.framework("scavenger", only);
    assert_eq!(offers(&effects, scavenger.framework), [], "it wants nothing promised");
    let effects = cluster.report(agent, &[], true);
    assert!(offers(&effects, scavenger.framework)[0].revocable);
}

#[test]
fn offers_for_declared_requests_have_their_size_and_waits_are_counted() {
    let mut cluster = Cluster::new();
    let (one, _) = cluster.framework("one", FrameworkInfo::default());
    let want = |name: &str, cpus| Want {
        name: name.into(),
        role: None,
        request: Amounts::of(cpus, cpus * 1_000).into(),
    };
    cluster.apply(Command::Want(one, vec![want("a", 500), want("b", 700), want("huge", 9_000)]));
    for _ in 0..3 {
        cluster.apply(Command::Step);
    }
    let (_, effects) = cluster.agent(2);
    let made = offers(&effects, one.framework);
    assert_eq!(made.iter().map(cpus).collect::<Vec<_>>(), [1_200]);
    let why = cluster.machine.state().why(cluster.now, "huge").unwrap();
    assert!(why.impossible, "{why:?}");
    assert!(why.summary.contains("the most any node has is 2 CPUs"), "{why:?}");
    cluster.launch(one, &made[0], "a", 500);
    let ledger = cluster.machine.state().ledger;
    assert_eq!((ledger.waits, ledger.wait_steps), (1, 3));
}

#[test]
fn declined_resources_go_to_others_at_once_and_return_after_the_filter() {
    let mut cluster = Cluster::new();
    cluster.agent(2);
    let (first, effects) = cluster.framework("first", FrameworkInfo::default());
    let (second, none) = cluster.framework("second", FrameworkInfo::default());
    assert_eq!(offers(&none, second.framework), []);
    let offer = offers(&effects, first.framework)[0].offer;
    let refusal = Duration::from_secs(60);
    let effects = cluster.apply(Command::Decline { caller: first, offers: vec![offer], refusal });
    let passed = offers(&effects, second.framework);
    assert_eq!(passed.len(), 1, "freed resources are offered on the event, not on the tick");
    cluster.apply(Command::Decline {
        caller: second,
        offers: vec![passed[0].offer],
        refusal: Duration::from_secs(365 * 86_400),
    });
    assert_eq!(offers(&cluster.after(59), first.framework), []);
    assert_eq!(offers(&cluster.after(1), first.framework).len(), 1);
}

#[test]
fn a_small_increase_in_usage_rescinds_no_offer() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(4);
    let (owner, effects) = cluster.framework("service", FrameworkInfo::default());
    let service = cluster.launch(owner, &offers(&effects, owner.framework)[0], "service", 3_800);
    cluster.framework("batch", FrameworkInfo { only_revocable: true, ..FrameworkInfo::default() });
    let rescinded = [200, 280, 300].map(|used_milli| {
        let effects = cluster.report(agent, &[(service, used_milli)], true);
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Rescind { .. })))
    });
    assert_eq!(rescinded, [false, false, true]);
}

#[test]
fn an_unanswered_offer_expires() {
    let mut cluster = Cluster::new();
    cluster.agent(2);
    let (silent, effects) = cluster.framework("silent", FrameworkInfo::default());
    assert_eq!(offers(&effects, silent.framework).len(), 1);
    let (other, _) = cluster.framework("other", FrameworkInfo::default());
    let effects = cluster.after(30);
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Framework(id, FrameworkEvent::Rescind { .. }) if *id == silent.framework))
    );
    assert_eq!(offers(&effects, other.framework).len(), 1);
}

#[test]
fn a_role_with_twice_the_weight_gets_twice_the_resources() {
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetRole {
        role: "heavy".into(),
        weight_milli: Some(2_000),
        opportunistic: None,
        gpu_shares: None,
    });
    let role = |name: &str| FrameworkInfo { roles: vec![name.into()], ..FrameworkInfo::default() };
    let (heavy, _) = cluster.framework("heavy", role("heavy"));
    let (light, _) = cluster.framework("light", role("light"));
    let mut got = [0, 0];
    for _ in 0..30 {
        let (_, effects) = cluster.agent(1);
        for (at, caller) in [heavy, light].into_iter().enumerate() {
            for offer in offers(&effects, caller.framework) {
                got[at] += 1;
                cluster.launch(caller, &offer, &format!("t{}", offer.offer), 1_000);
            }
        }
    }
    assert_eq!(got, [20, 10]);
}

#[test]
fn updates_are_repeated_after_a_framework_resubscribes() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(2);
    let lasting =
        FrameworkInfo { failover_timeout: Duration::from_secs(60), ..FrameworkInfo::default() };
    let (one, effects) = cluster.framework("one", lasting.clone());
    let task = cluster.launch(one, &offers(&effects, one.framework)[0], "t", 1_000);
    cluster.apply(Command::FrameworkGone(one));
    let mut status = TaskStatus::of("t", None, TaskState::Finished, Reason::None);
    status.uuid = Some([9; 16]);
    cluster.apply(Command::Status { agent, task, status: Box::new(status) });
    let info = FrameworkInfo { name: "one".into(), roles: vec!["*".into()], ..lasting };
    let again = Command::Subscribe {
        framework: Some(one.framework),
        info,
        suppressed: vec![],
        session: 77,
    };
    let effects = cluster.apply(again);
    let reported = effects.iter().any(
        |effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Update(status)) if status.state == TaskState::Finished),
    );
    assert!(reported, "{effects:?}");
    let newer = Caller { session: 77, ..one };
    let old =
        cluster.try_apply(Command::Acknowledge { caller: one, task: "t".into(), uuid: [9; 16] });
    assert_eq!(old, Err(Refusal::WrongSession(one.framework)));
    let effects =
        cluster.apply(Command::Acknowledge { caller: newer, task: "t".into(), uuid: [9; 16] });
    let acknowledged = Effect::Agent(agent, AgentOrder::Acknowledge { task, uuid: [9; 16] });
    assert_eq!(effects, [acknowledged, Effect::Note(Fact::Forgotten(task))]);
    assert!(cluster.machine.state().tasks.by_handle.is_empty());
}

#[test]
fn a_disconnected_agent_is_removed_and_its_tasks_are_lost() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(2);
    let (one, effects) = cluster.framework("one", FrameworkInfo::default());
    cluster.launch(one, &offers(&effects, one.framework)[0], "t", 1_000);
    cluster.apply(Command::AgentGone(agent));
    assert_eq!(cluster.after(74), []);
    let effects = cluster.after(1);
    let lost = effects.iter().any(
        |effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Update(status)) if status.reason == Reason::AgentLost),
    );
    assert!(lost && effects.contains(&Effect::Persist(Record::AgentRemoved(agent))), "{effects:?}");
}

/// A cluster after a restart of its allocator. The framework has subscribed again, but the agent has not
/// yet registered.
struct Restarted {
    cluster: Cluster,
    agent: AgentId,
    caller: Caller,
    held: HeldTask,
}

impl Restarted {
    fn new() -> Self {
        let mut cluster = Cluster::new();
        let (agent, _) = cluster.agent(2);
        let info = FrameworkInfo {
            name: "one".into(),
            roles: vec!["*".into()],
            failover_timeout: Duration::from_secs(600),
            ..FrameworkInfo::default()
        };
        let (one, effects) = cluster.framework("one", info.clone());
        let handle = cluster.launch(one, &offers(&effects, one.framework)[0], "t", 1_500);
        let mut second = Machine::new(Settings::default(), 2);
        let framework = Record::Framework(one.framework, info.clone().into());
        second.restore(Time::ZERO, [framework, Record::Agent(agent, "node2".into())]).unwrap();
        cluster.machine = second;
        let effects = cluster.apply(Command::Subscribe {
            framework: Some(one.framework),
            info,
            suppressed: vec![],
            session: 5,
        });
        assert_eq!(offers(&effects, one.framework), []);
        let held = HeldTask {
            handle,
            framework: one.framework,
            name: "t".into(),
            role: "*".into(),
            request: Amounts::of(1_500, 1_500_000).into(),
            reserved: Default::default(),
            revocable: false,
            shared_gpu: None,
            age: Duration::ZERO,
            state: TaskState::Running,
            kind: Default::default(),
        };
        let caller = Caller { framework: one.framework, session: 5 };
        Self { cluster, agent, caller, held }
    }

    fn reconcile(&mut self) -> Vec<Effect> {
        self.cluster.apply(Command::Reconcile(self.caller, vec![("t".into(), ExpectedAgent::Any)]))
    }

    fn agent_returns(&mut self, state: TaskState) -> Vec<Effect> {
        let hello = AgentHello {
            agent: Some(self.agent),
            hostname: "node2".into(),
            total: Amounts::of(2_000, 2_048_000).into(),
            tasks: vec![HeldTask { state, ..self.held.clone() }],
            ..Default::default()
        };
        self.cluster.apply(Command::AgentHello(hello))
    }
}

/// The states in the status updates.
fn told(effects: &[Effect]) -> Vec<TaskState> {
    let states = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) => Some(status.state),
        _ => None,
    });
    states.collect()
}

#[test]
fn a_restarted_allocator_learns_tasks_from_agents() {
    let mut restarted = Restarted::new();
    let effects = restarted.agent_returns(TaskState::Running);
    let rest = offers(&effects, restarted.caller.framework);
    assert_eq!(cpus(&rest[0]), 500, "the resources of the running task are not offered");
    assert_eq!(told(&restarted.reconcile()), [TaskState::Running]);
}

#[test]
fn a_task_is_lost_only_after_its_agent_had_time_to_register() {
    let mut restarted = Restarted::new();
    assert_eq!(told(&restarted.reconcile()), [], "as Mesos: no answer while it may run");
    assert_eq!(told(&restarted.agent_returns(TaskState::Running)), [TaskState::Running]);

    let mut restarted = Restarted::new();
    assert_eq!(told(&restarted.reconcile()), []);
    assert_eq!(told(&restarted.cluster.after(3_600)), [TaskState::Lost], "it never came back");
    assert_eq!(told(&restarted.reconcile()), [TaskState::Lost]);
}

#[test]
fn a_kill_waits_until_the_tasks_agent_registers() {
    let mut restarted = Restarted::new();
    let grace = Some(Duration::from_secs(1));
    let kill = Command::Kill {
        caller: restarted.caller,
        task: "t".into(),
        agent: ExpectedAgent::Any,
        grace,
    };
    assert_eq!(told(&restarted.cluster.apply(kill)), []);
    restarted.reconcile();
    let effects = restarted.agent_returns(TaskState::Running);
    let order = Effect::Agent(
        restarted.agent,
        AgentOrder::Kill { task: restarted.held.handle, grace, reason: Reason::KilledByFramework },
    );
    assert!(effects.contains(&order), "{effects:?}");
}

#[test]
fn a_task_that_ended_during_the_restart_keeps_its_exit_code() {
    let mut restarted = Restarted::new();
    restarted.reconcile();
    assert_eq!(
        told(&restarted.agent_returns(TaskState::Failed)),
        [],
        "the agent will send the status"
    );
    assert_eq!(told(&restarted.reconcile()), []);
    let status = TaskStatus {
        exit_code: Some(6),
        uuid: Some([1; 16]),
        ..TaskStatus::of("t", None, TaskState::Failed, Reason::CommandFailed)
    };
    let (agent, handle) = (restarted.agent, restarted.held.handle);
    for _ in 0..2 {
        let command = Command::Status { agent, task: handle, status: Box::new(status.clone()) };
        assert_eq!(told(&restarted.cluster.apply(command)), [TaskState::Failed]);
    }
    let effects = restarted.reconcile();
    assert!(
        matches!(&effects[..], [Effect::Framework(_, FrameworkEvent::Update(status))] if status.exit_code == Some(6)),
        "{effects:?}"
    );
    assert_eq!(restarted.cluster.machine.state().tasks.ended.len(), 1, "it is remembered once");
}

#[test]
fn a_task_larger_than_its_offer_is_refused_and_the_others_launch() {
    let mut cluster = Cluster::new();
    cluster.agent(2);
    let (one, effects) = cluster.framework("one", FrameworkInfo::default());
    let offer = offers(&effects, one.framework)[0].offer;
    let launch = |name: &str, cpus| RequestedTask {
        name: name.into(),
        request: Amounts::of(cpus, 1_000).into(),
        ..RequestedTask::default()
    };
    let launches =
        vec![launch("big", 2_500), launch("a", 1_000), launch("a", 500), launch("nil", 0)];
    let mut launches = launches;
    launches[3].request = Amounts::ZERO.into();
    let effects = cluster.apply(Command::Accept {
        caller: one,
        offers: vec![offer],
        actions: launches.into(),
        refusal: Duration::ZERO,
    });
    let errors = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status))
            if status.state == TaskState::Error =>
        {
            Some(status.message.clone())
        }
        _ => None,
    });
    let errors: Vec<_> = errors.collect();
    assert_eq!(errors.len(), 3, "{effects:?}");
    assert!(errors[0].contains("the offers have 2 CPUs"), "{errors:?}");
    assert_eq!(
        effects
            .iter()
            .filter(|effect| matches!(effect, Effect::Agent(_, AgentOrder::Launch(_))))
            .count(),
        1
    );
    let effects = cluster.apply(Command::Accept {
        caller: one,
        offers: vec![offer],
        actions: vec![launch("b", 1)].into(),
        refusal: Duration::ZERO,
    });
    let gone = effects
        .iter()
        .any(|effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Update(s)) if s.reason == Reason::InvalidOffers));
    assert!(gone, "an offer can be used once: {effects:?}");
}

#[test]
fn promised_and_lent_offers_of_one_agent_are_accepted_together() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(4);
    let (owner, effects) = cluster.framework("service", FrameworkInfo::default());
    let service = cluster.launch(owner, &offers(&effects, owner.framework)[0], "service", 3_800);
    cluster.apply(Command::SetRole {
        role: "batch".into(),
        weight_milli: None,
        opportunistic: Some(true),
        gpu_shares: None,
    });
    let role = FrameworkInfo { roles: vec!["batch".into()], ..FrameworkInfo::default() };
    let (caller, effects) = cluster.framework("batch", role);
    let promised = offers(&effects, caller.framework)[0].offer;
    let lent = offers(&cluster.report(agent, &[(service, 200)], true), caller.framework)[0].offer;
    let task = |name: &str, cpus| RequestedTask {
        name: name.into(),
        request: Amounts::of(cpus, 1_000).into(),
        ..RequestedTask::default()
    };
    let launches = vec![task("small", 100), task("large", 2_000)];
    let refusal = Duration::from_secs(5);
    cluster.apply(Command::Accept {
        caller,
        offers: vec![promised, lent],
        actions: launches.into(),
        refusal,
    });
    let node = cluster.machine.state().agents.get(agent).unwrap();
    assert_eq!((node.held.amounts.cpus_milli(), node.lent.cpus_milli()), (3_900, 2_000));
}

/// Services that Headroom did not start use 1.5 of 4 CPUs.
#[test]
fn an_agent_that_lends_only_lends_idle_cpus_at_once_and_promises_nothing() {
    let mut cluster = Cluster::new();
    let total = Amounts::of(4_000, 4_096_000).with_disk(9_000).into();
    let hello = AgentHello { total, lends_only: true, ..Default::default() };
    let welcome = cluster.apply(Command::AgentHello(hello.clone()));
    let agent = welcome.iter().find_map(|effect| match effect {
        Effect::Agent(id, AgentOrder::Welcome) => Some(*id),
        _ => None,
    });
    let agent = agent.expect("a welcome");
    let report = |used| AgentReport {
        usage: Usage { cpus_milli: Some(used), memory_milli_mib: Some(1_000_000) },
        owners_cpus_milli: Some(used),
        owners_cpus_now_milli: Some(used),
        lending: true,
        ..Default::default()
    };
    let tell = |cluster: &mut Cluster, used| {
        cluster.apply(Command::AgentReport(agent, Box::new(report(used))))
    };
    tell(&mut cluster, 1_500);
    let (service, promised) = cluster.framework("service", FrameworkInfo::default());
    assert_eq!(offers(&promised, service.framework), []);
    let why = cluster.machine.state().why(cluster.now, "service").expect("it is known");
    assert!(why.agents[0].2.contains("only lends"), "{why:?}");
    let lent =
        FrameworkInfo { accepts_revocable: true, only_revocable: true, ..Default::default() };
    let (batch, effects) = cluster.framework("batch", lent);
    let offer = &offers(&effects, batch.framework)[0];
    assert_eq!((offer.revocable, cpus(offer)), (true, 3_000), "half a CPU is rounded up");
    assert_eq!(offer.resources.amounts.disk_milli_mib(), 9_000);
    cluster.launch(batch, offer, "build", 1_000);

    // The operator changes the setting while the task runs.
    let both = AgentHello { agent: Some(agent), lends_only: false, ..hello };
    let effects = cluster.apply(Command::AgentHello(both));
    let promised = offers(&effects, service.framework);
    assert!(promised.iter().any(|offer| !offer.revocable && cpus(offer) == 4_000), "{effects:?}");
}

/// A node with 4 CPUs, and a framework that waits for `cpus_milli` of lent CPUs.
struct Waiting {
    cluster: Cluster,
    agent: AgentId,
    batch: Caller,
}

impl Waiting {
    fn new(lends_only: bool, cpus_milli: u64) -> Self {
        let mut cluster = Cluster::new();
        let total = Amounts::of(4_000, 4_096_000).into();
        let hello = AgentHello { hostname: "n".into(), total, lends_only, ..Default::default() };
        cluster.apply(Command::AgentHello(hello));
        let agent = cluster.machine.state().agents.iter().next().unwrap().id;
        let info = FrameworkInfo { only_revocable: true, says_wants: true, ..Default::default() };
        let mut waiting = Self { batch: cluster.framework("batch", info).0, cluster, agent };
        waiting.want("crunch", cpus_milli);
        waiting
    }

    fn want(&mut self, name: &str, cpus_milli: u64) {
        let request = Amounts::of(cpus_milli, cpus_milli * 1_000).into();
        let wanted = vec![Want { name: name.into(), request, role: None }];
        self.cluster.apply(Command::Want(self.batch, wanted));
    }

    /// Owners use `now_milli` CPUs, and `forecast_milli` are forecast. Returns the offers.
    fn report(
        &mut self,
        (now_milli, forecast_milli): (u64, u64),
        rest: AgentReport,
    ) -> Vec<Arc<OfferMade>> {
        let usage = |cpus| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(1_000) };
        let report = AgentReport {
            usage: usage(now_milli),
            joint_forecast: usage(forecast_milli),
            owners_cpus_milli: Some(forecast_milli),
            owners_cpus_now_milli: Some(now_milli),
            lending: true,
            ..rest
        };
        let effects = self.cluster.apply(Command::AgentReport(self.agent, Box::new(report)));
        offers(&effects, self.batch.framework)
    }

    fn assert_says(&self, task: &str, parts: &[&str]) {
        let why = self.cluster.machine.state().why(self.cluster.now, task).unwrap();
        let text = format!("{}\n{}\n{}", why.summary, why.agents[0].2, why.hints.join("\n"));
        assert!(parts.iter().all(|part| text.contains(part)), "not all of {parts:?} in\n{text}");
    }
}

#[test]
fn a_quarter_of_an_idle_cpu_is_lent_as_a_whole_one_but_an_idle_node_comes_first() {
    let mut waiting = Waiting::new(true, 1_000);
    assert_eq!(waiting.report((3_600, 100), AgentReport::default()), []);
    let offered = waiting.report((3_500, 100), AgentReport::default());
    waiting.cluster.launch(waiting.batch, &offered[0], "crunch", 1_000);

    let mut waiting = Waiting::new(true, 4_000);
    waiting.report((3_500, 100), AgentReport::default());
    let total = Amounts::of(4_000, 4_096_000).into();
    let hello = AgentHello { hostname: "m".into(), total, lends_only: true, ..Default::default() };
    waiting.cluster.apply(Command::AgentHello(hello));
    waiting.agent = waiting.cluster.machine.state().agents.iter().last().unwrap().id;
    waiting.report((100, 100), AgentReport::default());
    let wanted =
        vec![Want { name: "one".into(), request: Amounts::of(1_000, 1_000).into(), role: None }];
    let effects = waiting.cluster.apply(Command::Want(waiting.batch, wanted));
    assert_eq!(offers(&effects, waiting.batch.framework)[0].agent, waiting.agent);
}

#[test]
fn a_lend_only_node_lends_what_is_idle_now_whatever_was_before() {
    let mut waiting = Waiting::new(true, 3_000);
    waiting.assert_says("crunch", &["no node can lend 3 CPUs", "until its agent reports"]);
    assert_eq!(waiting.report((2_000, 100), AgentReport::default()), []);
    let busy = "it can lend 2 CPUs (3 CPUs needed): other processes use 2 of its 4 CPUs now";
    waiting.assert_says("crunch", &[busy, "ask for fewer CPUs"]);
    let offered = waiting.report((100, 3_000), AgentReport::default());
    waiting.cluster.launch(waiting.batch, &offered[0], "crunch", 3_000);
    waiting.want("next", 1_000);
    waiting.assert_says("next", &["other lent tasks hold 3 CPUs until they finish"]);
    waiting.want("whole", 4_000);
    waiting.assert_says("whole", &["it never lends more than 3686 MiB"]);
}

#[test]
fn a_waiting_lent_task_names_the_cause_and_when_it_changes() {
    let (mut waiting, seconds) = (Waiting::new(false, 2_000), Duration::from_secs);
    let warmup = Warmup { node: seconds(150), young_requested: 3_000, oldest_young: seconds(560) };
    waiting.report((100, 7_000), AgentReport { cpu_warmup: Some(warmup), ..Default::default() });
    let young = "full request of 3 CPUs, the oldest for about 9m 20s more";
    waiting.assert_says("crunch", &["on n in about 9m 20s", "forecast in about 2m 30s", young]);

    let peak = DayPeak { peak: 3e3, system: 2e3, age: seconds(120), fades_in: seconds(85_800) };
    waiting.report((100, 3_000), AgentReport { cpu_day_peak: Some(peak), ..Default::default() });
    let peak = "a peak 2m ago (2 of them by other processes), which counts less in 23h 50m";
    waiting.assert_says("crunch", &[peak, "`headroom lending forget --node n`"]);
    let state = waiting.cluster.machine.state();
    let notes = state.lending_notes(state.agents.get(waiting.agent).unwrap());
    assert!(notes.len() == 1 && notes[0].ends_with(peak), "{notes:?}");
}

#[test]
fn a_node_lends_no_more_cpus_than_its_operator_allows() {
    let mut waiting = Waiting::new(true, 3_000);
    let allowing = |milli| AgentReport { max_lent_cpus_milli: Some(milli), ..Default::default() };
    assert_eq!(waiting.report((0, 0), allowing(2_000)), []);
    waiting.assert_says("crunch", &["its setting lent_max_cpus allows 2 CPUs"]);
    assert_eq!(waiting.report((0, 0), allowing(3_000)).len(), 1);
}

#[test]
fn the_calm_node_is_offered_first_and_work_since_a_checkpoint_counts_as_lost() {
    for risks in [[Some(300), None, Some(0)], [Some(0), Some(300), None]] {
        let mut cluster = Cluster::new();
        for (number, risk_milli) in risks.into_iter().enumerate() {
            let total = Amounts::of(4_000, 4_000_000).into();
            let hello = AgentHello {
                hostname: format!("node{number}"),
                total,
                lends_only: true,
                ..Default::default()
            };
            let welcome = cluster.apply(Command::AgentHello(hello)).into_iter().find_map(
                |effect| match effect {
                    Effect::Agent(id, AgentOrder::Welcome) => Some(id),
                    _ => None,
                },
            );
            let usage = Usage { cpus_milli: Some(100), memory_milli_mib: Some(1_000) };
            let report = AgentReport {
                usage,
                owners_cpus_milli: usage.cpus_milli,
                owners_cpus_now_milli: usage.cpus_milli,
                lending: true,
                risk_milli,
                ..Default::default()
            };
            cluster.apply(Command::AgentReport(welcome.unwrap(), Box::new(report)));
        }
        let (batch, effects) = cluster.framework(
            "batch",
            FrameworkInfo {
                accepts_revocable: true,
                only_revocable: true,
                ..FrameworkInfo::default()
            },
        );
        let offered = offers(&effects, batch.framework);
        assert_eq!(
            offered.iter().map(|offer| offer.risk_milli).collect::<Vec<_>>(),
            [Some(0), None, Some(300)]
        );

        let (agent, task) = (offered[0].agent, cluster.launch(batch, &offered[0], "job", 2_000));
        (0..5).for_each(|_| _ = cluster.apply(Command::Step));
        cluster.apply(Command::WorkSaved(task));
        (0..3).for_each(|_| _ = cluster.apply(Command::Step));
        let status = Box::new(TaskStatus::of("job", None, TaskState::Killed, Reason::Preempted));
        cluster.apply(Command::Status { agent, task, status });
        assert!((cluster.machine.state().ledger.lost_cpus - 6.0).abs() < 1e-9);
    }
}

#[test]
fn only_a_guaranteed_node_that_is_away_or_lost_keeps_lending_from_being_the_default() {
    use headroom_allocator_core::record::Record;
    assert!(!Cluster::new().machine.state().only_lends());
    for lends_only in [false, true] {
        let mut cluster = Cluster::new();
        let hello = |lends_only| {
            let total = Amounts::of(4_000, 4_096_000).into();
            Command::AgentHello(AgentHello {
                hostname: "n".into(),
                instance: "i".into(),
                total,
                lends_only,
                ..Default::default()
            })
        };
        let mut effects = cluster.apply(hello(!lends_only));
        let agent = cluster.machine.state().agents.iter().next().unwrap().id;
        effects.extend(cluster.apply(Command::AgentGone(agent)));
        effects.extend(cluster.apply(hello(lends_only)));
        // The first allocator after this one declares the node lost.
        for lost in [0, 1] {
            assert_eq!(cluster.machine.state().only_lends(), lends_only);
            let mut stored = std::collections::BTreeMap::new();
            for effect in &effects {
                if let Effect::Persist(record) = effect {
                    stored.insert(record.key(), record.value());
                }
            }
            let records = stored
                .into_iter()
                .filter_map(|(key, value)| Some(Record::read(&key, &value?).unwrap()));
            cluster = Cluster::new();
            cluster.machine.restore(cluster.now, records).unwrap();
            let state = cluster.machine.state();
            assert_eq!((state.lost.len(), state.only_lends()), (lost, lends_only));
            assert!(state.lost.values().all(|known| known.hostname == "n"));
            cluster.now = cluster.now + Duration::from_secs(3_600);
            effects.extend(cluster.apply(Command::Step));
        }
    }
}
