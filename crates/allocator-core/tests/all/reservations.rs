//! Tests of reservations, volumes, constraints, minimums, GPUs and regions through the core's commands.

use crate::cluster::Cluster;
use headroom_allocator_core::{
    accept::AcceptActions,
    capability::Capabilities,
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask, RequestedTask, Want},
    constraint::{Constraint, Constraints, Predicate, Selector},
    domain::Domain,
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    machine::{Machine, Refusal, Settings},
    minimum::Minimum,
    quota::Quota,
    record::Record,
    volume::VolumeName,
};
use headroom_types::{
    ids::AgentId,
    reservation::{Fault, Operation, Parts, Reservation, Tag, Volume},
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{sync::Arc, time::Duration};

const NO_TIME: Duration = Duration::ZERO;

impl Cluster {
    fn framework(&mut self, role: &str, info: FrameworkInfo) -> (Caller, Vec<Effect>) {
        let failover_timeout = Duration::from_secs(600);
        let roles = vec![role.to_owned()];
        self.subscribe(FrameworkInfo { name: role.into(), roles, failover_timeout, ..info }, &[])
    }

    fn plain(&mut self, role: &str) -> (Caller, Vec<Effect>) {
        self.framework(role, FrameworkInfo::default())
    }

    fn why(&self, name: &str) -> String {
        let why = self.machine.state().why(self.now, name).unwrap();
        let agents: Vec<_> = why.agents.into_iter().map(|(_, _, reason)| reason).collect();
        format!("{} | {} | {}", why.summary, agents.join("; "), why.hints.join("; "))
    }
}

fn hello(cpus: u64) -> AgentHello {
    let total = Amounts::of(cpus * 1_000, cpus * 1_000_000).with_disk(10_000).into();
    AgentHello { hostname: format!("node{cpus}"), total, ..AgentHello::default() }
}

fn amounts(cpus: u64) -> Resources {
    Amounts::of(cpus * 1_000, cpus * 1_000_000).into()
}

fn disk(mib: u64) -> Resources {
    Amounts::ZERO.with_disk(mib * 1_000).into()
}

fn reserved(role: &str, resources: Resources) -> Parts {
    [(Tag::of(Reservation::dynamic(role)), resources)].into_iter().collect()
}

fn volume(role: &str, id: &str, mib: u64) -> Parts {
    let volume = Volume { id: id.into(), container_path: "data".into(), principal: String::new() };
    let tag = Tag { stack: vec![Reservation::dynamic(role)], volume: Some(volume) };
    [(tag, disk(mib))].into_iter().collect()
}

fn offers(effects: &[Effect], to: Caller) -> Vec<Arc<OfferMade>> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(framework, FrameworkEvent::Offers(offers))
            if *framework == to.framework =>
        {
            Some(offers.clone())
        }
        _ => None,
    });
    made.flatten().collect()
}

fn launch(name: &str, request: Resources) -> RequestedTask {
    RequestedTask { name: name.into(), request, ..RequestedTask::default() }
}

fn orders(effects: &[Effect]) -> Vec<(Parts, AgentId)> {
    let orders = effects.iter().filter_map(|effect| match effect {
        Effect::Agent(agent, AgentOrder::Launch(order)) => Some((order.reserved.clone(), *agent)),
        _ => None,
    });
    orders.collect()
}

fn stored(effects: &[Effect]) -> Vec<(AgentId, Parts)> {
    let records = effects.iter().filter_map(|effect| match effect {
        Effect::Persist(Record::Reservations(agent, parts)) => Some((*agent, parts.clone())),
        _ => None,
    });
    records.collect()
}

