//! Tests of the gate: effects and answers leave only after the records that they rest on are durable.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, HeldTask, RequestedTask},
    effect::{AgentOrder, Effect, FrameworkEvent},
    executor::Kind,
    gate::{Gate, Leaving, MAX_STORING_STEPS, MAX_WAITING, Ticket},
    machine::Reply,
    record::{KnownAgent, Record},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    reservation::{Operation, Parts, Reservation, Tag, Volume},
    resources::Amounts,
    task_status::TaskState,
};
use proptest::prelude::*;
use std::{collections::BTreeMap, time::Duration};

type Out = Vec<Leaving<&'static str>>;

/// A cluster behind a gate.
struct Gated {
    cluster: Cluster,
    gate: Gate<&'static str>,
}

impl Gated {
    fn new() -> Self {
        Self { cluster: Cluster::of(hello(), info("a")), gate: Gate::default() }
    }

    /// Decides on a command and makes offers. Returns what leaves the gate.
    fn call(&mut self, command: Command, answer: &'static str) -> Out {
        let ticket = self.gate.ask(&command);
        let (mut effects, mut leaving) = (Vec::new(), Vec::new());
        let machine = &mut self.cluster.machine;
        machine.decide(self.cluster.now, command, &mut effects).unwrap();
        self.gate.pass(ticket, &mut effects, Some(answer), &mut leaving);
        machine.make_offers(self.cluster.now, &mut effects);
        self.gate.pass(Ticket::default(), &mut effects, None, &mut leaving);
        leaving
    }

    fn committed(&mut self) -> Out {
        let mut leaving = Vec::new();
        self.gate.committed(&mut leaving);
        leaving
    }
}

fn answers(out: &Out) -> Vec<&'static str> {
    let answer = |one: &Leaving<_>| match one {
        Leaving::Answer(answer) => Some(*answer),
        Leaving::Effect(_) => None,
    };
    out.iter().filter_map(answer).collect()
}

fn offered(out: &Out, to: FrameworkId) -> bool {
    out.iter().any(|one| {
        matches!(one, Leaving::Effect(Effect::Framework(id, FrameworkEvent::Offers(_))) if *id == to)
    })
}

fn volume() -> Parts {
    let volume = Volume { id: "v".into(), container_path: "data".into(), principal: String::new() };
    let tag = Tag { stack: vec![Reservation::dynamic("a")], volume: Some(volume) };
    [(tag, Amounts::ZERO.with_disk(1_000).into())].into_iter().collect()
}

#[test]
fn a_volume_is_destroyed_after_its_record() {
    let mut gated = Gated::new();
    let mut big = hello();
    big.total = Amounts::of(8_000, 8_000_000).with_disk(9_000).into();
    let Reply::Agent(agent) = ({
        let mut effects = Vec::new();
        let machine = &mut gated.cluster.machine;
        machine.apply(gated.cluster.now, Command::AgentHello(big), &mut effects).unwrap()
    }) else {
        panic!("no agent")
    };
    let disk = Tag::of(Reservation::dynamic("a"));
    let disk = [(disk, Amounts::ZERO.with_disk(1_000).into())].into_iter().collect();
    gated.cluster.apply(Command::Reserve(agent, Operation::Reserve(disk)));
    gated.cluster.apply(Command::Reserve(agent, Operation::Create(volume())));

    let destroy = Command::Reserve(agent, Operation::Destroy(volume()));
    assert_eq!(gated.call(destroy, "destroyed"), [], "nothing is durable yet");
    let records = gated.gate.next_commit().unwrap();
    assert!(
        matches!(records[..], [Record::Removing(..), Record::Reservations(id, _)] if id == agent),
        "{records:?}"
    );
    assert!(gated.gate.next_commit().is_none(), "one commit at a time");
    let out = gated.committed();
    let order = out.iter().position(|one| {
        matches!(one, Leaving::Effect(Effect::Agent(_, AgentOrder::DestroyVolume { .. })))
    });
    let answer = out.iter().position(|one| *one == Leaving::Answer("destroyed"));
    assert!(order.unwrap() < answer.unwrap(), "{out:?}");
    assert!(gated.gate.is_idle());
}

