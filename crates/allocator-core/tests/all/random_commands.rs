//! Applies random sequences of commands. All invariants must hold after each command.

mod access;

use access::{AccessStep, any_access_step};
use headroom_allocator_core::{
    accept::AcceptActions,
    agent_status::{Drain, Standing},
    capability::Capabilities,
    command::{
        AgentHello, Caller, Command, ExpectedAgent, FrameworkInfo, HeldTask, Promotion,
        RequestedTask, TaskTerms, Want,
    },
    constraint::{Constraint, Constraints, Predicate, Selector},
    domain::Domain,
    effect::{AgentOrder, Effect, FrameworkEvent, LaunchOrder},
    executor::{Executor, Kind},
    feedback::{OperationId, OperationStatus},
    gang::Gang,
    inverse::Answer,
    lending::{LendingMode, LendingScope},
    limits::{Limit, LimitScope},
    machine::{Machine, Settings},
    maintenance::{MachineId, Unavailability, Window},
    minimum::Minimum,
    quota::{Quota, UNLIMITED},
    record::Record,
    request::Request,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, InverseOfferId, OfferId, TaskHandle},
    ports::Ports,
    report::{AgentReport, TaskUsage, Usage},
    reservation::{Operation, Reservation, Tag, Volume},
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use proptest::prelude::*;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

#[derive(Clone, Debug)]
enum Step {
    Hello(u8),
    Return(u8, bool),
    Gone(u8),
    Report(u8, u64, u64, bool),
    Lending(u8, bool),
    Subscribe(u8, u8),
    Break(u8),
    Teardown(u8),
    Want(u8, u8, u64),
    Gang(u8, u8, u64),
    Accept(u8, u8, u64),
    Promote(u8, u8, u64),
    Resize(u8, u64),
    ResizeLent(u8, u64),
    HandOver(u8),
    Decline(u8, u8, u64),
    Update(u8, u8),
    Revive(u8, u8),
    Suppress(u8, u8),
    Kill(u8, u8),
    /// What the job engine says of a task or of its agent.
    Job(u8, u8),
    Status(u8, u8),
    Newest(u8, u8),
    Acknowledge(u8),
    Reconcile(u8),
    Role(u8, bool),
    Reserve(u8, u8, u8, u64),
    Operate(u8, u8, u8, u64),
    Quota(u8, u64, u64),
    Limit(u8, u64),
    ResetRole(u8),
    Deactivate(u8),
    Drain(u8, u8),
    Reactivate(u8),
    MarkGone(u8),
    Switch(u8, u8),
    Restart,
    /// False: a commit has failed. True: the registry can be written again.
    Writable(bool),
    Schedule(u8),
    Down(u8),
    Up(u8),
    AnswerInverse(u8, u8, u64),
    AcknowledgeOperation(u8),
    ReconcileOperations(u8),
    Access(AccessStep),
    Sleep(u64),
    Tick,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (1u8..16).prop_map(Step::Hello),
        1 => any::<(u8, bool)>().prop_map(|(a, b)| Step::Return(a, b)),
        1 => any::<u8>().prop_map(Step::Gone),
        4 => (any::<u8>(), 0u64..5_000, 0u64..4_000, any::<bool>())
            .prop_map(|(a, u, f, l)| Step::Report(a, u, f, l)),
        1 => any::<(u8, bool)>().prop_map(|(a, b)| Step::Lending(a, b)),
        2 => (any::<u8>(), 0u8..16).prop_map(|(a, b)| Step::Subscribe(a, b)),
        1 => any::<u8>().prop_map(Step::Break),
        1 => any::<u8>().prop_map(Step::Teardown),
        3 => (any::<u8>(), 0u8..6, 1u64..6_000).prop_map(|(a, n, c)| Step::Want(a, n, c)),
        3 => (any::<u8>(), 0u8..9, 1u64..3_000).prop_map(|(a, n, c)| Step::Gang(a, n, c)),
        6 => (any::<u8>(), 0u8..4, 1u64..3_000).prop_map(|(a, n, c)| Step::Accept(a, n, c)),
        4 => (any::<u8>(), any::<u8>(), 1u64..3_000).prop_map(|(a, b, c)| Step::Promote(a, b, c)),
        4 => (any::<u8>(), 0u64..5_000).prop_map(|(a, b)| Step::Resize(a, b)),
        4 => (any::<u8>(), 0u64..5_000).prop_map(|(a, b)| Step::ResizeLent(a, b)),
        3 => any::<u8>().prop_map(Step::HandOver),
        3 => (any::<u8>(), any::<u8>(), 0u64..20).prop_map(|(a, b, s)| Step::Decline(a, b, s)),
        2 => (any::<u8>(), any::<u8>()).prop_map(|(a, b)| Step::Update(a, b)),
        2 => (any::<u8>(), 0u8..10).prop_map(|(a, r)| Step::Revive(a, r)),
        1 => (any::<u8>(), 0u8..10).prop_map(|(a, r)| Step::Suppress(a, r)),
        2 => any::<(u8, u8)>().prop_map(|(a, b)| Step::Kill(a, b)),
        2 => any::<(u8, u8)>().prop_map(|(a, b)| Step::Job(a, b)),
        6 => any::<(u8, u8)>().prop_map(|(a, b)| Step::Status(a, b)),
        3 => any::<(u8, u8)>().prop_map(|(a, b)| Step::Newest(a, b)),
        4 => any::<u8>().prop_map(Step::Acknowledge),
        1 => any::<u8>().prop_map(Step::Reconcile),
        1 => (0u8..8, any::<bool>()).prop_map(|(a, b)| Step::Role(a, b)),
        4 => (any::<u8>(), 0u8..4, 0u8..16, 0u64..4_000)
            .prop_map(|(a, k, t, n)| Step::Reserve(a, k, t, n)),
        4 => (any::<u8>(), 0u8..4, 0u8..16, 0u64..4_000)
            .prop_map(|(a, k, t, n)| Step::Operate(a, k, t, n)),
        1 => (0u8..8, 0u64..6, 0u64..12).prop_map(|(a, g, l)| Step::Quota(a, g, l)),
        1 => (0u8..12, 0u64..12).prop_map(|(a, l)| Step::Limit(a, l)),
        1 => (0u8..8).prop_map(Step::ResetRole),
        2 => any::<u8>().prop_map(Step::Deactivate),
        2 => any::<(u8, u8)>().prop_map(|(a, b)| Step::Drain(a, b)),
        3 => any::<u8>().prop_map(Step::Reactivate),
        1 => any::<u8>().prop_map(Step::MarkGone),
        2 => any::<(u8, u8)>().prop_map(|(a, m)| Step::Switch(a, m)),
        1 => Just(Step::Restart),
        1 => any::<bool>().prop_map(Step::Writable),
        2 => any::<u8>().prop_map(Step::Schedule),
        1 => any::<u8>().prop_map(Step::Down),
        1 => any::<u8>().prop_map(Step::Up),
        4 => (any::<u8>(), any::<u8>(), 0u64..20)
            .prop_map(|(a, b, s)| Step::AnswerInverse(a, b, s)),
        2 => any::<u8>().prop_map(Step::AcknowledgeOperation),
        1 => any::<u8>().prop_map(Step::ReconcileOperations),
        4 => any_access_step().prop_map(Step::Access),
        3 => (1u64..40).prop_map(Step::Sleep),
        6 => Just(Step::Tick),
    ]
}

