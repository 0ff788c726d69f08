//! Tests with directories in place of cgroups, and with real ones in [`headroom_cgroups`].

use super::*;
use headroom_agent_core::owners::OwnerKind;
use std::{collections::BTreeSet, fs};

#[test]
fn services_are_found_and_own_cgroups_are_not() {
    let root = tempfile::tempdir().expect("a directory");
    for path in [
        "system.slice/nginx.service/worker",
        "system.slice/cron.service",
        "user.slice/user-0.slice/session-1.scope",
        "headroom/guaranteed/task",
        "headroom-revocable/task",
        "a b",
    ] {
        fs::create_dir_all(root.path().join(path)).expect("made");
    }
    let own = ["headroom".to_owned(), "headroom-revocable".to_owned()];
    let found = search(root.path(), &own, |_| true);
    let owners: BTreeSet<_> = found.iter().map(|one| (one.owner.kind, &*one.owner.name)).collect();
    let expected = [
        (OwnerKind::Service, "nginx"),
        (OwnerKind::Service, "cron"),
        (OwnerKind::Login, "0"),
        (OwnerKind::Other, "a b"),
    ];
    assert_eq!(owners, BTreeSet::from(expected));
}

/// A cgroup a hundred deep, and thousands beside each other.
#[test]
fn deep_and_wide_trees_are_searched() {
    let root = tempfile::tempdir().expect("a directory");
    let deep = root.path().join("deep").join(["x"; 100].join("/"));
    fs::create_dir_all(deep).expect("made");
    (0..1_200)
        .for_each(|n| fs::create_dir(root.path().join(format!("{n}.service"))).expect("made"));
    assert_eq!(search(root.path(), &[], |_| true).len(), 1_201);
}

#[test]
fn small_owners_have_one_row_together() {
    let row = |name: &str, cpus, memory_mib| wire::Owner {
        name: name.to_owned(),
        usage: Some(wire::Usage { cpus: Some(cpus), memory_mib: Some(memory_mib) }),
        wait_ms: Some(1.0),
        ..Default::default()
    };
    assert!(is_large(&row("busy", 0.1, 0.0)) && is_large(&row("idle", 0.0, 100.0)));
    assert!(!is_large(&row("small", 0.001, 1.0)));
    let rows = [row("a", 0.001, 1.0), row("b", 0.002, 2.0)];
    let sum = owner_meter::sum(&rows).expect("a row");
    assert_eq!((&*sum.name, sum.wait_ms), ("2 others", Some(2.0)));
    assert_eq!(sum.usage.and_then(|usage| usage.memory_mib), Some(3.0));
    assert_eq!(owner_meter::sum(&rows[..1]).as_ref(), rows.first(), "one has its own name");
}
