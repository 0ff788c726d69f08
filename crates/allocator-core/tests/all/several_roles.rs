//! Tests of frameworks with several roles (Mesos' capability MULTI_ROLE).

use crate::cluster::Cluster;
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask, RequestedTask, Want},
    constraint::{Constraint, Constraints, Predicate, Selector},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    frameworks::Framework,
    machine::{Machine, Settings},
    minimum::Minimum,
    quota::{Quota, UNLIMITED},
    record::Record,
    roles::MAX_ROLES,
    seat::{MAX_ROLES_A_FRAMEWORK, MAX_SEATS},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId, TaskHandle},
    reservation::{Reservation, Tag},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const DAY: Duration = Duration::from_secs(86_400);

fn names(roles: &[&str]) -> Vec<String> {
    roles.iter().map(|role| (*role).to_owned()).collect()
}

fn info(roles: &[&str]) -> FrameworkInfo {
    FrameworkInfo { roles: names(roles), failover_timeout: DAY, ..FrameworkInfo::default() }
}

fn cpus(cpus: u64) -> Amounts {
    Amounts::of(cpus * 1_000, cpus * 1_000_000)
}

impl Cluster {
    fn refused(&mut self, command: Command) -> String {
        self.try_apply(command).0.unwrap_err().to_string()
    }

    fn agent(&mut self, name: &str, size: u64) -> (AgentId, Vec<Effect>) {
        let total = cpus(size).into();
        self.join(AgentHello { hostname: name.into(), total, ..AgentHello::default() })
    }

    fn known(&self, caller: Caller) -> &Framework {
        self.machine.state().frameworks.get(&caller.framework).unwrap()
    }

    /// The CPUs that a framework uses or is offered, by role.
    fn held(&self, caller: Caller) -> BTreeMap<String, u64> {
        let state = self.machine.state();
        let seats = state.seats.of(self.known(caller));
        let held = seats.map(|seat| {
            let role = state.roles.get(seat.role).name.to_string();
            (role, seat.held.cpus_milli() / 1_000)
        });
        held.collect()
    }

    fn consumed(&self, role: &str) -> u64 {
        let roles = &self.machine.state().roles;
        roles.get(roles.find(role).unwrap()).held.cpus_milli() / 1_000
    }

    /// Launches one task on these offers. The rest can be offered to the framework again at once.
    fn launch(&mut self, caller: Caller, offers: &[OfferId], name: &str, size: u64) -> Vec<Effect> {
        let launch = RequestedTask {
            name: name.into(),
            request: cpus(size).into(),
            ..RequestedTask::default()
        };
        let command = Command::Accept {
            caller,
            offers: offers.to_vec(),
            actions: vec![launch].into(),
            refusal: Duration::ZERO,
        };
        self.apply(command)
    }
}

fn offers(effects: &[Effect]) -> Vec<Arc<OfferMade>> {
    let made = effects.iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Offers(offers)) => Some(offers.clone()),
        _ => None,
    });
    made.flatten().collect()
}

fn role_and_node(effects: &[Effect]) -> Vec<(String, String)> {
    let made = offers(effects).into_iter();
    let mut all: Vec<_> =
        made.map(|offer| (offer.role.to_string(), offer.node.hostname.clone())).collect();
    all.sort();
    all
}

fn rescinded(effects: &[Effect]) -> usize {
    effects
        .iter()
        .filter(|effect| matches!(effect, Effect::Framework(_, FrameworkEvent::Rescind { .. })))
        .count()
}

fn told(effects: &[Effect], name: &str) -> Option<(TaskState, String)> {
    effects.iter().find_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Update(status)) if status.name == name => {
            Some((status.state, status.message.clone()))
        }
        _ => None,
    })
}

fn launched(effects: &[Effect]) -> (TaskHandle, String) {
    let order = effects.iter().find_map(|effect| match effect {
        Effect::Agent(_, AgentOrder::Launch(order)) => Some((order.handle, order.role.clone())),
        _ => None,
    });
    order.unwrap()
}

