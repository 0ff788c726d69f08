//! Who may do what, without any file and with Mesos' rules.

use super::*;

const OPERATE: Action<'_> = Action::Operate(Act::DrainAgents, Object::All);
const ALICE: Account<'_> = Account { name: "1000", uid: Some(1000) };
const ROOT: Account<'_> = Account { name: "+0", uid: Some(0) };
const NOBODY: Account<'_> = Account { name: "ghost", uid: None };

fn user(uid: u32, name: &str) -> Principal {
    Principal::User(User { uid, name: name.to_owned(), ..User::default() })
}

fn owner<'a>(user: Account<'a>, principal: &'a str) -> Owner<'a> {
    Owner { user, principal, lineage: Default::default() }
}

fn every_action() -> [Action<'static>; 8] {
    [
        Action::ViewCluster,
        Action::RunAs(ALICE),
        Action::UseDocker { has_socket: true },
        Action::Own(Thing::Task("web"), owner(ALICE, "")),
        OPERATE,
        Action::RunAs(ROOT),
        Action::RunAs(NOBODY),
        Action::Own(Thing::Framework("db"), owner(ROOT, "")),
    ]
}

#[test]
fn operators_may_do_everything_and_unknown_callers_only_view() {
    for action in every_action() {
        assert_eq!(Principal::Operator.may(action), Ok(()));
        assert_eq!(Principal::Unknown.may(action).is_ok(), action == Action::ViewCluster);
    }
}

#[test]
fn a_user_acts_for_themselves_alone_whatever_the_user_is_called() {
    let alice = user(1000, "alice");
    let allowed = every_action().map(|action| alice.may(action).is_ok());
    assert_eq!(allowed, [true, true, true, true, false, false, false, false]);
    assert!(alice.may(Action::UseDocker { has_socket: false }).is_err());
    assert!(alice.may(Action::Mount).is_err());
    let refused = alice.may(Action::RunAs(ROOT)).expect_err("a refusal").to_string();
    assert!(refused.starts_with("alice may run tasks only as alice, not as +0: "), "{refused}");
}

#[test]
fn a_task_of_root_runs_others_as_root_and_operates_nothing() {
    let task = user(0, "root");
    assert_eq!(task.may(Action::RunAs(ROOT)), Ok(()));
    assert_eq!(task.may(OPERATE), Err(Denied::NotOperator));
    assert!(task.may(Action::RunAs(ALICE)).is_err());
}

#[test]
fn a_person_may_do_what_was_granted_and_is_told_how_to_get_more() {
    let list = |name: &str| vec![name.to_owned()];
    let grant = Grant { roles: list("eng"), users: list("1000"), ..Grant::default() };
    let named = |grant| {
        Principal::Named(Arc::new(Named {
            name: "spark".to_owned(),
            grant,
            acls: None,
            scope: None,
        }))
    };
    let spark = named(grant.clone());
    let own = Action::Own(Thing::Task("a"), owner(ROOT, "spark"));
    for allowed in [Action::ViewCluster, Action::UseRole("eng/web"), Action::RunAs(ALICE), own] {
        assert_eq!(spark.may(allowed), Ok(()), "{allowed:?}");
    }
    let others = Action::Own(Thing::Task("a"), owner(ALICE, "flink"));
    let docker = Action::UseDocker { has_socket: true };
    let denied = [OPERATE, Action::UseRole("ops"), Action::RunAs(ROOT), Action::Mount, docker];
    for denied in denied.into_iter().chain([Action::Link, others]) {
        let words = spark.may(denied).expect_err("a refusal").to_string();
        assert!(words.contains("spark"), "{words}");
    }
    assert_eq!(named(Grant { docker: true, ..grant.clone() }).may(docker), Ok(()));
    let all = named(Grant { operator: true, ..grant });
    assert!(every_action().into_iter().all(|action| all.may(action).is_ok()));
}

#[test]
fn a_node_only_connects_its_agent_and_nobody_does_nothing() {
    let node = Principal::Node("print".to_owned());
    assert_eq!(node.may(Action::Link), Ok(()));
    assert!(every_action().into_iter().all(|action| node.may(action) == Err(Denied::Node)));
    assert!(every_action().into_iter().all(|action| Principal::Nobody.may(action).is_err()));
}

#[test]
fn a_granted_user_operates_but_no_task_of_theirs_does() {
    let grant = Grant { operator: true, ..Grant::default() };
    let alice = User { uid: 1000, name: "alice".to_owned(), grant, ..User::default() };
    let task = Principal::User(User { is_task: true, ..alice.clone() });
    assert!(
        every_action().into_iter().all(|action| Principal::User(alice.clone()).may(action).is_ok())
    );
    assert_eq!(task.may(OPERATE), Err(Denied::NotOperator));
    assert!(task.may(Action::RunAs(ROOT)).is_err());
    let users = vec!["spark".to_owned()];
    let grant = Grant { docker: true, users, ..Grant::default() };
    let alice = Principal::User(User { grant, ..alice });
    let spark = Account { name: "spark", uid: None };
    for allowed in [Action::Mount, Action::UseDocker { has_socket: false }, Action::RunAs(spark)] {
        assert_eq!(alice.may(allowed), Ok(()), "{allowed:?}");
    }
}