#[test]
fn a_slow_commit_delays_only_effects_that_rest_on_it() {
    let mut gated = Gated::new();
    let now = gated.cluster.now;
    let mut subscribe = |role: &str, session| {
        let command =
            Command::Subscribe { framework: None, info: info(role), suppressed: vec![], session };
        let reply = gated.cluster.machine.apply(now, command, &mut Vec::new()).unwrap();
        let Reply::Framework(framework) = reply else { panic!("{reply:?}") };
        Caller { framework, session }
    };
    let (slow, other) = (subscribe("slow/a", 21), subscribe("b", 22));
    let set = Command::SetRole {
        role: "slow".into(),
        weight_milli: Some(9),
        opportunistic: None,
        gpu_shares: None,
    };
    assert_eq!(gated.call(set, "set"), []);
    gated.gate.next_commit().unwrap();

    // All resources are in offers. This makes `to` the only framework that can get them.
    let pass_on = |gated: &mut Gated, to: Caller| {
        let mut out = Vec::new();
        for caller in [slow, gated.cluster.caller, other] {
            let suppress = if caller == to { Command::Revive } else { Command::Suppress };
            out.extend(gated.call(suppress(caller, vec![]), "said"));
            let offers = gated.cluster.machine.state().offers.iter();
            let own = offers.filter(|offer| offer.framework == caller.framework && caller != to);
            let offers: Vec<_> = own.map(|offer| offer.made.offer).collect();
            if !offers.is_empty() {
                let refusal = Duration::from_secs(5);
                out.extend(gated.call(Command::Decline { caller, offers, refusal }, "said"));
            }
        }
        out
    };
    let out = pass_on(&mut gated, other);
    assert!(offered(&out, other.framework), "{out:?}");
    assert_eq!(answers(&out), ["said"; 4]);
    let out = pass_on(&mut gated, slow);
    assert!(!offered(&out, slow.framework), "its role is below the one that is set: {out:?}");
    let out = gated.committed();
    assert!(answers(&out).contains(&"set") && offered(&out, slow.framework), "{out:?}");
}

#[test]
fn answers_wait_for_the_records_that_they_rest_on() {
    let mut gated = Gated::new();
    let caller = gated.cluster.caller;
    assert_eq!(gated.call(Command::Teardown(caller.framework), "torn down"), []);
    // The answer that the framework is unknown must wait until its removal is durable.
    let ticket = gated.gate.ask(&Command::Revive(caller, vec![]));
    let mut out = Vec::new();
    gated.gate.pass(ticket, &mut Vec::new(), Some("unknown"), &mut out);
    gated.gate.pass(gated.gate.ask_all(), &mut Vec::new(), Some("read"), &mut out);
    assert_eq!(out, []);
    assert_eq!(gated.gate.let_go(|answer| *answer == "read"), ["read"]);
    assert_eq!(gated.gate.abandon(), ["torn down", "unknown"], "both callers hear that it failed");
    assert!(gated.gate.is_idle());
}

#[test]
fn tasks_of_a_removed_framework_are_killed_after_its_record() {
    let mut gated = Gated::new();
    let Caller { framework, .. } = gated.cluster.caller;
    // The agent comes back after the removal, with a task that this allocator has not seen.
    assert_eq!(gated.call(Command::Teardown(framework), "torn down"), []);
    let held = HeldTask {
        handle: TaskHandle::from_number(1),
        framework,
        name: "t".into(),
        role: "a".into(),
        request: Amounts::of(1_000, 1_000).into(),
        reserved: Parts::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Kind::Alone,
    };
    let agent = Some(gated.cluster.agent);
    let back = AgentHello { agent, tasks: vec![held], ..hello() };
    assert_eq!(gated.call(Command::AgentHello(back), "back"), []);
    gated.gate.next_commit().unwrap();
    let out = gated.committed();
    let is_kill = |one: &Leaving<_>| {
        matches!(one, Leaving::Effect(Effect::Agent(_, AgentOrder::Kill { .. })))
    };
    assert!(out.iter().any(is_kill), "{out:?}");
}