/// The core with the simulated frameworks, agents and registry around it.
struct World {
    machine: Machine,
    now: Time,
    agents: Vec<AgentId>,
    callers: Vec<Caller>,
    offers: BTreeMap<OfferId, (FrameworkId, Amounts)>,
    launched: Vec<(AgentId, TaskHandle, FrameworkId, String, bool, Kind)>,
    updates: Vec<(FrameworkId, TaskStatus)>,
    /// The operation statuses that frameworks got.
    operations: Vec<(FrameworkId, OperationStatus)>,
    /// The open inverse offers with their frameworks.
    inverse: BTreeMap<InverseOfferId, FrameworkId>,
    /// The durable records, by key.
    records: BTreeMap<String, Record>,
    /// Whether records can be committed.
    writable: bool,
    next: u64,
    /// Number of commands between two rounds of offers.
    batch: u64,
}

const PERSONS: [&str; 4] = ["", "ann", "bob", "cy"];

/// One of eight roles, including children of others.
fn role(at: u8) -> String {
    ["role0", "role1", "role0/a", "role0/b", "role1/a/x", "role2", "role0/a/y", "*"]
        [usize::from(at) % 8]
        .to_owned()
}

fn limit(at: u8, size: u64) -> Command {
    let scope = match at {
        ..8 => LimitScope::Role(role(at)),
        8 => LimitScope::EachUser,
        _ => LimitScope::User(PERSONS[usize::from(at - 8)].to_owned()),
    };
    let limit = Limit {
        resources: Amounts::of(size * 700, u64::MAX).with_gpus(u64::MAX),
        max_time: size.is_multiple_of(3).then(|| Duration::from_secs(size * 10)),
        max_jobs: (size == 5).then_some(3),
    };
    Command::SetLimit(scope, (size > 0).then_some(limit))
}

fn machine(which: u8) -> Vec<MachineId> {
    vec![MachineId::new(&format!("node{}", which % 4), "")]
}

fn pick<T: Clone>(from: &[T], at: u8) -> Option<T> {
    (!from.is_empty()).then(|| from[usize::from(at) % from.len()].clone())
}

fn not_on(hostname: &str) -> Constraints {
    let predicate = Predicate::NotEquals(hostname.to_owned());
    let constraint = Constraint { selector: Selector::Hostname, predicate };
    Constraints::any_of(vec![vec![constraint]]).unwrap()
}

