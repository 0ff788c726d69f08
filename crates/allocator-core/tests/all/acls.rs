//! Mesos' rules: its documented examples, written anew, and random rules against a slow evaluator.

use headroom_authorization::acls::{Acls, Act, Entity, Rule};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Asks for a principal (none: `-`) and an object (none: `-`).
fn allow(rules: &str, act: Act, principal: &str, object: &str) -> bool {
    let acls: Acls = serde_json::from_str(rules).expect("rules");
    let given = |text| Some(text).filter(|text| *text != "-");
    acls.allow(given(principal), act, given(object))
}

/// For each example: what is asked, and whether it is allowed.
#[test]
fn the_documented_examples_mean_here_what_they_mean_in_mesos() {
    use Act::{
        DestroyVolumes, GetEndpoints, RegisterFrameworks, ReserveResources, RunTasks,
        TeardownFrameworks, UpdateQuotas,
    };
    let only_foo_in_analytics = r#"{"register_frameworks": [
        {"principals": {"values": ["foo"]}, "roles": {"values": ["analytics"]}},
        {"principals": {"type": "NONE"}, "roles": {"values": ["analytics"]}}]}"#;
    let foo_in_two_roles = r#"{"register_frameworks": [
        {"principals": {"values": ["foo"]}, "roles": {"values": ["analytics", "ads"]}},
        {"principals": {"values": ["foo"]}, "roles": {"type": "NONE"}}]}"#;
    let foo_alone = r#"{"permissive": false, "register_frameworks": [
        {"principals": {"values": ["foo"]}, "roles": {"values": ["analytics"]}}]}"#;
    let two_users = r#"{"permissive": false, "run_tasks": [
        {"principals": {"type": "ANY"}, "users": {"values": ["guest", "bar"]}}]}"#;
    let nobody_as_root = r#"{"run_tasks": [
        {"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}"#;
    let wrong_order = r#"{"teardown_frameworks": [
        {"principals": {"type": "NONE"}, "framework_principals": {"type": "ANY"}},
        {"principals": {"values": ["admin"]}, "framework_principals": {"type": "ANY"}}]}"#;
    let right_order = r#"{"teardown_frameworks": [
        {"principals": {"values": ["admin"]}, "framework_principals": {"type": "ANY"}},
        {"principals": {"type": "NONE"}, "framework_principals": {"type": "ANY"}}]}"#;
    let foo_reserves_nothing = r#"{"reserve_resources": [
        {"principals": {"values": ["foo"]}, "roles": {"type": "NONE"}}]}"#;
    let own_volumes = r#"{"permissive": false, "destroy_volumes": [
        {"principals": {"values": ["foo"]}, "creator_principals": {"values": ["foo", "bar"]}},
        {"principals": {"values": ["bar"]}, "creator_principals": {"values": ["bar"]}}]}"#;
    let quotas = r#"{"permissive": false, "update_quotas": [
        {"principals": {"values": ["ops"]}, "roles": {"type": "ANY"}},
        {"principals": {"values": ["foo"]}, "roles": {"values": ["foo-role"]}}]}"#;
    let endpoints = r#"{"permissive": false, "get_endpoints": [
        {"principals": {"values": ["ops"]}, "paths": {"type": "ANY"}},
        {"principals": {"values": ["foo"]}, "paths": {"values": ["/logging/toggle"]}}]}"#;
    for (rules, act, principal, object, allowed) in [
        (only_foo_in_analytics, RegisterFrameworks, "foo", "analytics", true),
        (only_foo_in_analytics, RegisterFrameworks, "bar", "analytics", false),
        (only_foo_in_analytics, RegisterFrameworks, "-", "analytics", false),
        (only_foo_in_analytics, RegisterFrameworks, "bar", "ads", true),
        (foo_in_two_roles, RegisterFrameworks, "foo", "ads", true),
        (foo_in_two_roles, RegisterFrameworks, "foo", "other", false),
        (foo_in_two_roles, RegisterFrameworks, "-", "other", true),
        (foo_alone, RegisterFrameworks, "foo", "analytics", true),
        (foo_alone, RegisterFrameworks, "foo", "*", false),
        (foo_alone, RegisterFrameworks, "-", "analytics", false),
        (two_users, RunTasks, "x", "guest", true),
        (two_users, RunTasks, "-", "bar", true),
        (two_users, RunTasks, "x", "root", false),
        (nobody_as_root, RunTasks, "foo", "root", false),
        (nobody_as_root, RunTasks, "-", "root", false),
        (nobody_as_root, RunTasks, "-", "alice", true),
        (wrong_order, TeardownFrameworks, "admin", "foo", false),
        (right_order, TeardownFrameworks, "admin", "foo", true),
        (right_order, TeardownFrameworks, "foo", "foo", false),
        (foo_reserves_nothing, ReserveResources, "foo", "prod", false),
        (foo_reserves_nothing, ReserveResources, "bar", "prod", true),
        (own_volumes, DestroyVolumes, "foo", "bar", true),
        (own_volumes, DestroyVolumes, "bar", "foo", false),
        (quotas, UpdateQuotas, "ops", "-", true),
        (quotas, UpdateQuotas, "foo", "foo-role", true),
        (quotas, UpdateQuotas, "foo", "-", false),
        (endpoints, GetEndpoints, "foo", "/logging/toggle", true),
        (endpoints, GetEndpoints, "foo", "/files/debug", false),
    ] {
        assert_eq!(
            allow(rules, act, principal, object),
            allowed,
            "{principal} {object} in {rules}"
        );
    }
}