/// Offers the whole agent and accepts it with one task. Returns the task, and what leaves the gate.
fn launch(gated: &mut Gated) -> (TaskHandle, Out) {
    let caller = gated.cluster.caller;
    let offer = gated.cluster.machine.state().offers.iter().next().unwrap().made.offer;
    let request = Amounts::of(1_000, 1_000).into();
    let launches = vec![RequestedTask { name: "t".into(), request, ..RequestedTask::default() }];
    let refusal = Duration::ZERO;
    let accept = Command::Accept { caller, offers: vec![offer], actions: launches.into(), refusal };
    let out = gated.call(accept, "accepted");
    let task = out.iter().find_map(|one| match one {
        Leaving::Effect(Effect::Agent(_, AgentOrder::Launch(order))) => Some(order.handle),
        _ => None,
    });
    (task.unwrap(), out)
}

#[test]
fn a_launch_is_answered_when_its_agent_has_stored_the_order() {
    let mut gated = Gated::new();
    let (task, out) = launch(&mut gated);
    assert_eq!(answers(&out), [""; 0]);
    let agent = gated.cluster.agent;
    let other = Command::LaunchesStored(agent, vec![TaskHandle::from_number(1)]);
    assert_eq!(answers(&gated.call(other, "other")), ["other"]);
    let stored = Command::LaunchesStored(agent, vec![task]);
    assert_eq!(answers(&gated.call(stored.clone(), "stored")), ["stored", "accepted"]);
    assert_eq!(answers(&gated.call(stored, "again")), ["again"]);
}

#[test]
fn a_launch_is_answered_when_the_task_is_reported_or_lost() {
    let mut gated = Gated::new();
    let (task, _) = launch(&mut gated);
    let running = TaskState::Running;
    let running = Command::NewestState { agent: gated.cluster.agent, task, state: running };
    assert_eq!(answers(&gated.call(running, "")), ["", "accepted"]);

    let mut gated = Gated::new();
    launch(&mut gated);
    // Its records are durable later, and nothing waits for them here.
    let out = gated.call(Command::MarkGone(gated.cluster.agent), "gone");
    assert_eq!(answers(&out), [""; 0]);
    gated.gate.next_commit().unwrap();
    let mut out = answers(&gated.committed());
    out.sort_unstable();
    assert_eq!(out, ["accepted", "gone"]);
}

/// Only the answer to an accept waits for the agent.
#[test]
fn an_agent_that_returns_gets_its_answer_before_it_stores_a_repeated_launch() {
    let mut gated = Gated::new();
    let (task, _) = launch(&mut gated);
    let agent = gated.cluster.agent;
    gated.call(Command::AgentGone(agent), "");
    let back = AgentHello { agent: Some(agent), ..hello() };
    let out = gated.call(Command::AgentHello(back), "link");
    let repeats =
        |one: &Leaving<_>| matches!(one, Leaving::Effect(Effect::Agent(_, AgentOrder::Launch(_))));
    assert!(out.iter().any(repeats), "{out:?}");
    assert_eq!(answers(&out), ["link"]);
    let stored = Command::LaunchesStored(agent, vec![task]);
    assert_eq!(answers(&gated.call(stored, "stored")), ["stored", "accepted"]);
}

#[test]
fn an_absent_agent_delays_an_answer_by_a_few_steps() {
    let mut gated = Gated::new();
    launch(&mut gated);
    let mut out = Vec::new();
    for _ in 0..MAX_STORING_STEPS {
        gated.gate.end_step(&mut out);
    }
    assert_eq!(out, []);
    gated.gate.end_step(&mut out);
    assert_eq!(answers(&out), ["accepted"]);

    let mut gated = Gated::new();
    launch(&mut gated);
    assert_eq!(gated.gate.abandon(), ["accepted"], "its caller hears that the term has ended");
}

#[test]
fn the_gate_is_full_at_its_bound() {
    let mut gate = Gate::<()>::default();
    let agent = AgentId::from_number(1);
    let mut effects = vec![Effect::Persist(Record::Agent(agent, "n".into()))];
    effects.resize(MAX_WAITING, Effect::Agent(agent, AgentOrder::Welcome));
    assert!(!gate.is_full());
    let mut leaving = Vec::new();
    gate.pass(Ticket::default(), &mut effects, None, &mut leaving);
    assert!(gate.is_full() && leaving.is_empty());
}

/// An effect of the model. Names its receiver and the agent that it is about.
#[derive(Clone, Copy, Debug)]
enum Told {
    Record(u8),
    /// An order to this agent.
    Agent(u8),
    /// An event to this framework about that agent.
    Framework(u8, u8),
}