#[test]
fn resources_reserved_by_the_configuration_are_offered_only_to_their_role() {
    let mut cluster = Cluster::new();
    let fixed = [(Tag::of(Reservation::fixed("eng")), amounts(3))].into_iter().collect();
    cluster.join(AgentHello { reserved: fixed, ..hello(4) });
    let (other, effects) = cluster.plain("other");
    assert_eq!(offers(&effects, other)[0].resources.amounts.cpus_milli(), 1_000);
    let (web, effects) = cluster.plain("web");
    assert_eq!(offers(&effects, web), [], "all else is in an offer, and the rest is for eng");
    let why = cluster.why("web");
    assert!(why.contains("reserved: 3 CPUs, 3000 MiB of memory for eng"), "{why}");
    let (eng, effects) = cluster.plain("eng");
    let offer = &offers(&effects, eng)[0];
    assert_eq!(offer.resources, amounts(3));
    assert_eq!(offer.reserved.sum(), amounts(3));
    let accept = vec![launch("t", amounts(2))];
    let effects = cluster.apply(Command::Accept {
        caller: eng,
        offers: vec![offer.offer],
        actions: accept.into(),
        refusal: NO_TIME,
    });
    assert_eq!(orders(&effects)[0].0.sum(), amounts(2), "the order names the reserved part");
    assert_eq!(offers(&effects, eng)[0].resources, amounts(1));
}

#[test]
fn one_call_can_reserve_create_a_volume_and_launch_on_it() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    let (db, effects) = cluster.plain("db");
    let offer = offers(&effects, db)[0].clone();
    let volume = volume("db", "v1", 5);
    let mut with_disk = amounts(1);
    with_disk.amounts.0[2] = 5_000;
    let actions = AcceptActions {
        operations: vec![
            Operation::Reserve(reserved("db", with_disk.clone())),
            Operation::Create(volume.clone()),
        ],
        launches: vec![(launch("t", with_disk), Some(volume.plus(&reserved("db", amounts(1)))))],
        ..AcceptActions::default()
    };
    let effects = cluster.apply(Command::Accept {
        caller: db,
        offers: vec![offer.offer],
        actions,
        refusal: NO_TIME,
    });
    let order = &orders(&effects)[0];
    assert_eq!(order.1, agent);
    assert!(order.0.volume("db", "v1").is_some());
    let durable = stored(&effects);
    assert_eq!(durable.len(), 1);
    assert!(durable[0].1.volume("db", "v1").is_some());
    let rest = &offers(&effects, db)[0];
    assert_eq!(rest.resources.amounts, Amounts::of(3_000, 3_000_000).with_disk(5_000));
    assert!(rest.reserved.is_empty());

    let destroy = Operation::Destroy(volume);
    let (reply, _) = cluster.try_apply(Command::Reserve(agent, destroy));
    assert!(matches!(reply, Err(Refusal::Reservation(_, Fault::Missing { .. }))), "{reply:?}");
}

#[test]
fn an_invalid_operation_changes_nothing_and_its_offers_remain() {
    let mut cluster = Cluster::new();
    cluster.join(hello(4));
    let (db, effects) = cluster.plain("db");
    let offer = offers(&effects, db)[0].offer;
    for (operation, says) in [
        (
            Operation::Reserve(reserved("other", amounts(1))),
            "only for the role that was offered it",
        ),
        (
            Operation::Reserve(reserved("db", amounts(9))),
            "9 CPUs, 9000 MiB of memory is not available",
        ),
        (Operation::Create(volume("db", "v", 1)), "1 MiB of disk is not available"),
    ] {
        let actions = AcceptActions {
            operations: vec![operation],
            launches: vec![(launch("t", amounts(1)), None)],
            ..AcceptActions::default()
        };
        let (reply, effects) = cluster.try_apply(Command::Accept {
            caller: db,
            offers: vec![offer],
            actions,
            refusal: NO_TIME,
        });
        assert!(reply.unwrap_err().to_string().contains(says), "{says}");
        assert_eq!(effects, []);
    }
    cluster.apply(Command::Accept {
        caller: db,
        offers: vec![offer],
        actions: vec![launch("t", amounts(1))].into(),
        refusal: NO_TIME,
    });
}

#[test]
fn an_operators_reservation_replaces_the_agents_offers() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    let (other, effects) = cluster.plain("other");
    let held = offers(&effects, other)[0].offer;
    let reserve = Operation::Reserve(reserved("db", amounts(3)));
    let effects = cluster.apply(Command::Reserve(agent, reserve));
    assert!(effects.iter().any(|e| matches!(e, Effect::Framework(_, FrameworkEvent::Rescind { offer, .. }) if *offer == held)));
    assert_eq!(offers(&effects, other)[0].resources.amounts.cpus_milli(), 1_000);
    let wants = FrameworkInfo { says_wants: true, ..FrameworkInfo::default() };
    let (big, _) = cluster.framework("other", wants);
    let want = Want { name: "big".into(), role: None, request: amounts(2).into() };
    cluster.apply(Command::Want(big, vec![want]));
    let why = cluster.why("big");
    assert!(why.contains("reserved: 3 CPUs, 3000 MiB of memory for db"), "{why}");
    let unreserve = Operation::Unreserve(reserved("db", amounts(3)));
    let effects = cluster.apply(Command::Reserve(agent, unreserve));
    assert_eq!(stored(&effects), [(agent, Parts::default())]);
    let both = offers(&effects, other).len() + offers(&effects, big).len();
    assert!(both > 0, "resources are offered as soon as their reservation ends");
}