#[test]
fn a_framework_gets_the_share_of_each_of_its_configured_roles() {
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetWeights(["a", "b", "c"].map(|role| (role.to_owned(), 1_000)).into()));
    let (both, _) = cluster.subscribe(info(&["a", "b"]), &[]);
    cluster.agent("n0", 4);
    let (_, effects) = cluster.agent("n1", 4);
    assert_eq!(offers(&effects).len(), 1);
    assert_eq!(cluster.held(both), [("a".into(), 4), ("b".into(), 4)].into());
    // With a second framework in role a, role b has the smaller share and comes first.
    cluster.subscribe(info(&["a"]), &[]);
    let (_, effects) = cluster.agent("n2", 4);
    let (_, more) = cluster.agent("n3", 4);
    let roles: Vec<_> = [effects, more].iter().flat_map(|effects| role_and_node(effects)).collect();
    let of_both = cluster.held(both);
    assert_eq!(roles.len(), 2);
    assert_eq!(of_both.values().sum::<u64>(), 12, "{of_both:?} {roles:?}");
    assert_eq!((of_both["b"], cluster.consumed("a")), (8, 8));
}

#[test]
fn offers_for_two_roles_cannot_be_accepted_together() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("n0", 4);
    let half = Quota { guarantee: Amounts::ZERO, limit: cpus(2) };
    for role in ["a", "b"] {
        cluster.apply(Command::SetQuota(role.into(), Some(half)));
    }
    let (both, effects) = cluster.subscribe(info(&["a", "b"]), &[]);
    let made = offers(&effects);
    let ids: Vec<_> = made.iter().map(|offer| offer.offer).collect();
    assert_eq!(role_and_node(&effects), [("a".into(), "n0".into()), ("b".into(), "n0".into())]);
    assert!(made.iter().all(|offer| offer.agent == agent));
    let effects = cluster.launch(both, &ids, "t", 3);
    let (state, why) = told(&effects, "t").unwrap();
    assert_eq!(state, TaskState::Lost);
    assert!(why.contains("different agents or roles"), "{why}");
    // As in Mesos, both offers have ended. Each of the new offers can be accepted alone.
    let made = offers(&effects);
    assert_eq!(made.len(), 2);
    let of_b = made.iter().find(|offer| &*offer.role == "b").unwrap();
    assert_eq!(launched(&cluster.launch(both, &[of_b.offer], "t", 1)).1, "b");
    assert_eq!(cluster.consumed("a"), 2, "offered");
}

#[test]
fn suppress_and_revive_apply_to_single_roles() {
    let mut cluster = Cluster::new();
    let (one, _) = cluster.subscribe(info(&["a", "b"]), &["b"]);
    let (_, effects) = cluster.agent("n0", 1);
    let (_, more) = cluster.agent("n1", 1);
    let roles = [role_and_node(&effects), role_and_node(&more)].concat();
    assert_eq!(roles, [("a".into(), "n0".into()), ("a".into(), "n1".into())]);
    let first = offers(&effects)[0].offer;
    cluster.apply(Command::Decline { caller: one, offers: vec![first], refusal: DAY });
    let effects = cluster.apply(Command::Revive(one, names(&["b"])));
    assert_eq!(role_and_node(&effects), [("b".into(), "n0".into())], "a's filter stands");
    // As in Mesos, existing offers can still be accepted.
    let effects = cluster.apply(Command::Suppress(one, names(&["a"])));
    assert_eq!((rescinded(&effects), offers(&effects).len()), (0, 0));
    let second = offers(&more)[0].offer;
    let effects =
        cluster.apply(Command::Decline { caller: one, offers: vec![second], refusal: DAY });
    assert_eq!(role_and_node(&effects), [("b".into(), "n1".into())]);
    let effects = cluster.apply(Command::Suppress(one, vec![]));
    assert_eq!((rescinded(&effects), offers(&effects).len()), (0, 0));
    assert_eq!(
        cluster.agent("n2", 1).1.iter().filter(|e| matches!(e, Effect::Framework(..))).count(),
        0
    );
    let effects = cluster.apply(Command::Revive(one, vec![]));
    assert_eq!(role_and_node(&effects).len(), 1, "the agent that nobody was offered");
    let why = cluster.refused(Command::Suppress(one, names(&["c"])));
    assert!(why.contains("\"c\" is not one of the framework's roles"), "{why}");
}