#[derive(Clone, Debug)]
enum Turn {
    Command(Vec<Told>),
    /// The disk finishes its current batch, or takes the next one.
    Disk,
}

fn any_turn() -> impl Strategy<Value = Turn> {
    let reported = prop_oneof![
        1 => (0u8..3).prop_map(Told::Record),
        3 => (0u8..3).prop_map(Told::Agent),
        3 => (0u8..3, 0u8..3).prop_map(|(to, about)| Told::Framework(to, about)),
    ];
    prop_oneof![
        3 => prop::collection::vec(reported, 0..4).prop_map(Turn::Command),
        1 => Just(Turn::Disk),
    ]
}

proptest! {
    #[test]
    fn effects_leave_in_order_after_the_records_that_they_rest_on(
        turns in prop::collection::vec(any_turn(), 1..60),
    ) {
        let agent = |at: u8| AgentId::from_number(u64::from(at));
        let framework = |at: u8| FrameworkId::from_number(u64::from(at));
        let mut gate = Gate::<usize>::default();
        // Each effect has its serial number in its text. `newest` has that of each agent's newest record.
        let (mut serial, mut newest, mut written) = (0u64, [0u64; 3], [0u64; 3]);
        let mut rests_on = BTreeMap::new();
        let mut taken = Vec::new();
        let (mut last, mut left, mut entered) = (BTreeMap::new(), 0, 0);
        let end = [Turn::Disk, Turn::Disk, Turn::Disk, Turn::Disk];
        for (at, turn) in turns.into_iter().chain(end).enumerate() {
            let mut leaving = Vec::new();
            match turn {
                Turn::Command(told) => {
                    let mut effects = Vec::new();
                    let before = serial;
                    for one in &told {
                        serial += 1;
                        let text = serial.to_string();
                        effects.push(match *one {
                            Told::Record(of) => {
                                newest[usize::from(of)] = serial;
                                Effect::Persist(Record::Agent(agent(of), text.as_str().into()))
                            }
                            Told::Agent(to) => {
                                let order = AgentOrder::DestroyVolume { role: text, volume: String::new() };
                                Effect::Agent(agent(to), order)
                            }
                            Told::Framework(to, about) => {
                                let event = FrameworkEvent::AgentLost { agent: agent(about), reason: text };
                                Effect::Framework(framework(to), event)
                            }
                        });
                    }
                    let own: Vec<_> = (0..3).filter(|of| newest[*of] > before).collect();
                    for (n, one) in (before + 1..).zip(&told) {
                        let named = match *one {
                            Told::Record(of) | Told::Agent(of) | Told::Framework(_, of) => of,
                        };
                        let named = own.iter().copied().chain([usize::from(named)]);
                        rests_on.insert(n, named.map(|of| (of, newest[of])).collect::<Vec<_>>());
                    }
                    entered += effects.len() + 1;
                    gate.pass(Ticket::default(), &mut effects, Some(at), &mut leaving);
                }
                Turn::Disk if taken.is_empty() => taken = gate.next_commit().unwrap_or_default(),
                Turn::Disk => {
                    for record in taken.drain(..) {
                        let Record::Agent(id, KnownAgent { hostname: text, .. }) = record else { panic!("{record:?}") };
                        written[id.number() as usize] = text.parse().unwrap();
                    }
                    gate.committed(&mut leaving);
                }
            }
            for one in leaving {
                left += 1;
                let (to, text) = match one {
                    Leaving::Effect(Effect::Agent(id, AgentOrder::DestroyVolume { role, .. })) => {
                        (format!("{id}"), role)
                    }
                    Leaving::Effect(Effect::Framework(id, FrameworkEvent::AgentLost { reason, .. })) => {
                        (format!("{id}"), reason)
                    }
                    Leaving::Effect(Effect::Persist(Record::Agent(_, known))) => {
                        ("record".to_owned(), known.hostname)
                    }
                    _ => continue,
                };
                let n: u64 = text.parse().unwrap();
                let before = last.insert(to, n);
                prop_assert!(before.is_none_or(|before| before < n), "out of order");
                for (of, record) in &rests_on[&n] {
                    prop_assert!(written[*of] >= *record, "{n} left before record {record}");
                }
            }
        }
        prop_assert_eq!(left, entered, "something stayed");
    }
}
