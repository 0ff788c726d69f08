//! Cpusets against the running kernel, with the cgroup version that it has.

use headroom_test_support::skip;
use std::process::Child;

use nix::{
    sched::{CpuSet, sched_setaffinity},
    unistd::Pid,
};

use super::*;
use crate::kernel_tests::{Own, spawn_in, wait};
use crate::{Class, ContainerCgroup};

fn sleeper(own: &Own, class: Class, id: &str) -> (ContainerCgroup, Child) {
    let container = own.0.container(class, id).expect("a container");
    let child = spawn_in(&container, "exec sleep 1000");
    let name = format!("/proc/{}/comm", child.id());
    assert!(wait(|| fs::read_to_string(&name).is_ok_and(|name| name == "sleep\n")));
    (container, child)
}

fn pid(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

/// Puts the process where Docker would on cgroup v1: into a cpuset inside that of its container.
fn nest(own: &Own, container: &ContainerCgroup, child: &Child) {
    if let Ok(Mount::V1(mount)) = own.0.hierarchy.cpusets() {
        let name = format!("{}/docker", container.name());
        create_v1(mount, &name).expect("a cpuset");
        fs::write(mount.join(name).join("cgroup.procs"), child.id().to_string()).expect("moved");
    }
}

#[test]
fn only_lent_tasks_are_confined_until_they_are_promoted_or_released() {
    let Some(own) = Own::any() else { return };
    let all = cpu_list::allowed(Pid::from_raw(0));
    if let Some(reason) = own.0.hierarchy.why_no_cpusets().or((all.len() < 2).then_some("one CPU"))
    {
        return skip!("{reason}");
    }
    let [first, last] = [all.first(), all.last()].map(|cpu| Cpus::from_iter(cpu.copied()));
    let (_, pinned) = sleeper(&own, Class::Guaranteed, "pinned");
    let mut only = CpuSet::new();
    first.iter().for_each(|cpu| only.set(*cpu as usize).expect("a CPU"));
    sched_setaffinity(pid(&pinned), &only).expect("pinned");
    let (_, plain) = sleeper(&own, Class::Revocable, "plain");
    let (container, nested) = sleeper(&own, Class::Revocable, "nested");
    nest(&own, &container, &nested);
    let allowed = |children: [&Child; 3]| children.map(|child| cpu_list::allowed(pid(child)));

    for cpus in [&first, &last] {
        own.0.confine_lent(cpus, &all).expect("confined");
        assert_eq!(allowed([&plain, &nested, &pinned]).each_ref(), [cpus, cpus, &first]);
    }
    let (_, late) = sleeper(&own, Class::Revocable, "late");
    let promoted = own.0.container(Class::Guaranteed, "nested").expect("a container");
    container.move_all(&promoted).expect("promoted");
    own.0.confine_lent(&last, &all).expect("confined");
    assert_eq!(allowed([&plain, &nested, &late]).each_ref(), [&last, &all, &last]);

    let next_agent = Tree::open(&own.0.hierarchy, own.0.parent()).expect("the tree");
    next_agent.release_lent_cpus(&all).expect("released");
    assert_eq!(allowed([&plain, &late, &pinned]).each_ref(), [&all, &all, &first]);
    for mut child in [pinned, plain, nested, late] {
        child.kill().and_then(|()| child.wait()).expect("killed");
    }
}

#[test]
fn an_operators_cpus_bound_the_limit_and_come_back() {
    let Some(own) = Own::any() else { return };
    let Ok(Mount::V2(mount)) = own.0.hierarchy.cpusets() else {
        return skip!("needs cpusets on cgroup v2");
    };
    let (all, dir) = (cpu_list::allowed(Pid::from_raw(0)), mount.join(own.0.revocable().name()));
    let first = Cpus::from_iter(all.first().copied());
    enable(mount, "cpuset").and_then(|()| set(&dir, &first)).expect("the operator's CPUs");
    own.0.release_lent_cpus(&all).and_then(|()| own.0.confine_lent(&all, &all)).expect("confined");
    assert_eq!(get(&dir).expect("CPUs"), first);
    own.0.release_lent_cpus(&all).expect("released");
    assert_eq!(get(&dir).expect("CPUs"), first);
}

#[test]
fn the_controller_is_enabled_only_where_that_keeps_affinities() {
    assert!(["6.2.0", "6.12.43+deb13-amd64", "7.0-rc1"].into_iter().all(is_harmless_to_enable));
    assert!(!["6.1.0-37-amd64", "5.15.0", "6", ""].into_iter().any(is_harmless_to_enable));
}