#[test]
fn constraints_and_minimums_apply_to_single_roles() {
    let mut cluster = Cluster::new();
    let on = |node: &str| {
        let predicate = Predicate::Equals(node.into());
        Constraints::any_of(vec![vec![Constraint { selector: Selector::Hostname, predicate }]])
    };
    let large = Minimum::any_of(vec![cpus(4)]).unwrap();
    let said = FrameworkInfo {
        constraints: [("a".into(), on("n0").unwrap())].into(),
        minimums: [("b".into(), large)].into(),
        ..info(&["a", "b"])
    };
    let (one, _) = cluster.subscribe(said, &[]);
    for (node, size, role) in [("n0", 2, Some("a")), ("n1", 2, None), ("n2", 4, Some("b"))] {
        let (_, effects) = cluster.agent(node, size);
        let expected: Vec<_> =
            role.map(|role| (role.to_owned(), node.to_owned())).into_iter().collect();
        assert_eq!(role_and_node(&effects), expected, "{node}");
    }
    let why = cluster.machine.state().why(cluster.now, &one.framework.to_string()).unwrap();
    assert!(why.summary.contains("has 2 offers"), "{}", why.summary);
}

#[test]
fn declared_requests_get_offers_for_their_role() {
    let mut cluster = Cluster::new();
    let wants = FrameworkInfo { says_wants: true, ..info(&["a", "b"]) };
    let (one, _) = cluster.subscribe(wants.clone(), &[]);
    let want = |name: &str, role: &str, size| Want {
        name: name.into(),
        role: Some(role.into()),
        request: cpus(size).into(),
    };
    let wanted = vec![want("t", "a", 2), want("u", "b", 1), want("v", "b", 9)];
    cluster.apply(Command::Want(one, wanted));
    let (_, effects) = cluster.agent("n0", 8);
    let made = offers(&effects);
    let of = |role: &str| made.iter().find(|made| *made.role == *role).unwrap();
    assert_eq!(
        (made.len(), of("a").resources.amounts, of("b").resources.amounts),
        (2, cpus(2), cpus(1))
    );
    cluster.launch(one, &[of("a").offer], "t", 2);
    let why = cluster.machine.state().why(cluster.now, "v").unwrap();
    assert!(why.impossible, "{}", why.summary);
    // An added role gets no offers until the framework declares a request for it.
    let more = FrameworkInfo { roles: names(&["a", "b", "c"]), ..wants };
    let effects =
        cluster.apply(Command::UpdateFramework { caller: one, info: more, suppressed: vec![] });
    assert!(offers(&effects).is_empty());
    let effects = cluster.apply(Command::Want(one, vec![want("w", "c", 3)]));
    assert_eq!(
        (role_and_node(&effects), rescinded(&effects)),
        (vec![("c".into(), "n0".into())], 0)
    );
}