#[test]
fn declared_requests_are_met_from_reserved_resources_first() {
    let mut cluster = Cluster::new();
    cluster.join(hello(2));
    let (kept, _) = cluster.join(hello(8));
    cluster.apply(Command::Reserve(kept, Operation::Reserve(reserved("db", amounts(2)))));
    let wants = FrameworkInfo { says_wants: true, ..FrameworkInfo::default() };
    let (db, _) = cluster.framework("db", wants);
    let want = Want { name: "t".into(), role: None, request: amounts(2).into() };
    let effects = cluster.apply(Command::Want(db, vec![want]));
    let offer = &offers(&effects, db)[0];
    assert_eq!((offer.agent, &offer.reserved), (kept, &reserved("db", amounts(2))));
}

#[test]
fn reservations_survive_a_restart_and_the_removal_of_their_agent() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    let reserve = Operation::Reserve(reserved("db", amounts(3).plus(&disk(5))));
    let mut effects = cluster.apply(Command::Reserve(agent, reserve));
    let create = Operation::Create(volume("db", "v", 5));
    effects.extend(cluster.apply(Command::Reserve(agent, create)));
    let (_, kept) = stored(&effects).pop().unwrap();

    let mut second = Cluster { machine: Machine::new(Settings::default(), 2), ..Cluster::new() };
    let records = [Record::Agent(agent, "node4".into()), Record::Reservations(agent, kept.clone())];
    second.machine.restore(Time::ZERO, records).unwrap();
    let (db, _) = second.plain("db");
    let (_, effects) = second.join(AgentHello { agent: Some(agent), ..hello(4) });
    assert_eq!(offers(&effects, db)[0].reserved, kept);

    second.apply(Command::AgentGone(agent));
    second.now = second.now + Duration::from_secs(80);
    second.apply(Command::Wake);
    assert!(second.machine.state().agents.is_empty());
    let (renewed, effects) = second.join(AgentHello { agent: Some(agent), ..hello(4) });
    assert_eq!(renewed, agent);
    assert_eq!(stored(&effects), [(agent, kept.clone())]);
    assert_eq!(offers(&effects, db)[0].reserved, kept);
}

#[test]
fn reservations_of_a_removed_agent_end_when_it_is_declared_gone() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    cluster.apply(Command::Reserve(agent, Operation::Reserve(reserved("db", amounts(3)))));
    cluster.apply(Command::AgentGone(agent));
    cluster.now = cluster.now + Duration::from_secs(80);
    cluster.apply(Command::Wake);
    assert!(cluster.machine.state().abandoned.contains_key(&agent));
    let effects = cluster.apply(Command::MarkGone(agent));
    assert_eq!(stored(&effects), [(agent, Parts::default())]);
    assert!(cluster.machine.state().abandoned.is_empty());
}

#[test]
fn a_task_learned_after_a_restart_holds_its_reserved_resources() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    let kept = reserved("db", amounts(3));
    cluster.apply(Command::Reserve(agent, Operation::Reserve(kept.clone())));
    let (db, effects) = cluster.plain("db");
    let info = cluster.machine.state().frameworks.get(&db.framework).unwrap().info.clone();
    let accept = vec![launch("t", amounts(2))];
    let offer = offers(&effects, db)[0].offer;
    let effects = cluster.apply(Command::Accept {
        caller: db,
        offers: vec![offer],
        actions: accept.into(),
        refusal: NO_TIME,
    });
    let (handle, reserved) = effects
        .iter()
        .find_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => {
                Some((order.handle, order.reserved.clone()))
            }
            _ => None,
        })
        .unwrap();
    let mut second = Cluster { machine: Machine::new(Settings::default(), 2), ..Cluster::new() };
    second
        .machine
        .restore(
            Time::ZERO,
            [
                Record::Framework(db.framework, info.into()),
                Record::Agent(agent, "node4".into()),
                Record::Reservations(agent, kept),
            ],
        )
        .unwrap();
    let held = HeldTask {
        handle,
        framework: db.framework,
        name: "t".into(),
        role: "db".into(),
        request: amounts(2),
        reserved,
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Default::default(),
    };
    second.join(AgentHello { agent: Some(agent), tasks: vec![held], ..hello(4) });
    let agent = second.machine.state().agents.get(agent).unwrap();
    assert_eq!(agent.kept.held().sum(), amounts(2));
    assert_eq!(agent.kept.idle().sum(), amounts(1));
}