#[test]
fn roles_below_another_one_are_named_together() {
    let rules = r#"{"permissive": false, "register_frameworks": [
        {"principals": {"type": "ANY"}, "roles": {"values": ["eng/%", "ops"]}}]}"#;
    for (role, allowed) in
        [("eng/web", true), ("eng/web/a", true), ("eng", false), ("engine/x", false), ("ops", true)]
    {
        assert_eq!(allow(rules, Act::RegisterFrameworks, "a", role), allowed, "{role}");
    }
}

#[test]
fn mistakes_are_named_with_their_place_and_the_way_to_fix_them() {
    for (rules, line, words) in [
        ("{\"run_task\": []}", 1, "write \"run_tasks\""),
        ("{\n\"abc\": []}", 2, "correct it, or leave it out"),
        (
            "{\"run_tasks\": [\n{\"principals\": {\"type\": \"admin\"}}]}",
            2,
            "{\"values\": [\"admin\"]}",
        ),
        ("{\"run_tasks\": [{\"principals\": {\"type\": \"ANY\"}}]}", 1, "lacks \"users\""),
        (
            "{\"run_tasks\": [{\"roles\": {\"type\": \"ANY\"}}]}",
            1,
            "it has \"principals\" and \"users\"",
        ),
        ("{\"run_tasks\": {}}", 1, "a list of rules in [ ]"),
        ("{\"permissive\": 1}", 1, "boolean"),
        ("[]", 1, "an object"),
    ] {
        let fault = serde_json::from_str::<Acls>(rules).expect_err(rules);
        assert!(fault.to_string().contains(words) && fault.line() == line, "{rules}: {fault}");
    }
    let idle = r#"{"prune_images": [{"principals": {"type": "ANY"}, "images": {"type": "ANY"}}]}"#;
    let acls: Acls = serde_json::from_str(idle).expect("rules");
    assert_eq!(acls.idle, ["prune_images"]);
}

const NAMES: [&str; 3] = ["a", "b", "c"];
const ROLES: [&str; 5] = ["x", "x/y", "x/y/z", "xy", "y"];
const PATTERNS: [&str; 7] = ["x", "x/y", "x/y/z", "xy", "y", "x/%", "x/y/%"];

fn entity(names: &'static [&'static str]) -> impl Strategy<Value = Entity> {
    let some = proptest::sample::subsequence(names, 0..=names.len());
    prop_oneof![
        1 => Just(Entity::Any),
        1 => Just(Entity::None),
        4 => some.prop_map(|some| Entity::Some(some.into_iter().map(str::to_owned).collect())),
    ]
}

/// Writes down every question, and then answers them by the rules from the last to the first, so that the
/// first one has the last word.
fn answers(
    rules: &[Rule],
    permissive: bool,
) -> BTreeMap<(Option<&'static str>, Option<&'static str>), bool> {
    let with_none = |names: &[&'static str]| {
        names.iter().map(|name| Some(*name)).chain([None]).collect::<Vec<_>>()
    };
    let (callers, roles) = (with_none(&NAMES), with_none(&ROLES));
    let questions = callers.iter().flat_map(|caller| roles.iter().map(|role| (*caller, *role)));
    let mut answers: BTreeMap<_, _> = questions.map(|question| (question, permissive)).collect();
    for rule in rules.iter().rev() {
        for ((caller, role), answer) in &mut answers {
            let names_caller = match &rule.principals {
                Entity::Any | Entity::None => true,
                Entity::Some(names) => names.iter().any(|name| Some(name.as_str()) == *caller),
            };
            let names_role = match &rule.objects {
                Entity::Any | Entity::None => true,
                Entity::Some(patterns) => role.is_some_and(|role| {
                    patterns.iter().any(|pattern| match pattern.as_str() {
                        "x/%" => ["x/y", "x/y/z"].contains(&role),
                        "x/y/%" => role == "x/y/z",
                        pattern => pattern == role,
                    })
                }),
            };
            if names_caller && names_role {
                *answer = rule.principals != Entity::None && rule.objects != Entity::None;
            }
        }
    }
    answers
}

proptest! {
    #[test]
    fn random_rules_give_the_answers_of_the_slow_evaluator(
        rules in prop::collection::vec((entity(&NAMES), entity(&PATTERNS)), 0..6),
        permissive: bool,
    ) {
        let rules = rules.into_iter().map(|(principals, objects)| Rule { principals, objects });
        let rules: Vec<_> = rules.collect();
        let expected = answers(&rules, permissive);
        let act = Act::RegisterFrameworks;
        let acls = Acls { permissive, rules: [(act, rules)].into(), ..Acls::default() };
        for ((caller, role), answer) in &expected {
            prop_assert_eq!(acls.allow(*caller, act, *role), *answer, "{:?} {:?}", caller, role);
            // Whoever may do it to something is let in, and who may do it to all may do it to each.
            prop_assert!(!answer || acls.allow_some(*caller, act), "{:?} {:?}", caller, role);
            prop_assert!(*answer || !acls.allow_all(*caller, act), "{:?} {:?}", caller, role);
        }
    }
}