#[test]
fn after_a_change_of_roles_tasks_still_count_for_their_old_role() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("n0", 8);
    let (one, effects) = cluster.subscribe(info(&["a"]), &[]);
    let effects = cluster.launch(one, &[offers(&effects)[0].offer], "t", 2);
    let handle = launched(&effects).0;
    assert_eq!(rescinded(&effects), 0);
    assert_eq!(cluster.held(one), [("a".into(), 8)].into());
    let effects = cluster.apply(Command::UpdateFramework {
        caller: one,
        info: info(&["b", "c"]),
        suppressed: names(&["c"]),
    });
    assert_eq!(rescinded(&effects), 1, "the offer for role a");
    assert_eq!(role_and_node(&effects), [("b".into(), "n0".into())]);
    assert!(effects.iter().any(|effect| matches!(
        effect,
        Effect::Persist(Record::Framework(_, info)) if info.roles == names(&["b", "c"])
    )));
    assert_eq!(cluster.held(one), [("b".into(), 6), ("c".into(), 0)].into());
    assert_eq!(cluster.consumed("a"), 2, "the task still counts for its role");
    let all = cluster.machine.state().held_by(cluster.known(one));
    assert_eq!(all.cpus_milli(), 8_000);
    // When the framework has the role again, its old task counts there again.
    cluster.apply(Command::UpdateFramework {
        caller: one,
        info: info(&["b", "a"]),
        suppressed: names(&["a"]),
    });
    assert_eq!(cluster.held(one), [("a".into(), 2), ("b".into(), 6)].into());
    cluster.apply(Command::UpdateFramework { caller: one, info: info(&["b"]), suppressed: vec![] });
    let status = TaskStatus::of("t", None, TaskState::Finished, Reason::None);
    let effects = cluster.apply(Command::Status { agent, task: handle, status: Box::new(status) });
    assert_eq!(told(&effects, "t").unwrap().0, TaskState::Finished);
    assert_eq!((cluster.consumed("a"), cluster.consumed("b")), (0, 8));
}

#[test]
fn an_update_rescinds_only_offers_that_no_longer_match() {
    let mut cluster = Cluster::new();
    cluster.agent("n0", 2);
    cluster.agent("n1", 4);
    let (one, effects) = cluster.subscribe(info(&["a"]), &[]);
    assert_eq!(offers(&effects).len(), 2);
    let minimums: BTreeMap<_, _> = [("a".into(), Minimum::any_of(vec![cpus(4)]).unwrap())].into();
    let wants_more = FrameworkInfo { minimums, ..info(&["a"]) };
    let effects = cluster.apply(Command::UpdateFramework {
        caller: one,
        info: wants_more,
        suppressed: vec![],
    });
    assert_eq!((rescinded(&effects), offers(&effects).len()), (1, 0));
    let effects = cluster.apply(Command::UpdateFramework {
        caller: one,
        info: info(&["a"]),
        suppressed: vec![],
    });
    assert_eq!(role_and_node(&effects), [("a".into(), "n0".into())]);
    let renamed = FrameworkInfo { name: "new".into(), ..info(&["a"]) };
    let effects =
        cluster.apply(Command::UpdateFramework { caller: one, info: renamed, suppressed: vec![] });
    assert_eq!((rescinded(&effects), offers(&effects).len()), (0, 0));
    assert_eq!(cluster.known(one).info.name, "new");
    let root = FrameworkInfo { user: "root".into(), ..info(&["a"]) };
    assert!(
        cluster
            .refused(Command::UpdateFramework { caller: one, info: root, suppressed: vec![] })
            .contains("user")
    );
    let stranger = Caller { session: 99, ..one };
    let why = cluster.refused(Command::UpdateFramework {
        caller: stranger,
        info: info(&["a"]),
        suppressed: vec![],
    });
    assert!(why.contains("newest session"), "{why}");
}