/// One of a few executors, sometimes with a different description for the same id.
fn executor(at: u8, n: u8) -> Arc<Executor> {
    let id = format!("e{}", at % 3);
    let payload = format!("{id}{}", u8::from(at == 77 && n == 1)).into_bytes();
    let request = Amounts::of(20, 100).into();
    Arc::new(Executor { id, request, reserved: None, is_default: at.is_multiple_of(2), payload })
}

/// An operation on one part. It is for `role`, or for one that `tag` selects.
fn operation(kind: u8, tag: u8, amount: u64, role: Option<&str>) -> Operation {
    let own = format!("role{}", tag % 4);
    let role = role.unwrap_or(&own);
    let mut stack = vec![Reservation::dynamic(role)];
    if tag & 4 > 0 && role == "role2" {
        stack.insert(0, Reservation::fixed("role2"));
        stack[1].role = "role2/web".to_owned();
    }
    let id = format!("v{}", tag / 8);
    let volume = Volume { id, container_path: "data".to_owned(), principal: String::new() };
    let volume = (kind >= 2).then_some(volume);
    let disk = if kind >= 2 || tag & 8 > 0 { amount / 8 } else { 0 };
    let cpus = if kind >= 2 { 0 } else { amount };
    let gpus = if kind < 2 && amount.is_multiple_of(3) { 1_000 } else { 0 };
    let part = (Tag { stack, volume }, Amounts::of(cpus, 0).with_disk(disk).with_gpus(gpus).into());
    let parts = [part].into_iter().collect();
    match kind {
        0 => Operation::Reserve(parts),
        1 => Operation::Unreserve(parts),
        2 => Operation::Create(parts),
        _ => Operation::Destroy(parts),
    }
}

impl World {
    fn new() -> Self {
        let domain = Some(Domain { region: "eu".into(), zone: "1".into() });
        Self {
            machine: Machine::new(Settings { domain, ..Settings::default() }, 1),
            now: Time::ZERO,
            agents: vec![],
            callers: vec![],
            offers: BTreeMap::new(),
            launched: vec![],
            updates: vec![],
            operations: vec![],
            inverse: BTreeMap::new(),
            records: BTreeMap::new(),
            writable: true,
            next: 0,
            batch: 1,
        }
    }

    fn apply(&mut self, command: Command) {
        let mut effects = Vec::new();
        let _ = self.machine.decide(self.now, command, &mut effects);
        if self.next.is_multiple_of(self.batch) {
            self.machine.make_offers(self.now, &mut effects);
        }
        self.machine.check(self.now).unwrap();
        self.check_access();
        for effect in effects {
            match effect {
                Effect::Agent(agent, AgentOrder::Welcome) if !self.agents.contains(&agent) => {
                    self.agents.push(agent)
                }
                Effect::Framework(framework, FrameworkEvent::Subscribed { session }) => {
                    self.callers.retain(|caller| caller.framework != framework);
                    self.callers.push(Caller { framework, session });
                }
                Effect::Framework(framework, FrameworkEvent::Offers(offers)) => {
                    for offer in offers {
                        assert!(!offer.resources.is_empty(), "an empty offer");
                        let reported = (framework, offer.resources.amounts);
                        assert!(self.offers.insert(offer.offer, reported).is_none(), "an id again");
                    }
                }
                Effect::Framework(framework, FrameworkEvent::Rescind { offer, .. }) => {
                    let reported = self.offers.remove(&offer);
                    assert!(
                        reported.is_some_and(|reported| reported.0 == framework),
                        "rescinds the unknown"
                    );
                }
                Effect::Agent(agent, AgentOrder::Launch(order)) => self.note(agent, &order),
                Effect::Agent(agent, AgentOrder::LaunchGroup(orders)) => {
                    orders.iter().for_each(|order| self.note(agent, order));
                }
                Effect::Framework(framework, FrameworkEvent::Update(status)) => {
                    self.updates.push((framework, status))
                }
                Effect::Framework(framework, FrameworkEvent::InverseOffers(made)) => {
                    assert!(self.callers.iter().any(|caller| caller.framework == framework));
                    self.inverse.extend(made.iter().map(|one| (one.id, framework)));
                }
                Effect::Framework(framework, FrameworkEvent::RescindInverse(id)) => {
                    assert_eq!(self.inverse.remove(&id), Some(framework), "takes back the unknown");
                }
                Effect::Framework(framework, FrameworkEvent::Operation(status)) => {
                    self.operations.push((framework, status))
                }
                Effect::Persist(record) => {
                    assert!(self.writable, "{record:?} can't be made durable");
                    _ = self.records.insert(record.key(), record);
                }
                Effect::Agent(agent, AgentOrder::Dismiss(_)) => {
                    self.agents.retain(|id| *id != agent)
                }
                _ => {}
            }
        }
    }