fn ruled(name: &str, rules: &str) -> Principal {
    let acls = Some(Arc::new(serde_json::from_str(rules).expect("rules")));
    Principal::Named(Arc::new(Named { name: name.to_owned(), acls, ..Named::default() }))
}

#[test]
fn a_principal_of_mesos_may_do_what_its_rules_allow() {
    let rules = r#"{"permissive": false,
        "register_frameworks": [{"principals": {"values": ["spark"]}, "roles": {"values": ["eng/%"]}}],
        "run_tasks": [{"principals": {"type": "ANY"}, "users": {"values": ["1000"]}}],
        "teardown_frameworks": [{"principals": {"values": ["ops"]}, "framework_principals": {"type": "ANY"}}],
        "drain_agents": [{"principals": {"values": ["ops"]}, "agents": {"type": "ANY"}}]}"#;
    let (spark, ops, nobody) = (ruled("spark", rules), ruled("ops", rules), ruled("", rules));
    let of_spark = Action::Own(Thing::Framework("f"), owner(ROOT, "spark"));
    let of_nobody = Action::Own(Thing::Framework("f"), owner(ROOT, ""));
    for (action, allowed) in [
        (Action::UseRole("eng/web"), [true, false, false]),
        (Action::UseRole("eng"), [false, false, false]),
        (Action::RunAs(ALICE), [true, true, true]),
        (Action::RunAs(ROOT), [false, false, false]),
        (Action::UseDocker { has_socket: true }, [false, false, false]),
        (of_spark, [true, true, false]),
        (of_nobody, [false, true, false]),
        (OPERATE, [false, true, false]),
        (Action::Admit, [false, false, false]),
        (Action::ViewCluster, [true, true, true]),
    ] {
        let are = [&spark, &ops, &nobody].map(|caller| caller.may(action).is_ok());
        assert_eq!(are, allowed, "{action:?}");
    }
    let refused = spark.may(Action::RunAs(ROOT)).expect_err("a refusal").to_string();
    assert!(refused.contains("run_tasks") && refused.contains("spark"), "{refused}");
}

#[test]
fn rules_close_roles_to_users_of_the_machine() {
    let rules = r#"{"register_frameworks": [
        {"principals": {"values": ["spark"]}, "roles": {"values": ["prod"]}},
        {"principals": {"type": "NONE"}, "roles": {"values": ["prod"]}}]}"#;
    let acls = Some(Arc::new(serde_json::from_str(rules).expect("rules")));
    let alice = User { uid: 1000, acls, ..User::default() };
    let may = |user: &User, role| Principal::User(user.clone()).may(Action::UseRole(role)).is_ok();
    assert!(!may(&alice, "prod") && may(&alice, "test"));
    let grant = Grant { roles: vec!["prod".to_owned()], ..Grant::default() };
    assert!(may(&User { grant, ..alice }, "prod"));
}

#[test]
fn a_confined_task_needs_the_rights_of_both_its_user_and_its_launcher() {
    let task = |launcher: Named| {
        let (name, launcher) = ("alice".to_owned(), Some(Arc::new(launcher)));
        Principal::User(User { uid: 1000, name, is_task: true, launcher, ..User::default() })
    };
    let (roles, users) = (vec!["eng".to_owned()], vec!["alice".to_owned(), "bob".to_owned()]);
    let grant = Grant { roles, users, ..Grant::default() };
    let of_spark = task(Named { name: "spark".to_owned(), grant, acls: None, scope: None });
    let alice = Account { name: "alice", uid: Some(1000) };
    let bob = Account { name: "bob", uid: Some(1001) };
    let own = |user, principal| {
        Action::Own(Thing::Task("t"), Owner { user, principal, lineage: Default::default() })
    };
    let allowed = [Action::UseRole("eng"), Action::RunAs(alice), own(alice, "spark")];
    let refused = [
        Action::UseRole("prod"),
        Action::See,
        Action::UseDocker { has_socket: true },
        Action::RunAs(bob),
        own(alice, ""),
        own(bob, "spark"),
    ];
    assert!(allowed.iter().all(|action| of_spark.may(*action).is_ok()));
    assert!(refused.iter().all(|action| of_spark.may(*action).is_err()));
    let of_nobody = task(Named::default());
    assert!(allowed.iter().all(|action| of_nobody.may(*action) == Err(Denied::NoLauncher)));
}