#[test]
fn invalid_sets_of_roles_are_refused() {
    let mut cluster = Cluster::new();
    let mut refused = |info: FrameworkInfo, suppressed: &[&str]| {
        cluster.refused(Command::Subscribe {
            framework: None,
            info,
            suppressed: names(suppressed),
            session: 1,
        })
    };
    assert!(refused(info(&[]), &[]).contains("at least one role"));
    assert!(refused(info(&["a", "a"]), &[]).contains("none twice"));
    assert!(refused(info(&["a", "b c"]), &[]).contains("white space"));
    assert!(refused(info(&["a"]), &["b"]).contains("\"b\" is not one of"));
    let stray =
        FrameworkInfo { minimums: [("x".into(), Minimum::default())].into(), ..info(&["a", "b"]) };
    assert!(refused(stray, &[]).contains("\"x\" is not one of"));
    let many: Vec<_> = (0..=MAX_ROLES_A_FRAMEWORK).map(|at| format!("r{at}")).collect();
    let many = FrameworkInfo { roles: many, ..info(&[]) };
    assert!(refused(many, &[]).contains("at most 250 roles a framework"));
    let (two, _) = cluster.subscribe(info(&["a", "b"]), &[]);
    let want = Want { name: "t".into(), role: None, request: cpus(1).into() };
    assert!(cluster.refused(Command::Want(two, vec![want.clone()])).contains("for which role"));
    let stray = Want { role: Some("c".into()), ..want };
    assert!(cluster.refused(Command::Want(two, vec![stray])).contains("\"c\" is not one of"));
}

#[test]
fn after_a_restart_tasks_count_for_the_role_of_their_launch() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("n0", 8);
    let (one, effects) = cluster.subscribe(info(&["a", "b"]), &["a"]);
    let (handle, role) = launched(&cluster.launch(one, &[offers(&effects)[0].offer], "t", 3));
    assert_eq!(role, "b");
    let mut second = Machine::new(Settings::default(), 2);
    let framework = Record::Framework(one.framework, info(&["a", "b"]).into());
    second.restore(Time::ZERO, [framework, Record::Agent(agent, "n0".into())]).unwrap();
    cluster.machine = second;
    let held = HeldTask {
        handle,
        framework: one.framework,
        name: "t".into(),
        role,
        request: cpus(3).into(),
        reserved: Default::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Default::default(),
    };
    let (agent, total, tasks) = (Some(agent), cpus(8).into(), vec![held]);
    let hello = AgentHello { agent, hostname: "n0".into(), total, tasks, ..Default::default() };
    cluster.apply(Command::AgentHello(hello));
    assert_eq!(cluster.held(one), [("a".into(), 0), ("b".into(), 3)].into());
    let again = Command::Subscribe {
        framework: Some(one.framework),
        info: info(&["a", "b"]),
        suppressed: vec![],
        session: 9,
    };
    let effects = cluster.apply(again);
    assert_eq!(role_and_node(&effects), [("a".into(), "n0".into())], "a holds less");
    assert_eq!(cluster.held(one), [("a".into(), 5), ("b".into(), 3)].into());
}

#[test]
fn the_limit_of_a_role_does_not_affect_the_frameworks_other_role() {
    let mut cluster = Cluster::new();
    let none = Quota { guarantee: Amounts::ZERO, limit: Amounts::ZERO };
    cluster.apply(Command::SetQuota("a".into(), Some(none)));
    let (one, _) = cluster.subscribe(info(&["a", "b"]), &[]);
    let (_, effects) = cluster.agent("n0", 4);
    assert_eq!(role_and_node(&effects), [("b".into(), "n0".into())]);
    cluster.apply(Command::Suppress(one, names(&["b"])));
    let of_b = vec![offers(&effects)[0].offer];
    cluster.apply(Command::Decline { caller: one, offers: of_b, refusal: DAY });
    let why = cluster.machine.state().why(cluster.now, &one.framework.to_string()).unwrap();
    assert!(why.agents[0].2.contains("role a: the limit of role a leaves"), "{why:?}");
    let effects = cluster.apply(Command::SetQuota(
        "a".into(),
        Some(Quota { guarantee: Amounts::ZERO, limit: UNLIMITED }),
    ));
    assert_eq!(role_and_node(&effects), [("a".into(), "n0".into())]);
}

