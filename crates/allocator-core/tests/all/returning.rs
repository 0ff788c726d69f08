//! Tests of agents that return as others expect, smaller, or as a copy of one that is there.

use crate::support::{Cluster, held, hello, info};
use headroom_allocator_core::{
    command::{AgentHello, Command, HeldTask, RequestedTask},
    effect::Effect,
    machine::{Machine, Refusal, Reply, Settings},
    record::Record,
};
use headroom_types::{ids::AgentId, report::AgentReport, resources::Amounts, time::Time};
use std::time::Duration;

/// A cluster with an agent that has told its start, and the hellos of others with its id.
fn named(start: &str) -> (Cluster, impl Fn(&[&str]) -> Command) {
    let first = AgentHello { starts: vec![start.to_owned()], ..hello() };
    let cluster = Cluster::of(first, info("a"));
    let agent = Some(cluster.agent);
    let own = move |starts: &[&str]| {
        let starts = starts.iter().map(ToString::to_string).collect();
        Command::AgentHello(AgentHello { agent, starts, ..hello() })
    };
    (cluster, own)
}

fn report(agent: AgentId) -> Command {
    Command::AgentReport(agent, Box::<AgentReport>::default())
}

fn recorded(effects: &[Effect]) -> Vec<Record> {
    let records = effects.iter().filter_map(|effect| match effect {
        Effect::Persist(record) => Some(record.clone()),
        _ => None,
    });
    records.collect()
}

/// Two hosts from one image took each other's place, and the tasks of the first were lost.
#[test]
fn a_copy_is_refused_while_the_agent_is_there_or_restarts() {
    let (mut cluster, own) = named("a1");
    let agent = cluster.agent;
    let copy = || own(&["b1", "a0"]);
    let elsewhere = Refusal::AgentElsewhere(agent, "n".to_owned());
    assert_eq!(cluster.try_apply(copy()).unwrap_err(), elsewhere);
    // Its next start knows the last one, though one start got lost.
    cluster.apply(Command::AgentGone(agent));
    cluster.apply(own(&["a3", "a2", "a1"]));
    cluster.apply(Command::AgentGone(agent));
    assert_eq!(cluster.try_apply(copy()).unwrap_err(), elsewhere);
    cluster.apply(own(&["a3", "a2", "a1"]));
    // The next allocator must know which of the two it is.
    let records = recorded(&cluster.apply(report(agent)));
    assert_eq!(records.len(), 1, "{records:?}");
    assert_eq!(recorded(&cluster.apply(report(agent))), []);
    let mut next = Machine::new(Settings::default(), 2);
    next.restore(Time::ZERO, records).unwrap();
    let mut effects = Vec::new();
    assert_eq!(next.apply(Time::ZERO, copy(), &mut effects), Err(elsewhere));
    let back = next.apply(Time::ZERO, own(&["a4", "a3"]), &mut effects);
    assert_eq!(back, Ok(Reply::Agent(agent)));
    // The copy may come back much later, when nobody knows the recorded start any more.
    effects.clear();
    next.apply(Time::ZERO, report(agent), &mut effects).unwrap();
    let records = recorded(&effects);
    assert!(
        matches!(&records[..], [Record::Agent(_, known)] if known.start == "a4"),
        "{records:?}"
    );
    // Its machine has failed, and an old copy of its disk is in another one.
    cluster.apply(Command::AgentGone(agent));
    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.apply(own(&["c1", "a0"]));
}

/// Such a copy knows the agent's last start, as its next start does.
#[test]
fn a_copy_that_was_made_while_the_agent_ran_does_not_take_its_place() {
    let (mut cluster, own) = named("a1");
    let agent = cluster.agent;
    let copy = || own(&["b1", "a1"]);
    let elsewhere = Refusal::AgentElsewhere(agent, "n".to_owned());
    assert_eq!(cluster.try_apply(copy()).unwrap_err(), elsewhere);
    cluster.now = cluster.now + Duration::from_secs(5);
    // It still speaks, so the other one is no start of its own.
    let records = recorded(&cluster.apply(report(agent)));
    assert_eq!(cluster.try_apply(copy()).unwrap_err(), elsewhere);
    cluster.now = cluster.now + Duration::from_secs(5);
    assert_eq!(recorded(&cluster.apply(report(agent))), [], "it is known by now");
    cluster.apply(Command::AgentGone(agent));
    assert_eq!(cluster.try_apply(copy()).unwrap_err(), elsewhere);
    // A machine may take long to restart.
    cluster.now = cluster.now + Duration::from_secs(60);
    assert_eq!(cluster.try_apply(own(&["b2", "b1", "a1"])).unwrap_err(), elsewhere);
    cluster.apply(own(&["a2", "a1"]));
    let mut next = Machine::new(Settings::default(), 2);
    next.restore(Time::ZERO, records).unwrap();
    assert_eq!(next.apply(Time::ZERO, copy(), &mut Vec::new()), Err(elsewhere));
    let back = next.apply(Time::ZERO, own(&["a2", "a1"]), &mut Vec::new());
    assert_eq!(back, Ok(Reply::Agent(agent)));
}

#[test]
fn an_agent_that_restarts_before_its_old_connection_has_ended_is_let_in() {
    let (mut cluster, own) = named("a1");
    let agent = cluster.agent;
    cluster.apply(report(agent));
    // The end of the old one is on its way.
    cluster.try_apply(own(&["a2", "a1"])).unwrap_err();
    cluster.apply(Command::AgentGone(agent));
    cluster.apply(own(&["a2", "a1"]));
    cluster.now = cluster.now + Duration::from_secs(5);
    assert_eq!(recorded(&cluster.apply(report(agent))).len(), 1);
    cluster.apply(Command::AgentGone(agent));
    cluster.apply(own(&["a3", "a2", "a1"]));
    cluster.apply(report(agent));
    // Its machine lost its power, and nobody has ended the connection.
    cluster.now = cluster.now + Duration::from_secs(5);
    cluster.apply(own(&["a4", "a3", "a2", "a1"]));
}

#[test]
fn an_agent_that_comes_back_smaller_keeps_its_tasks_and_offers_nothing_that_it_lacks() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let agent = cluster.agent;
    let size = Amounts::of(4_000, 4_000_000);
    cluster.launch(vec![RequestedTask {
        name: "t".into(),
        request: size.into(),
        ..RequestedTask::default()
    }]);
    let handle = *cluster.machine.state().tasks.by_handle.keys().next().unwrap();
    let task = HeldTask { handle, request: size.into(), ..held(cluster.caller.framework) };
    let small = Amounts::of(3_000, 8_000_000);
    let back = |total: Amounts| {
        let tasks = vec![task.clone()];
        Command::AgentHello(AgentHello {
            agent: Some(agent),
            total: total.into(),
            tasks,
            ..hello()
        })
    };
    cluster.apply(back(small));
    cluster.apply(Command::Revive(cluster.caller, vec![]));
    let state = cluster.machine.state();
    let known = state.agents.get(agent).unwrap();
    assert_eq!(known.tasks.len(), 1);
    assert_eq!(known.free().amounts.cpus_milli(), 0);
    assert!(state.offers.iter().all(|offer| offer.made.resources.amounts.cpus_milli() == 0));
    assert!(known.shortfall().is_some());
    assert!(state.why(cluster.now, "n").unwrap().summary.contains("more than it has"));
    cluster.apply(back(size));
    assert_eq!(cluster.machine.state().agents.get(agent).unwrap().shortfall(), None);
}