#[test]
fn the_agent_is_ordered_to_destroy_a_volume() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    cluster.apply(Command::Reserve(agent, Operation::Reserve(reserved("db", disk(5)))));
    let made = volume("db", "v", 5);
    cluster.apply(Command::Reserve(agent, Operation::Create(made.clone())));
    let effects = cluster.apply(Command::Reserve(agent, Operation::Destroy(made)));
    let ended =
        Effect::Agent(agent, AgentOrder::DestroyVolume { role: "db".into(), volume: "v".into() });
    assert!(effects.contains(&ended));
}

#[test]
fn constraints_gpus_regions_and_minimums_select_agents_and_why_explains_them() {
    let here = Domain { region: "eu".into(), zone: "1".into() };
    let settings = Settings { domain: Some(here), ..Settings::default() };
    let mut cluster = Cluster { machine: Machine::new(settings, 1), ..Cluster::new() };
    let mut gpus = hello(2);
    gpus.total.amounts.0[3] = 1_000;
    cluster.join(gpus);
    let far = Domain { region: "us".into(), zone: "1".into() };
    cluster.join(AgentHello { domain: Some(far), ..hello(3) });
    let (open, effects) = cluster.plain("open");
    assert_eq!(offers(&effects, open), []);
    let why = cluster.why("open");
    assert!(why.contains("it has GPUs") && why.contains("it is in another region"), "{why}");
    assert!(why.contains("say that it can use GPUs"), "{why}");
    cluster.apply(Command::Teardown(open.framework));

    let capabilities =
        Capabilities { gpu_resources: true, region_aware: true, ..Capabilities::default() };
    let selector = Selector::Region;
    let in_us = Constraint { selector, predicate: Predicate::Equals("us".into()) };
    let constraints = [("us".into(), Constraints::any_of(vec![vec![in_us]]).unwrap())].into();
    let info = FrameworkInfo { capabilities, constraints, ..FrameworkInfo::default() };
    let (us, effects) = cluster.framework("us", info);
    let made = offers(&effects, us);
    assert_eq!(made.len(), 1);
    assert_eq!(made[0].node.hostname, "node3");
    let minimum = Minimum::any_of(vec![amounts(3).amounts]).unwrap();
    let minimums = [("large".into(), minimum)].into();
    let info = FrameworkInfo { capabilities, minimums, ..FrameworkInfo::default() };
    let (large, effects) = cluster.framework("large", info);
    assert_eq!(offers(&effects, large), []);
    let why = cluster.why("large");
    assert!(why.contains("its framework wants at least 3 CPUs"), "{why}");

    let wants = FrameworkInfo { says_wants: true, ..FrameworkInfo::default() };
    let (one, _) = cluster.framework("one", wants);
    let want = Want { name: "t".into(), role: None, request: amounts(1).into() };
    let effects = cluster.apply(Command::Want(one, vec![want]));
    assert_eq!(
        offers(&effects, one)[0].node.hostname,
        "node2",
        "it says what it wants: no GPU is hoarded"
    );
}

fn consumed(cluster: &Cluster, role: &str) -> u64 {
    let roles = &cluster.machine.state().roles;
    roles.get(roles.find(role).unwrap()).consumed().cpus_milli() / 1_000
}

fn set_quota(cluster: &mut Cluster, role: &str, guarantee: u64, limit: u64) -> Vec<Effect> {
    let of = |cpus: u64| amounts(cpus).amounts;
    let quota = Quota { guarantee: of(guarantee), limit: of(limit) };
    cluster.apply(Command::SetQuota(role.into(), Some(quota)))
}