#[test]
fn a_guarantee_met_by_reservations_withholds_nothing_from_other_roles() {
    let mut cluster = Cluster::new();
    let quota = Quota { guarantee: Amounts::of(700, 128_000), limit: UNLIMITED };
    cluster.apply(Command::SetQuota("a".into(), Some(quota)));
    for size in [6, 2, 6] {
        let fixed = Tag::of(Reservation::fixed("a"));
        let part = (fixed, Amounts::of(500, 64_000).into());
        let reserved = [part].into_iter().filter(|_| size == 6).collect();
        let hello = AgentHello { total: cpus(size).into(), reserved, ..Default::default() };
        cluster.apply(Command::AgentHello(hello));
    }
    // `apply` checks after each command that no possible offer is missing.
    let (_, effects) = cluster.subscribe(info(&["a", "b"]), &[]);
    let made = offers(&effects);
    let of = |role: &str| -> u64 {
        let own = made.iter().filter(|offer| &*offer.role == role);
        own.map(|offer| offer.resources.amounts.cpus_milli()).sum()
    };
    assert_eq!(of("a") + of("b"), 14_000, "all there is: a holds more than its guarantee idle");
}

#[test]
fn unused_roles_do_not_count_towards_the_maximum() {
    let mut cluster = Cluster::new();
    cluster.agent("n0", 4);
    cluster.apply(Command::SetRole {
        role: "paid/for".into(),
        weight_milli: Some(2_000),
        opportunistic: None,
        gpu_shares: None,
    });
    let (one, effects) = cluster.subscribe(info(&["runs/here"]), &[]);
    let offer = offers(&effects)[0].offer;
    launched(&cluster.launch(one, &[offer], "t", 1));
    for round in 0..=MAX_ROLES / MAX_ROLES_A_FRAMEWORK {
        let names = (0..MAX_ROLES_A_FRAMEWORK).map(|n| format!("r{round}/{n}"));
        let names: Vec<_> = names.collect();
        let names: Vec<_> = names.iter().map(|name| name.as_str()).collect();
        let (many, _) = cluster.subscribe(info(&names), &[]);
        cluster.apply(Command::Teardown(many.framework));
    }
    let roles = &cluster.machine.state().roles;
    for used in ["paid/for", "paid", "runs/here", "runs"] {
        assert!(roles.find(used).is_some(), "{used} is in use");
    }
    assert!(roles.find("r0/0").is_none() && roles.len() <= MAX_ROLES);
}

#[test]
fn a_guarantee_also_limits_sibling_roles() {
    let mut cluster = Cluster::new();
    let three = Quota { guarantee: cpus(3), limit: UNLIMITED };
    cluster.apply(Command::SetQuota("eng".into(), Some(three)));
    cluster.apply(Command::SetQuota("eng/a".into(), Some(three)));
    let (_, effects) = cluster.agent("n0", 4);
    assert_eq!(offers(&effects).len(), 0);
    let (_, effects) = cluster.subscribe(info(&["eng/b"]), &[]);
    let amounts = |effects: &[Effect]| -> Vec<_> {
        offers(effects).iter().map(|offer| offer.resources.amounts).collect()
    };
    assert_eq!(amounts(&effects), [cpus(1)], "three of four are kept for eng/a");
    let (_, effects) = cluster.subscribe(info(&["eng/a"]), &[]);
    assert_eq!(amounts(&effects), [cpus(3)]);
}

#[test]
fn a_new_quota_rescinds_offers_that_exceed_it() {
    let mut cluster = Cluster::new();
    cluster.agent("n0", 4);
    let (_, effects) = cluster.subscribe(info(&["a"]), &[]);
    assert_eq!(offers(&effects)[0].resources.amounts, cpus(4));
    let quota = |guarantee, limit| Some(Quota { guarantee, limit });
    let effects = cluster.apply(Command::SetQuota("a".into(), quota(Amounts::ZERO, cpus(2))));
    assert_eq!((rescinded(&effects), offers(&effects)[0].resources.amounts), (1, cpus(2)));
    let effects = cluster.apply(Command::SetQuota("b".into(), quota(cpus(3), UNLIMITED)));
    assert_eq!((rescinded(&effects), offers(&effects)[0].resources.amounts), (1, cpus(1)));
}

