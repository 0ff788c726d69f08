//! One member can't pose as another, or speak for what runs there.

use crate::support::{Cluster, held, hello, info};
use headroom_allocator_core::{
    access::{AccessChange, Credential, Guest, Holder, Joining, Terms},
    command::{AgentHello, Command, HeldTask, RequestedTask},
    machine::Refusal,
};
use headroom_types::{resources::Amounts, task_status::TaskState};

#[test]
fn no_member_takes_the_place_of_an_agent_without_a_key() {
    let own = AgentHello { instance: "own".into(), ..hello() };
    let mut cluster = Cluster::of(own.clone(), info("a"));
    let (agent, key) = (Some(cluster.agent), Some("key".to_owned()));
    let posing = AgentHello { agent, key: key.clone(), instance: "a guess".into(), ..hello() };
    let refused = cluster.try_apply(Command::AgentHello(posing));
    assert!(matches!(refused, Err(Refusal::Invalid(_))), "{refused:?}");
    // It has joined, and is known by its instance.
    cluster.apply(Command::AgentHello(AgentHello { agent, key, ..own }));
}

#[test]
fn no_agent_changes_what_runs_on_another_one() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let request = Amounts::of(1_000, 1_000).into();
    cluster.launch(vec![RequestedTask { name: "t".into(), request, ..RequestedTask::default() }]);
    let task = *cluster.machine.state().tasks.by_handle.keys().next().unwrap();
    cluster.status(task, TaskState::Running);
    let false_end =
        HeldTask { handle: task, state: TaskState::Finished, ..held(cluster.caller.framework) };
    let other = AgentHello { hostname: "other".into(), tasks: vec![false_end], ..hello() };
    cluster.apply(Command::AgentHello(other));
    assert_eq!(cluster.machine.state().tasks.by_handle[&task].state, TaskState::Running);
}

fn invite(cluster: &mut Cluster, count: u32) {
    let holder = Holder::Guest { guest: Guest::Node, terms: Terms { count, ..Terms::default() } };
    let (by, listen) = (String::new(), String::new());
    let credential = Credential { holder, until_s: Some(9), by, since_s: 1, listen };
    cluster.apply(Command::Access(AccessChange::Admit(vec![("line".into(), credential)])));
}

fn join(cluster: &mut Cluster, key: &str) -> bool {
    let (invitation, hostname) = ("line".into(), key.into());
    let joining =
        Joining { invitation, key: key.into(), hostname, agent: None, until_s: None, now_s: 2 };
    cluster.try_apply(Command::Access(AccessChange::Join(Box::new(joining)))).is_ok()
}

#[test]
fn an_invitation_admits_its_count_of_machines_however_often_each_joins() {
    let mut cluster = Cluster::of(hello(), info("a"));
    invite(&mut cluster, 3);
    let joined = ["a", "a", "b", "b", "a", "c", "d"].map(|key| join(&mut cluster, key));
    assert_eq!(joined, [true, true, true, true, true, true, false]);
    let keys: Vec<_> = cluster.machine.state().access.credentials.keys().collect();
    assert_eq!(keys, ["a", "b", "c"]);
}

#[test]
fn the_key_of_a_gone_agent_only_tells_it_so() {
    let own = AgentHello { instance: "own".into(), ..hello() };
    let mut cluster = Cluster::of(own.clone(), info("a"));
    let (agent, key) = (cluster.agent, Some("key".to_owned()));
    invite(&mut cluster, 1);
    assert!(join(&mut cluster, "key"));
    let member = AgentHello { agent: Some(agent), key: key.clone(), ..own };
    cluster.apply(Command::AgentHello(member.clone()));
    cluster.apply(Command::MarkGone(agent));

    let kept = cluster.machine.state().access.find("key", 5).expect("it is still recognised");
    assert!(!kept.is_valid(0), "it is no member's key any more");
    let renamed = AgentHello { key, instance: "new".into(), ..hello() };
    for hello in [member, renamed.clone()] {
        let refused = cluster.try_apply(Command::AgentHello(hello));
        assert!(matches!(refused, Err(Refusal::AgentGone(id)) if id == agent), "{refused:?}");
    }
    invite(&mut cluster, 1);
    assert!(join(&mut cluster, "key"));
    cluster.apply(Command::AgentHello(renamed));
}