    fn note(&mut self, agent: AgentId, order: &LaunchOrder) {
        let name = String::from_utf8(order.payload.clone()).unwrap();
        let LaunchOrder { handle, framework, revocable, kind, .. } = *order;
        // The launch is ordered again, because the agent did not have the task.
        self.launched.retain(|task| task.1 != handle);
        self.launched.push((agent, handle, framework, name, revocable, kind));
    }

    fn run(&mut self, step: &Step) {
        self.next += 1;
        let command = match *step {
            Step::Hello(size) => Some(self.hello(None, size, vec![])),
            Step::Return(at, with_tasks) => self.come_back(at, with_tasks),
            Step::Gone(at) => pick(&self.agents, at).map(Command::AgentGone),
            Step::Report(at, used, forecast, lending) => self.report(at, used, forecast, lending),
            Step::Lending(at, on) => pick(&self.agents, at).map(|id| Command::AgentLending {
                agent: id,
                lending: on,
                reason: String::new(),
            }),
            Step::Subscribe(at, flags) => self.subscribe(at, flags),
            Step::Break(at) => pick(&self.callers, at).map(|caller| {
                self.offers.retain(|_, told| told.0 != caller.framework);
                Command::FrameworkGone(caller)
            }),
            Step::Teardown(at) => pick(&self.callers, at).map(|caller| {
                if self.writable {
                    self.offers.retain(|_, told| told.0 != caller.framework);
                    self.inverse.retain(|_, to| *to != caller.framework);
                }
                Command::Unregister(caller)
            }),
            Step::Want(at, count, cpus) => self.want(at, count, cpus),
            Step::Gang(at, count, cpus) => self.gang(at, count, cpus),
            Step::Accept(at, tasks, cpus) => self.accept(at, tasks, cpus),
            Step::Promote(at, which, cpus) => self.promote(at, which, cpus),
            Step::Resize(at, milli) => {
                let size = Usage { cpus_milli: Some(milli), memory_milli_mib: Some(milli * 7) };
                self.owned(at).map(|(caller, name)| Command::Resize(caller, name, size))
            }
            Step::ResizeLent(at, milli) => pick(&self.launched, at).map(|(_, task, ..)| {
                let size = Usage { cpus_milli: Some(milli), memory_milli_mib: Some(milli * 700) };
                Command::ResizeLent { task, size, promised_memory_milli_mib: milli % 2 * 100_000 }
            }),
            Step::HandOver(at) => {
                self.owned(at).map(|(caller, name)| Command::HandOver(caller, name))
            }
            Step::Decline(at, which, seconds) => self.decline(at, which, seconds),
            Step::Update(at, flags) => self.update(at, flags),
            Step::Revive(at, of) => self.one_role(at, of, Command::Revive),
            Step::Suppress(at, of) => self.one_role(at, of, Command::Suppress),
            Step::Kill(at, which) => pick(&self.callers, at).map(|caller| {
                let name = pick(&self.launched, which).map_or("none".into(), |task| task.3);
                Command::Kill { caller, task: name, agent: ExpectedAgent::Any, grace: None }
            }),
            Step::Job(at, which) => {
                pick(&self.launched, at).map(|(agent, task, ..)| match which % 4 {
                    0 => Command::Move(task),
                    1 => Command::WorkSaved(task),
                    _ => Command::Uploading(agent, which % 4 == 2),
                })
            }
            Step::Status(at, state) => self.status(at, state),
            Step::Newest(at, state) => pick(&self.launched, at).map(|(agent, task, ..)| {
                let states = [TaskState::Running, TaskState::Killing, TaskState::Finished];
                let state = pick(&states, state).unwrap();
                Command::NewestState { agent, task, state }
            }),
            Step::Acknowledge(at) => pick(&self.updates, at).and_then(|(framework, status)| {
                let caller = self.callers.iter().find(|caller| caller.framework == framework)?;
                Some(Command::Acknowledge {
                    caller: *caller,
                    task: status.name,
                    uuid: status.uuid?,
                })
            }),
            Step::Reconcile(at) => {
                pick(&self.callers, at).map(|caller| Command::Reconcile(caller, vec![]))
            }
            Step::Role(at, on) => Some(Command::SetRole {
                role: role(at),
                weight_milli: Some(2_000),
                opportunistic: Some(on),
                gpu_shares: Some(on),
            }),
            Step::Quota(at, guarantee, limit) => {
                let of = |cpus: u64| Amounts::of(cpus * 700, cpus * 200_000);
                let limit = if limit == 0 { UNLIMITED } else { of(limit) };
                let quota = Quota { guarantee: of(guarantee), limit };
                Some(Command::SetQuota(role(at), (guarantee < 5).then_some(quota)))
            }
            Step::Limit(at, size) => Some(limit(at, size)),
            Step::ResetRole(at) => Some(Command::ResetRole(role(at))),
            Step::Reserve(at, kind, tag, amount) => pick(&self.agents, at)
                .map(|id| Command::Reserve(id, operation(kind, tag, amount, None))),
            Step::Operate(at, kind, tag, amount) => self.operate(at, kind, tag, amount),
            Step::Deactivate(at) => pick(&self.agents, at).map(Command::Deactivate),
            Step::Drain(at, how) => pick(&self.agents, at).map(|id| {
                let max_grace = (how & 1 > 0).then(|| Duration::from_secs(u64::from(how)));
                Command::Drain(id, Drain { max_grace, mark_gone: how % 3 == 0 })
            }),
            Step::Reactivate(at) => pick(&self.agents, at).map(Command::Reactivate),
            Step::MarkGone(at) => pick(&self.agents, at).map(Command::MarkGone),
            Step::Switch(at, mode) => {
                let modes =
                    [LendingMode::On, LendingMode::On, LendingMode::Shadow, LendingMode::Off];
                let scope = match at % 4 {
                    0 => Some(LendingScope::Cluster),
                    1 => Some(LendingScope::Role(role(at / 4))),
                    _ => pick(&self.agents, at / 4).map(LendingScope::Agent),
                };
                scope.map(|scope| Command::SetLending(scope, modes[usize::from(mode) % 4]))
            }
            Step::Schedule(which) => {
                let windows = (0..which % 4).map(|n| Window {
                    machines: vec![MachineId::new(&format!("node{}", (which / 4 + n) % 4), "")],
                    unavailability: Unavailability {
                        start_ns: i64::from(which),
                        duration_ns: None,
                    },
                });
                Some(Command::SetSchedule(windows.collect()))
            }
            Step::Down(which) => Some(Command::StartMaintenance(machine(which))),
            Step::Up(which) => Some(Command::StopMaintenance(machine(which))),
            Step::AcknowledgeOperation(at) => {
                pick(&self.operations, at).and_then(|(framework, status)| {
                    let caller =
                        self.callers.iter().find(|caller| caller.framework == framework)?;
                    Some(Command::AcknowledgeOperation {
                        caller: *caller,
                        operation: status.id,
                        uuid: status.uuid?,
                    })
                })
            }
            Step::ReconcileOperations(at) => pick(&self.callers, at).map(|caller| {
                let agent = pick(&self.agents, at);
                let named = agent.map(|agent| ("none".to_owned(), Some(agent)));
                Command::ReconcileOperations(caller, named.into_iter().collect())
            }),
            Step::AnswerInverse(at, which, seconds) => pick(&self.callers, at).and_then(|caller| {
                let own = self.inverse.iter().filter(|(_, to)| **to == caller.framework);
                let id = pick(&own.map(|(id, _)| *id).collect::<Vec<_>>(), which)?;
                self.inverse.remove(&id);
                let refusal = Duration::from_secs(seconds);
                let answer = if which & 1 > 0 { Answer::Accepted } else { Answer::Declined };
                Some(Command::AnswerInverse { caller, offers: vec![id], answer, refusal })
            }),
            Step::Access(ref step) => self.change_access(step),
            Step::Restart => {
                self.restart(self.machine.epoch() + 1);
                None
            }
            Step::Writable(writable) => {
                if !writable {
                    self.restart(self.machine.epoch());
                }
                self.writable = writable;
                Some(Command::RegistryWritable(writable))
            }
            Step::Sleep(seconds) => {
                self.now = self.now + Duration::from_secs(seconds);
                Some(Command::Wake)
            }
            Step::Tick => Some(Command::Step),
        };
        if let Some(command) = command {
            self.apply(command);
        }
    }