#[test]
fn several_quotas_or_weights_are_set_together_or_not_at_all() {
    let mut cluster = Cluster::new();
    let guarantee = |size| Some(Quota { guarantee: cpus(size), limit: UNLIMITED });
    let quotas = |pairs: &[(&str, Option<Quota>)], only_if| Command::SetQuotas {
        quotas: pairs.iter().map(|(role, quota)| ((*role).to_owned(), *quota)).collect(),
        only_if,
    };
    // The guarantee of "eng/a" is only valid together with that of "eng", which follows it.
    cluster.apply(quotas(&[("eng/a", guarantee(2)), ("eng", guarantee(3))], Some(false)));
    let of = |cluster: &Cluster, role| {
        let roles = &cluster.machine.state().roles;
        roles.find(role).map_or(0, |slot| roles.get(slot).quota.guarantee.cpus_milli() / 1_000)
    };
    assert_eq!((of(&cluster, "eng"), of(&cluster, "eng/a")), (3, 2));

    let why = cluster.refused(quotas(&[("b", guarantee(1)), ("eng/a", guarantee(4))], None));
    assert!(why.contains("guarantee it more first"), "{why}");
    assert_eq!((of(&cluster, "b"), of(&cluster, "eng/a")), (0, 2), "none of them is set");
    let why = cluster.refused(quotas(&[("b", guarantee(1)), ("eng", guarantee(4))], Some(false)));
    assert!(why.contains("already has a quota"), "{why}");
    assert_eq!(of(&cluster, "b"), 0);
    let why = cluster.refused(quotas(&[("b", None)], Some(true)));
    assert!(why.contains("has no quota"), "{why}");

    cluster.refused(Command::SetWeights(vec![("a".into(), 2_000), ("b".into(), 0)]));
    let weights = |cluster: &Cluster| {
        let roles = cluster.machine.state().roles.iter();
        roles.filter(|(_, role)| role.weight_milli != 1_000).count()
    };
    assert_eq!(weights(&cluster), 0, "none of them is set");
    cluster.apply(Command::SetWeights(vec![("a".into(), 2_000), ("b".into(), 3_000)]));
    assert_eq!(weights(&cluster), 2);
}

#[test]
fn a_role_that_leaves_a_guaranteed_kind_unused_does_not_come_first_for_ever() {
    let mut cluster = Cluster::new();
    let guarantee = Amounts::of(1_000, 0).with_disk(1_000);
    let quota = Quota { guarantee, limit: UNLIMITED };
    cluster.apply(Command::SetQuota("a".into(), Some(quota)));
    cluster.agent("n0", 4);
    let (one, effects) = cluster.subscribe(info(&["a"]), &[]);
    cluster.launch(one, &[offers(&effects)[0].offer], "t", 4);
    cluster.subscribe(info(&["b"]), &[]);
    let (_, effects) = cluster.agent("n1", 4);
    assert_eq!(role_and_node(&effects), [("b".into(), "n1".into())], "b has nothing yet");
}

#[test]
fn guaranteed_cpus_are_offered_to_a_role_that_does_not_come_first() {
    let mut cluster = Cluster::new();
    let quota = Quota { guarantee: Amounts::of(4_000, 1_000_000), limit: UNLIMITED };
    cluster.apply(Command::SetQuota("a".into(), Some(quota)));
    let (_, effects) = cluster.subscribe(info(&["a"]), &[]);
    assert!(offers(&effects).is_empty());
    cluster.subscribe(info(&["b"]), &[]);
    cluster.agent("n0", 2);
    // Role a has its memory, so b comes first. But the CPUs are kept for a.
    let (_, effects) = cluster.agent("n1", 2);
    assert_eq!(role_and_node(&effects), [("a".into(), "n1".into())]);
}