#[test]
fn idle_reserved_resources_count_once_towards_a_limit() {
    let mut cluster = Cluster::new();
    let fixed = [(Tag::of(Reservation::fixed("eng/web")), amounts(3))].into_iter().collect();
    cluster.join(AgentHello { reserved: fixed, ..hello(4) });
    let (small, _) = cluster.join(hello(2));
    set_quota(&mut cluster, "eng", 0, 4);
    assert_eq!((consumed(&cluster, "eng"), consumed(&cluster, "eng/web")), (3, 3));
    // The limit is 4 CPUs, and 3 are reserved. So only one more is offered.
    let (db, effects) = cluster.plain("eng/db");
    let offered = offers(&effects, db);
    let cpus = |offers: &[Arc<OfferMade>]| -> u64 {
        offers.iter().map(|offer| offer.resources.amounts.cpus_milli() / 1_000).sum()
    };
    assert_eq!(cpus(&offered), 1);
    assert_eq!((consumed(&cluster, "eng"), consumed(&cluster, "eng/db")), (4, 1));
    let accept = vec![launch("d", amounts(1))];
    cluster.apply(Command::Accept {
        caller: db,
        offers: vec![offered[0].offer],
        actions: accept.into(),
        refusal: NO_TIME,
    });
    // The limit is reached, but reserved resources are still offered.
    let (web, effects) = cluster.plain("eng/web");
    let offered = offers(&effects, web);
    assert_eq!((cpus(&offered), offered[0].reserved.sum()), (3, amounts(3)));
    let accept = vec![launch("w", amounts(2))];
    cluster.apply(Command::Accept {
        caller: web,
        offers: vec![offered[0].offer],
        actions: accept.into(),
        refusal: NO_TIME,
    });
    assert_eq!((consumed(&cluster, "eng"), consumed(&cluster, "eng/web")), (4, 3), "counted once");
    // An operator's reservation can exceed the limit, and is offered until it is removed.
    let parts = reserved("eng", amounts(2));
    let effects = cluster.apply(Command::Reserve(small, Operation::Reserve(parts.clone())));
    assert_eq!(consumed(&cluster, "eng"), 6);
    assert_eq!(cpus(&offers(&effects, db)) + cpus(&offers(&effects, web)), 2);
    let effects = cluster.apply(Command::Reserve(small, Operation::Unreserve(parts)));
    assert_eq!(consumed(&cluster, "eng"), 4);
    assert_eq!((offers(&effects, db), offers(&effects, web)), (vec![], vec![]));
    // The resources of ended tasks are offered again, and the role's consumption stays the same.
    for (name, again) in [("w", 2), ("d", 1)] {
        let tasks = &cluster.machine.state().tasks.by_handle;
        let task = tasks.values().find(|task| &*task.name == name).unwrap();
        let status = TaskStatus::of("", Some(task.agent), TaskState::Finished, Reason::None);
        let status =
            Command::Status { agent: task.agent, task: task.handle, status: Box::new(status) };
        let effects = cluster.apply(status);
        assert_eq!(cpus(&offers(&effects, db)) + cpus(&offers(&effects, web)), again, "{name}");
        assert_eq!(consumed(&cluster, "eng"), 4);
    }
}

#[test]
fn idle_reserved_resources_count_towards_a_guarantee() {
    let mut cluster = Cluster::new();
    let (node, _) = cluster.join(hello(4));
    set_quota(&mut cluster, "eng", 3, 9);
    let (other, effects) = cluster.plain("other");
    let first = offers(&effects, other);
    let cpus = |offers: &[Arc<OfferMade>]| offers[0].resources.amounts.cpus_milli() / 1_000;
    assert_eq!(cpus(&first), 1, "three are kept for the guarantee");
    let reserve = Operation::Reserve(reserved("eng/web", amounts(2)));
    let effects = cluster.apply(Command::Reserve(node, reserve.clone()));
    assert_eq!(consumed(&cluster, "eng"), 2);
    // Of 4 CPUs, 2 are reserved and 1 is kept for the rest of the guarantee.
    assert_eq!(cpus(&offers(&effects, other)), 1);
    let Operation::Reserve(parts) = reserve else { unreachable!() };
    let effects = cluster.apply(Command::Reserve(node, Operation::Unreserve(parts)));
    assert_eq!((consumed(&cluster, "eng"), cpus(&offers(&effects, other))), (0, 1));
    // The reservations of a removed agent no longer count.
    let reserve = Operation::Reserve(reserved("eng", amounts(3)));
    let effects = cluster.apply(Command::Reserve(node, reserve));
    assert_eq!((consumed(&cluster, "eng"), cpus(&offers(&effects, other))), (3, 1));
    cluster.apply(Command::AgentGone(node));
    assert_eq!(consumed(&cluster, "eng"), 3);
    cluster.now = cluster.now + Settings::default().agent_timeout;
    cluster.apply(Command::Wake);
    assert_eq!(consumed(&cluster, "eng"), 0);
}