    /// Begins a new term from the durable records. It has a new epoch after a crash, and the same one after a
    /// failed commit.
    fn restart(&mut self, epoch: u32) {
        let standings: BTreeMap<_, _> = self.standings();
        let (switches, access) =
            (self.machine.state().lending.clone(), self.machine.state().access.clone());
        let records = self.records.values().cloned().collect::<Vec<_>>();
        let stored = records.iter().map(|record| match record.value() {
            Some(value) => Record::read(&record.key(), &value).unwrap(),
            None => record.clone(),
        });
        self.machine = self.machine.next_term(self.now, epoch.into(), stored).unwrap();
        self.writable = true;
        self.offers.clear();
        self.inverse.clear();
        self.callers.clear();
        assert_eq!(standings, self.standings(), "what operators decided was forgotten");
        assert_eq!(switches, self.machine.state().lending, "a switch was forgotten");
        assert_eq!(access, self.machine.state().access, "who is let in was forgotten");
    }

    fn standings(&self) -> BTreeMap<AgentId, Standing> {
        let state = self.machine.state();
        let known = state.agents.iter().map(|agent| (agent.id, agent.standing));
        let all = known.chain(state.absent.iter().map(|(id, standing)| (*id, *standing)));
        all.filter(|(_, standing)| !standing.is_active()).collect()
    }