#[test]
fn the_guarantee_of_a_role_brings_those_above_it_forward() {
    let mut cluster = Cluster::new();
    let three = Quota { guarantee: cpus(3), limit: UNLIMITED };
    cluster.apply(Command::SetQuota("eng".into(), Some(three)));
    cluster.agent("n0", 3);
    let (one, effects) = cluster.subscribe(info(&["eng/b"]), &[]);
    cluster.launch(one, &[offers(&effects)[0].offer], "t", 3);
    cluster.subscribe(info(&["eng/a"]), &[]);
    cluster.subscribe(info(&["x"]), &[]);
    cluster.apply(Command::SetQuota("eng/a".into(), Some(three)));
    let (_, effects) = cluster.agent("n1", 3);
    assert_eq!(role_and_node(&effects), [("eng/a".into(), "n1".into())]);
}

#[test]
fn declines_of_many_different_amounts_all_count() {
    let mut cluster = Cluster::new();
    let mut callers = BTreeMap::new();
    for size in 1..=100 {
        let limit = Amounts::of(size * 100, u64::MAX);
        let role = format!("r{size}");
        let quota = Quota { guarantee: Amounts::ZERO, limit };
        cluster.apply(Command::SetQuota(role.clone(), Some(quota)));
        let (caller, _) = cluster.subscribe(info(&[&role]), &[]);
        callers.insert(caller.framework, caller);
    }
    cluster.agent("n0", 10);
    let mut declined = 0;
    let open = |cluster: &Cluster| {
        let offer = cluster.machine.state().offers.iter().next();
        offer.map(|offer| (offer.framework, vec![offer.made.offer]))
    };
    while let Some((framework, offers)) = open(&cluster) {
        let caller = callers[&framework];
        cluster.apply(Command::Decline { caller, offers, refusal: DAY });
        declined += 1;
        assert!(declined <= callers.len(), "a framework is offered again what it declined");
    }
    assert_eq!(declined, callers.len());
}

#[test]
fn a_known_framework_can_subscribe_again_when_no_further_role_has_room() {
    let mut machine = Machine::new(Settings::default(), 1);
    let roles: Vec<_> = (0..MAX_ROLES_A_FRAMEWORK).map(|at| format!("r{at}")).collect();
    let info = FrameworkInfo { roles, failover_timeout: DAY, ..FrameworkInfo::default() };
    let count = MAX_SEATS / MAX_ROLES_A_FRAMEWORK;
    let ids: Vec<_> = (1..=count as u64).map(FrameworkId::from_number).collect();
    let records = ids.iter().map(|id| Record::Framework(*id, info.clone().into()));
    machine.restore(Time::ZERO, records).unwrap();
    let mut subscribe = |framework| {
        let (info, suppressed) = (info.clone(), vec![]);
        let subscribe = Command::Subscribe { framework, info, suppressed, session: 1 };
        machine.decide(Time::ZERO, subscribe, &mut Vec::new())
    };
    assert!(subscribe(None).unwrap_err().to_string().contains("roles of all frameworks"));
    subscribe(Some(ids[0])).unwrap();
}

#[test]
fn a_role_that_is_guaranteed_only_gpus_waits_in_turn() {
    let gpus = Quota { guarantee: Amounts::ZERO.with_gpus(1_000), limit: UNLIMITED };
    let four = Quota { guarantee: Amounts::of(4_000, 0), limit: UNLIMITED };
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetQuota("a".into(), Some(gpus)));
    cluster.apply(Command::SetQuota("b".into(), Some(four)));
    cluster.subscribe(info(&["a"]), &[]);
    cluster.subscribe(info(&["b"]), &[]);
    let (_, effects) = cluster.agent("n0", 4);
    assert_eq!(role_and_node(&effects), [("b".into(), "n0".into())]);

    // Nor does it have everything for ever because there are no GPUs.
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetQuota("a".into(), Some(gpus)));
    cluster.agent("n0", 4);
    let (one, effects) = cluster.subscribe(info(&["a"]), &[]);
    cluster.launch(one, &[offers(&effects)[0].offer], "t", 4);
    cluster.subscribe(info(&["b"]), &[]);
    let (_, effects) = cluster.agent("n1", 4);
    assert_eq!(role_and_node(&effects), [("b".into(), "n1".into())]);
}