#[test]
fn newly_reserved_resources_are_offered_despite_a_long_filter() {
    let mut cluster = Cluster::new();
    cluster.join(hello(4));
    let (db, effects) = cluster.plain("db");
    let offer = offers(&effects, db)[0].offer;
    let own = reserved("db", amounts(1));
    let actions = AcceptActions {
        operations: vec![Operation::Reserve(own.clone())],
        ..AcceptActions::default()
    };
    let refusal = Duration::from_secs(3_600);
    let operate = Command::Accept { caller: db, offers: vec![offer], actions, refusal };
    let made = offers(&cluster.apply(operate), db);
    assert_eq!(made.iter().map(|offer| &offer.reserved).collect::<Vec<_>>(), [&own]);
    // After the reserved part was declined too, it is not offered again.
    let decline = Command::Decline { caller: db, offers: vec![made[0].offer], refusal };
    assert_eq!(offers(&cluster.apply(decline), db), []);
}

#[test]
fn two_new_volumes_with_the_same_id_are_refused() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    cluster.apply(Command::Reserve(agent, Operation::Reserve(reserved("db", disk(9)))));
    let mut two = volume("db", "v", 2);
    let (tag, size) = two.iter().next().map(|(tag, size)| (tag.clone(), size.clone())).unwrap();
    let elsewhere = tag.volume.clone().map(|of| Volume { container_path: "other".into(), ..of });
    two.add(Tag { volume: elsewhere, ..tag }, &size);
    let (refused, _) = cluster.try_apply(Command::Reserve(agent, Operation::Create(two)));
    let exists = Fault::VolumeExists { role: "db".into(), id: "v".into() };
    assert_eq!(refused, Err(Refusal::Reservation(agent, exists)));
}

/// B19: the order was lost with the link, and the next volume of that id showed the old content.
#[test]
fn a_lost_order_to_destroy_a_volume_is_repeated_until_the_agent_confirms_it() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.join(hello(4));
    cluster.apply(Command::Reserve(agent, Operation::Reserve(reserved("db", disk(5)))));
    let create = Command::Reserve(agent, Operation::Create(volume("db", "v", 5)));
    cluster.apply(create.clone());
    let destroy = Operation::Destroy(volume("db", "v", 5));
    let effects = cluster.apply(Command::Reserve(agent, destroy));
    let kept = stored(&effects).pop().unwrap().1;
    let removing = effects.into_iter().find_map(|effect| match effect {
        Effect::Persist(record @ Record::Removing(..)) => Some(record),
        _ => None,
    });
    assert!(cluster.try_apply(create.clone()).0.is_err(), "the old content is still there");

    let mut second = Cluster { machine: Machine::new(Settings::default(), 2), ..Cluster::new() };
    let records = [
        Record::Agent(agent, "node4".into()),
        Record::Reservations(agent, kept),
        removing.unwrap(),
    ];
    second.machine.restore(Time::ZERO, records).unwrap();
    let order =
        Effect::Agent(agent, AgentOrder::DestroyVolume { role: "db".into(), volume: "v".into() });
    let (_, effects) = second.join(AgentHello { agent: Some(agent), ..hello(4) });
    assert!(effects.contains(&order));
    let name = VolumeName { role: "db".into(), id: "v".into() };
    let effects = second.apply(Command::VolumeRemoved(agent, name));
    assert!(effects.contains(&Effect::Persist(Record::Removing(agent, Default::default()))));
    let (_, effects) = second.join(AgentHello { agent: Some(agent), ..hello(4) });
    assert!(!effects.contains(&order));
    second.apply(create);
}