    fn hello(&self, agent: Option<AgentId>, size: u8, tasks: Vec<HeldTask>) -> Command {
        let size = u64::from(size);
        let gpus = if size.is_multiple_of(5) { 2_000 } else { 0 };
        let amounts = Amounts::of(size * 1_000, size * 256_000);
        let amounts = amounts.with_disk(size * 1_000).with_gpus(gpus);
        let ports = Ports::from_ranges(&[(31_000, 31_002)]).unwrap();
        let total = Resources { amounts, ports };
        let fixed = Tag::of(Reservation::fixed("role2"));
        let part = (fixed, Amounts::of(500, 64_000).into());
        let reserved = [part].into_iter().filter(|_| size.is_multiple_of(3)).collect();
        let name = if size.is_multiple_of(2) { "eu" } else { "us" };
        let domain = Domain { region: name.into(), zone: "1".into() };
        let domain = (!size.is_multiple_of(7)).then_some(domain);
        let hostname = format!("node{}", size % 4);
        Command::AgentHello(AgentHello {
            agent,
            hostname,
            total,
            domain,
            reserved,
            tasks,
            ..Default::default()
        })
    }

    fn come_back(&mut self, at: u8, with_tasks: bool) -> Option<Command> {
        let agent = pick(&self.agents, at)?;
        let of_it = self.launched.iter().filter(|task| task.0 == agent && with_tasks);
        let tasks = of_it.map(|(_, handle, framework, name, revocable, kind)| HeldTask {
            handle: *handle,
            framework: *framework,
            name: name.clone(),
            role: role(handle.number() as u8),
            request: Amounts::of(500, 1_000).into(),
            reserved: Default::default(),
            revocable: *revocable,
            shared_gpu: None,
            age: Duration::ZERO,
            state: TaskState::Running,
            kind: *kind,
        });
        let tasks = tasks.collect();
        self.agents.retain(|id| *id != agent);
        Some(self.hello(Some(agent), at % 16 + 1, tasks))
    }

    fn report(&mut self, at: u8, used: u64, forecast: u64, lending: bool) -> Option<Command> {
        let agent = pick(&self.agents, at)?;
        let both = |cpus| Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(cpus) };
        let usage = TaskUsage { usage: both(used), forecast: both(forecast), ..Default::default() };
        let tasks = self.launched.iter().filter(|task| task.0 == agent && !used.is_multiple_of(3));
        let tasks = tasks.map(|task| (task.1, usage)).collect();
        let report = AgentReport {
            tasks,
            usage: both(used),
            system_forecast: if forecast.is_multiple_of(7) { Usage::default() } else { both(100) },
            joint_forecast: if forecast.is_multiple_of(5) {
                both(forecast)
            } else {
                Usage::default()
            },
            lending,
            refusing_work: if used.is_multiple_of(11) { "full".into() } else { String::new() },
            ..Default::default()
        };
        Some(Command::AgentReport(agent, Box::new(report)))
    }

    fn subscribe(&mut self, at: u8, flags: u8) -> Option<Command> {
        let old = (flags & 8 > 0).then(|| pick(&self.callers, at)).flatten();
        let says_wants = flags & 8 > 0 && at.is_multiple_of(4);
        let several = usize::from(at / 16 % 4) + 1;
        let first = (flags & 3) + 4 * (at & 1);
        let mut roles: Vec<_> = (0..8).map(|n| role(first + 3 * n)).take(several).collect();
        roles.dedup();
        let suppressed = roles.iter().skip(2).cloned().collect();
        let constrained = at.is_multiple_of(5).then(|| (roles[0].clone(), not_on("node1")));
        let least = || Minimum::any_of(vec![Amounts::of(u64::from(at) * 10, 0)]).unwrap();
        let with_least = (at % 7 == 1).then(|| (roles[roles.len() - 1].clone(), least()));
        let info = FrameworkInfo {
            name: format!("fw{at}"),
            roles,
            failover_timeout: Duration::from_secs(u64::from(at % 3) * 20),
            accepts_revocable: flags & 1 > 0,
            only_revocable: flags & 4 > 0 && at.is_multiple_of(5),
            says_wants,
            capabilities: Capabilities {
                gpu_resources: at.is_multiple_of(2),
                region_aware: !at.is_multiple_of(3),
                partition_aware: at & 4 > 0,
                task_killing: at & 8 > 0,
                leaves_results: false,
            },
            constraints: constrained.into_iter().collect(),
            minimums: with_least.into_iter().collect(),
            person: PERSONS[usize::from(at / 3) % PERSONS.len()].to_owned(),
            queue_priority: (at % 9 < 4).then(|| (at / 99).into()),
            terms: TaskTerms {
                time_limit: (at % 5 < 3).then(|| Duration::from_secs(u64::from(at % 7) * 20 + 1)),
                signal_lead: Duration::from_secs((at % 4).into()),
                runs_once: at.is_multiple_of(11),
                is_gang: at.is_multiple_of(13),
            },
            ..Default::default()
        };
        let old = old.map(|caller| caller.framework);
        Some(Command::Subscribe { framework: old, info, suppressed, session: self.next })
    }

    /// Declares requests in the framework's roles in turn. Some name no role.
    fn want(&self, at: u8, count: u8, cpus: u64) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let roles = &self.machine.state().frameworks.get(&caller.framework)?.info.roles;
        let want = |n: u8| {
            let gpus = [0, 0, 300, 600, 1_000, 2_000][(usize::from(n) + cpus as usize) % 6];
            let gpus = if gpus < 1_000 && !self.may_share(pick(roles, n)) { 0 } else { gpus };
            let amounts = Amounts::of(cpus, 1_000).with_gpus(gpus);
            let any_ports = u32::from(n % 3 / 2);
            Want {
                name: format!("w{n}"),
                role: (roles.len() > 1 || at & 1 > 0).then(|| pick(roles, n)).flatten(),
                request: Request { any_ports, ..amounts.into() },
            }
        };
        Some(Command::Want(caller, (0..count).map(want).collect()))
    }

    fn may_share(&self, role: Option<String>) -> bool {
        let roles = &self.machine.state().roles;
        role.and_then(|role| roles.find(&role)).is_some_and(|role| roles.may_share_gpus(role))
    }

    /// Declares requests in one of the framework's roles that are placed together.
    fn gang(&self, at: u8, count: u8, cpus: u64) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let roles = &self.machine.state().frameworks.get(&caller.framework)?.info.roles;
        let want = |n: u8| Want {
            name: format!("g{n}"),
            role: pick(roles, at),
            request: Amounts::of(cpus, 1_000).into(),
        };
        let gang = Gang {
            at_least: usize::from(count / (1 + at % 2)),
            per_agent: at.is_multiple_of(3).then_some(2),
            ..Gang::default()
        };
        Some(Command::WantGang { caller, wants: (0..count).map(want).collect(), gang })
    }

    /// An update with the description of a random subscription.
    fn update(&mut self, at: u8, flags: u8) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let before = &self.machine.state().frameworks.get(&caller.framework)?.info;
        let says_wants = before.says_wants;
        let Command::Subscribe { info, suppressed, .. } = self.subscribe(flags, at & 15)? else {
            return None;
        };
        let info = FrameworkInfo { says_wants, ..info };
        Some(Command::UpdateFramework { caller, info, suppressed })
    }

    /// A command for one role of the framework. `of` 0 stands for all roles, and 9 for one that the
    /// framework may not have.
    fn one_role(
        &self,
        at: u8,
        of: u8,
        command: fn(Caller, Vec<String>) -> Command,
    ) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let info = &self.machine.state().frameworks.get(&caller.framework)?.info;
        let named = match of {
            0 => vec![],
            9 => vec![role(at)],
            _ => pick(&info.roles, of).into_iter().collect(),
        };
        Some(command(caller, named))
    }

    fn offers_of(&self, caller: Caller) -> Vec<(OfferId, Amounts)> {
        let own = self.offers.iter().filter(|(_, told)| told.0 == caller.framework);
        own.map(|(id, told)| (*id, told.1)).collect()
    }

    fn accept(&mut self, at: u8, tasks: u8, cpus: u64) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let (offer, amounts) = pick(&self.offers_of(caller), at.wrapping_mul(7))?;
        self.offers.remove(&offer);
        // The second offer can be of another agent or role, which is an error.
        let second = pick(&self.offers_of(caller), at).filter(|_| cpus.is_multiple_of(5));
        let second = second.map(|(offer, _)| offer);
        second.iter().for_each(|offer| _ = self.offers.remove(offer));
        let is_group = cpus % 4 == 1;
        let launches = (0..tasks).map(|n| {
            let name = if n % 2 == 0 { format!("w{n}") } else { format!("t{}-{n}", self.next) };
            let gpus = if n == 0 { amounts.gpus_milli() } else { 0 };
            let request = Amounts::of(cpus, 1_000).with_disk(cpus % 7).with_gpus(gpus);
            let request = request.min(amounts.max(Amounts::of(1, 0))).into();
            let is_inside = is_group || (cpus.is_multiple_of(3) && n > 0);
            let executor = is_inside.then(|| executor(at, n));
            let payload = name.clone().into_bytes();
            RequestedTask { payload, name, request, executor, ..RequestedTask::default() }
        });
        let offers = [offer].into_iter().chain(second).collect();
        let refusal = Duration::from_secs(cpus % 9);
        Some(if is_group {
            let group = launches.map(|launch| (launch, None)).collect();
            let actions = AcceptActions { groups: vec![group], ..AcceptActions::default() };
            Command::Accept { caller, offers, actions, refusal }
        } else {
            Command::Accept {
                caller,
                offers,
                actions: launches.collect::<Vec<_>>().into(),
                refusal,
            }
        })
    }

    fn role_of(&self, offer: OfferId) -> Option<String> {
        let state = self.machine.state();
        let seat = state.seats.at(state.offers.get(offer)?.seat)?;
        Some(state.roles.get(seat.role).name.to_string())
    }

    fn operate(&mut self, at: u8, kind: u8, tag: u8, amount: u64) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let (offer, amounts) = pick(&self.offers_of(caller), tag)?;
        let role = self.role_of(offer)?;
        let operations = vec![operation(kind, tag, amount, Some(&role))];
        let name = format!("op{}", self.next);
        let request = Amounts::of(amount / 4 + 1, 1_000).min(amounts).into();
        let payload = name.clone().into_bytes();
        let launch = RequestedTask { payload, name, request, ..RequestedTask::default() };
        let launches = [(launch, None)].into_iter().filter(|_| tag.is_multiple_of(2)).collect();
        let payload = Arc::from([tag]);
        let operation_ids = vec![OperationId { id: format!("op{}", amount % 5), payload }];
        let actions =
            AcceptActions { operations, launches, operation_ids, ..AcceptActions::default() };
        let before = format!("{:?}", self.machine.state().offers);
        let mut effects = Vec::new();
        let mut copy = self.machine.clone();
        let command = Command::Accept {
            caller,
            offers: vec![offer],
            actions,
            refusal: Duration::from_secs(1),
        };
        match copy.apply(self.now, command.clone(), &mut effects) {
            Ok(_) => _ = self.offers.remove(&offer),
            // The core may have handled passed deadlines before it refused the command.
            Err(_) if effects.is_empty() => {
                assert_eq!(before, format!("{:?}", copy.state().offers), "refused and changed");
            }
            Err(_) => {}
        }
        Some(command)
    }

    /// A launched task's name, with its framework.
    fn owned(&self, at: u8) -> Option<(Caller, String)> {
        let (_, _, framework, name, ..) = pick(&self.launched, at)?;
        Some((*self.callers.iter().find(|caller| caller.framework == framework)?, name))
    }

    fn promote(&mut self, at: u8, which: u8, cpus: u64) -> Option<Command> {
        let (agent, _, framework, name, ..) = pick(&self.launched, at)?;
        let caller = *self.callers.iter().find(|caller| caller.framework == framework)?;
        let state = self.machine.state();
        let there =
            state.offers.iter().filter(|o| o.framework == framework && o.made.agent == agent);
        let offer = pick(&there.map(|offer| offer.made.offer).collect::<Vec<_>>(), which)?;
        let promotion = Promotion { name, request: Amounts::of(cpus, 500).into() };
        Some(Command::Promote {
            caller,
            offers: vec![offer],
            promotion,
            refusal: Duration::from_secs(cpus % 9),
        })
    }

    fn decline(&mut self, at: u8, which: u8, seconds: u64) -> Option<Command> {
        let caller = pick(&self.callers, at)?;
        let (offer, _) = pick(&self.offers_of(caller), which)?;
        self.offers.remove(&offer);
        Some(Command::Decline {
            caller,
            offers: vec![offer],
            refusal: Duration::from_secs(seconds),
        })
    }

    fn status(&mut self, at: u8, state: u8) -> Option<Command> {
        let (agent, handle, _, name, ..) = pick(&self.launched, at)?;
        let states =
            [TaskState::Running, TaskState::Finished, TaskState::Failed, TaskState::Killed];
        let mut status = TaskStatus::of(&name, None, pick(&states, state)?, Reason::None);
        status.uuid = (!state.is_multiple_of(5)).then_some([state; 16]);
        if status.state.is_terminal() {
            self.launched.retain(|task| task.1 != handle);
        }
        Some(Command::Status { agent, task: handle, status: Box::new(status) })
    }
}

proptest! {
    #![proptest_config(ProptestConfig { ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_after_every_command(steps in prop::collection::vec(any_step(), 1..120)) {
        let mut world = World::new();
        for step in &steps {
            world.run(step);
        }
    }

    #[test]
    fn invariants_hold_after_every_batch(
        steps in prop::collection::vec(any_step(), 1..120),
        batch in 2u64..9,
    ) {
        let mut world = World { batch, ..World::new() };
        for step in &steps {
            world.run(step);
        }
    }

    #[test]
    fn the_same_commands_give_the_same_effects(steps in prop::collection::vec(any_step(), 1..60)) {
        let (mut one, mut two) = (World::new(), World::new());
        for step in &steps {
            one.run(step);
            two.run(step);
        }
        prop_assert_eq!(format!("{:?}", one.updates), format!("{:?}", two.updates));
        prop_assert_eq!(format!("{:?}", one.machine.state()), format!("{:?}", two.machine.state()));
    }

    #[test]
    fn the_generator_reaches_all_important_states(seed in any::<u8>()) {
        // The tests above prove nothing if the generator never launches or lends.
        let mut world = World::new();
        for step in [
            Step::Hello(8), Step::Report(0, 100, 50, true), Step::Subscribe(seed / 70 * 35, 1),
            Step::Accept(0, 1, 700), Step::Report(0, 100, 50, true), Step::Sleep(10),
            Step::Accept(0, 1, 900), Step::Status(0, 1),
        ] {
            world.run(&step);
        }
        prop_assert!(world.machine.state().tasks.ended.len() == 1);
    }
}
