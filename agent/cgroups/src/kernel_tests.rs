//! Control groups against the running kernel, and the v2 writes against fixture directories.

mod memory;

use headroom_test_support::skip;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::*;

static COUNTER: AtomicU32 = AtomicU32::new(0);

/// A tree of the test's own on this machine, removed with everything in it.
pub(super) struct Own(pub(super) Tree);

impl Own {
    fn new(change: impl Fn(Hierarchy) -> Option<Hierarchy>) -> Option<Own> {
        if !headroom_test_support::is_privileged() {
            return None;
        }
        let unique = COUNTER.fetch_add(1, Ordering::Relaxed);
        let parent = format!("headroom-test-{}-u{unique}", std::process::id());
        let hierarchy = change(Hierarchy::detect().expect("cgroups"))?;
        Some(Own(Tree::create(&hierarchy, &parent).expect("tree")))
    }

    /// The machine as an old v1 host would offer it.
    fn v1() -> Option<Own> {
        let freezer = PathBuf::from("/sys/fs/cgroup/freezer");
        Own::new(|found| {
            let v1 = found.mode() != Mode::V2 && freezer.join("cgroup.procs").exists();
            if !v1 {
                println!("not tried as a v1 host would have it: there is no v1 freezer");
            }
            v1.then(|| found.without_unified(Some(freezer.clone())))
        })
    }

    pub(super) fn any() -> Option<Own> {
        Own::new(Some)
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        for slice in [self.0.revocable(), self.0.guaranteed()] {
            let _ = slice.thaw();
            let _ = slice.kill_all(Duration::from_secs(5));
        }
        self.0.remove().expect("the test's groups are removed");
    }
}

/// A child of the test that joins `group` before it executes `line`.
pub(super) fn spawn_in(group: &Group, line: &str) -> Child {
    let joins: String = group
        .procs_files()
        .iter()
        .map(|file| format!("echo 0 > '{}' && ", file.display()))
        .collect();
    Command::new("/bin/sh").arg("-c").arg(format!("{joins}{line}")).spawn().expect("spawn")
}

pub(super) fn wait(mut done: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + Duration::from_secs(180);
    while Instant::now() < deadline {
        if done() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    false
}

fn knob_of(group: &Group, controller: Controller, file: &str) -> String {
    let path = group.dir(controller).expect("controller").path.join(file);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display())).trim().into()
}

#[test]
fn a_tree_is_made_once_adopted_and_removed() {
    let Some(own) = Own::any() else { return };
    let tree = &own.0;
    let again = Tree::create(tree.hierarchy(), tree.parent()).expect("adopted");
    assert_eq!(again.absences(), tree.absences());
    let container = tree.container(Class::Revocable, "c1").expect("container");
    assert!(again.open_existing(Class::Revocable, "c1").expect("open").exists());
    assert!(!again.open_existing(Class::Guaranteed, "c1").expect("open").exists());
    assert_eq!(tree.ids(Class::Revocable).expect("ids"), ["c1"]);
    assert_ne!(
        container.inode(Controller::Cpu).expect("inode"),
        tree.revocable().inode(Controller::Cpu).expect("inode")
    );
    assert!(container.inode(Controller::Io).expect("inode") > 0);
    for bad in ["", "..", "a/b", "cgroup.procs"] {
        assert!(matches!(tree.container(Class::Revocable, bad), Err(CgroupError::Name { .. })));
    }
    let nested = container.distinct_dirs()[0].join("made-by-the-task");
    fs::create_dir(nested).expect("nested");
    container.remove().expect("remove");
    assert!(!container.distinct_dirs().iter().any(|dir| dir.exists()));
    container.remove().expect("removed twice");
}

#[test]
fn a_group_with_nested_groups_and_forking_processes_is_emptied() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let container = own.0.container(Class::Guaranteed, "c1").expect("container");
        container.set_pids_limit(Some(64)).expect("pids limit");
        let dir = container.distinct_dirs()[0].join("nested");
        fs::create_dir(&dir).expect("nested");
        let line = format!(
            "echo 0 > '{}/cgroup.procs'; (while :; do sleep 0.01; done) & exec sleep 1000",
            dir.display()
        );
        let mut child = spawn_in(&container, &line);
        assert!(wait(|| container.procs().is_ok_and(|pids| pids.len() >= 3)));
        container.kill_all().expect("kill");
        assert!(container.procs().expect("procs").is_empty());
        child.wait().expect("reap");
        container.remove().expect("remove");
    }
}

#[test]
fn groups_that_can_only_be_read_are_not_used() {
    if !headroom_test_support::is_privileged() {
        return;
    }
    let dir = tempfile::tempdir().expect("temp dir");
    let bind = |flags| mount(Some(dir.path()), dir.path(), None::<&str>, flags, None::<&str>);
    if let Err(e) = bind(MsFlags::MS_BIND) {
        return skip!("nothing can be mounted: {e}");
    }
    let line = format!("32 31 0:29 / {} rw - cgroup cgroup rw,cpu,memory", dir.path().display());
    let hierarchy = Hierarchy::from_mountinfo(&line).expect("v1");
    let first = Tree::create(&hierarchy, "headroom").map(|tree| tree.controllers());
    let locked = bind(MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY);
    let second = Tree::create(&hierarchy, "headroom").map(|tree| tree.controllers());
    umount2(dir.path(), MntFlags::MNT_DETACH).expect("unmounted");
    locked.expect("read-only");
    assert_eq!(first.expect("a tree"), [Controller::Memory, Controller::Cpu]);
    let fault = second.expect_err("nothing can be made there");
    assert!(fault.to_string().contains("Read-only"), "{fault}");
}

#[test]
fn groups_that_a_task_nests_deeply_are_found_and_removed() {
    let Some(own) = Own::any() else { return };
    let container = own.0.container(Class::Guaranteed, "c-deep").expect("container");
    let deepest: Vec<PathBuf> = container
        .distinct_dirs()
        .iter()
        .map(|dir| {
            let deepest = (0..40).fold(dir.to_path_buf(), |dir, _| dir.join("d"));
            fs::create_dir_all(&deepest).expect("nested groups");
            deepest
        })
        .collect();
    let joins: String = deepest
        .iter()
        .map(|dir| format!("echo 0 > '{}/cgroup.procs' && ", dir.display()))
        .collect();
    let line = format!("{joins}exec sleep 1000");
    let mut child = Command::new("/bin/sh").arg("-c").arg(line).spawn().expect("spawn");
    assert!(wait(|| container.procs().expect("procs") == [child.id() as i32]));
    let killed = std::thread::spawn(move || child.wait());
    container.clear().expect("cleared");
    assert!(!killed.join().expect("waited").expect("waited").success());
    assert!(!container.exists());
}

#[test]
fn a_group_below_a_frozen_slice_can_be_killed() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let container = own.0.container(Class::Revocable, "c1").expect("container");
        let mut child = spawn_in(&container, "while :; do :; done");
        assert!(wait(|| container.procs().is_ok_and(|pids| pids.len() == 1)));
        own.0.revocable().freeze().expect("freeze");
        container.kill_all().expect("kill");
        assert!(container.procs().expect("procs").is_empty());
        child.wait().expect("reap");
        own.0.revocable().thaw().expect("thaw");
    }
}

#[test]
fn the_guard_and_a_checkpoint_do_not_end_the_freezes_of_each_other() {
    use FreezeReason::{Checkpoint, DiskGuard};
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let container = own.0.container(Class::Guaranteed, "c1").expect("container");
        let is_frozen = || container.is_frozen().expect("its state");
        for [first, second] in [[Checkpoint, DiskGuard], [DiskGuard, Checkpoint]] {
            container.freeze_for(first).expect("freeze");
            container.freeze_for(second).expect("freeze");
            container.thaw_for(first).expect("thaw");
            assert!(is_frozen());
            container.thaw_for(second).expect("thaw");
            assert!(!is_frozen());
        }
        container.freeze().expect("freeze");
        own.0.thaw_tasks();
        assert!(!is_frozen());
    }
}

#[test]
fn a_frozen_group_uses_no_cpu_and_goes_on_when_thawed() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let container = own.0.container(Class::Revocable, "c1").expect("container");
        let usage = || container.cpu_usage_ns().expect("usage");
        let mut child = spawn_in(&container, "while :; do :; done");
        assert!(wait(|| usage() > 20_000_000));
        container.freeze().expect("freeze");
        // It stops at its next return to user mode; afterwards the counter stands still.
        let mut last = usage();
        assert!(wait(|| {
            std::thread::sleep(Duration::from_millis(50));
            let now = usage();
            std::mem::replace(&mut last, now) == now
        }));
        container.thaw().expect("thaw");
        assert!(wait(|| usage() > last + 10_000_000), "it did not go on");
        container.kill_all().expect("kill");
        child.wait().expect("reap");
    }
}

#[test]
fn the_metrics_agree_with_proc() {
    let Some(own) = Own::any() else { return };
    let container = own.0.container(Class::Guaranteed, "c1").expect("container");
    let mut child = spawn_in(&container, "while :; do :; done");
    let usage = || container.cpu_usage_ns().expect("usage");
    let path = format!("/proc/{}/schedstat", child.id());
    let ran = || -> u64 {
        let text = fs::read_to_string(&path).expect("schedstat");
        text.split(' ').next().and_then(|ns| ns.parse().ok()).expect("run time")
    };
    // Both sides once nothing moves any more.
    let stop = || {
        container.freeze().expect("freeze");
        let mut last = (0, 0);
        assert!(wait(|| {
            std::thread::sleep(Duration::from_millis(50));
            let now = (usage(), ran());
            std::mem::replace(&mut last, now) == now
        }));
        last
    };
    // What it ran before it joined is its old group's, so only what comes after counts.
    assert!(wait(|| usage() > 10_000_000));
    let before = stop();
    container.thaw().expect("thaw");
    assert!(wait(|| usage() > before.0 + 300_000_000));
    let after = stop();
    let (used_ns, ran_ns) = (after.0 - before.0, after.1 - before.1);
    println!("cgroup {used_ns} ns, /proc {ran_ns} ns");
    assert!(used_ns.abs_diff(ran_ns) * 1_000 <= ran_ns, "cgroup {used_ns} ns, /proc {ran_ns} ns");
    container.thaw().expect("thaw");
    container.kill_all().expect("kill");
    child.wait().expect("reap");
}

#[test]
fn weights_limits_and_idle_reach_the_kernel() {
    let Some(own) = Own::any() else { return };
    let container = own.0.container(Class::Revocable, "c1").expect("container");
    container.set_cpu_weight(2.0).expect("weight");
    container.set_memory_limit(64 << 20).expect("memory");
    container.set_pids_limit(Some(10)).expect("pids");
    if container.dir(Controller::Cpu).expect("cpu").v2 {
        assert_eq!(knob_of(&container, Controller::Cpu, "cpu.weight"), "200");
        assert_eq!(knob_of(&container, Controller::Memory, "memory.max"), "67108864");
        assert_eq!(knob_of(&container, Controller::Memory, "memory.oom.group"), "1");
    } else {
        assert_eq!(knob_of(&container, Controller::Cpu, "cpu.shares"), "2048");
    }
    assert_eq!(knob_of(&container, Controller::Pids, "pids.max"), "10");
    container.set_pids_limit(None).expect("no limit");
    assert_eq!(knob_of(&container, Controller::Pids, "pids.max"), "max");
    assert_eq!(container.oom_kills().expect("oom kills"), 0);
    let slice = own.0.revocable();
    if slice.set_idle(true).expect("idle") == Demotion::Idle {
        assert_eq!(knob_of(&slice, Controller::Cpu, "cpu.idle"), "1");
        slice.set_idle(false).expect("not idle");
        assert_eq!(knob_of(&slice, Controller::Cpu, "cpu.idle"), "0");
    }
    let missing = own.0.container(Class::Revocable, "c2").expect("container");
    missing.remove().expect("remove");
    let error = missing.set_memory_limit(1 << 20).expect_err("no such group");
    assert!(error.to_string().contains("/c2"), "the path is missing: {error}");
}

#[test]
fn on_v2_a_parent_below_a_group_with_processes_gets_no_controllers_and_says_why() {
    let Some(own) = Own::any() else { return };
    if own.0.hierarchy().mode() != Mode::V2 {
        skip!("the rule is v2's");
        return;
    }
    let outer = own.0.container(Class::Guaranteed, "outer").expect("container");
    let mut child = spawn_in(&outer, "sleep 1000");
    assert!(wait(|| outer.procs().is_ok_and(|pids| !pids.is_empty())));
    let below = format!("{}/ours", outer.name());
    let hierarchy = Hierarchy::detect().expect("cgroups");
    let tree = Tree::create(&hierarchy, &below).expect("what needs no controller is left");
    let absent: Vec<&str> = tree.absences().iter().map(|absence| absence.what.as_str()).collect();
    let controllers = ["controller io", "controller memory", "controller pids", "controller cpu"];
    assert_eq!(absent, controllers, "{:?}", tree.absences());
    assert!(tree.absences().iter().all(|a| a.reason.contains("processes of its own")));
    let inner = tree.container(Class::Guaranteed, "c1").expect("container");
    assert!(matches!(inner.set_memory_limit(1 << 20), Err(CgroupError::NoController { .. })));
    let mut idle = spawn_in(&inner, "sleep 1000");
    assert!(wait(|| inner.procs().is_ok_and(|pids| !pids.is_empty())));
    assert!(inner.cpu_usage_ns().is_ok(), "the core counts without a controller");
    inner.kill_all().expect("it can still be killed");
    outer.kill_all().expect("kill");
    idle.wait().expect("reap");
    child.wait().expect("reap");
}

/// Directories with the files a v2 kernel would show, so that the writes can be looked at.
fn v2_fixture(root: &Path, parent: &str) -> Hierarchy {
    for dir in ["", "/guaranteed", "-revocable", "/supervisors", "/guaranteed/c1"]
        .map(|dir| format!("{parent}{dir}"))
        .iter()
        .chain([&String::new()])
    {
        let dir = root.join(dir);
        fs::create_dir_all(&dir).expect("fixture");
        for file in [
            "cgroup.subtree_control",
            "cgroup.freeze",
            "cpu.weight",
            "cpu.max",
            "cpu.idle",
            "memory.max",
            "memory.oom.group",
            "pids.max",
            "cgroup.procs",
        ] {
            fs::write(dir.join(file), "").expect("fixture");
        }
        fs::write(dir.join("cpu.stat"), "usage_usec 1234\nuser_usec 1\n").expect("fixture");
        fs::write(dir.join("memory.events"), "max 3\noom 2\noom_kill 1\n").expect("fixture");
    }
    fs::write(root.join("cgroup.controllers"), "cpu io memory pids\n").expect("fixture");
    fs::write(root.join("cgroup.subtree_control"), "cpu io memory pids").expect("fixture");
    let line = format!("1 1 0:1 / {} rw - cgroup2 cgroup2 rw\n", root.display());
    Hierarchy::from_mountinfo(&line).expect("hierarchy")
}

#[test]
fn lent_tasks_get_the_least_weight_if_the_kernel_refuses_the_idle_class() {
    let root = tempfile::tempdir().expect("temp dir");
    let hierarchy = v2_fixture(root.path(), "hr");
    let lent = Tree::open(&hierarchy, "hr").expect("tree").revocable();
    assert_eq!(lent.set_idle(true).expect("idle"), Demotion::Idle);
    let dir = root.path().join("hr-revocable");
    fs::remove_file(dir.join("cpu.idle")).expect("fixture");
    fs::create_dir(dir.join("cpu.idle")).expect("a file that refuses to be written");
    assert_eq!(lent.set_idle(true).expect("weight"), Demotion::LeastWeight);
    assert_eq!(fs::read_to_string(dir.join("cpu.weight")).expect("file"), "1");
    let mut without_cpu = hierarchy;
    without_cpu.drop_controller(Controller::Cpu);
    let lent = Tree::open(&without_cpu, "hr").expect("tree").revocable();
    assert!(lent.set_idle(true).is_err(), "nothing makes them give way");
}

#[test]
fn on_v2_controllers_are_enabled_where_groups_have_children_only() {
    let root = tempfile::tempdir().expect("temp dir");
    let hierarchy = v2_fixture(root.path(), "hr");
    // The fixture's file keeps the first write; the kernel's would list all of them.
    fs::write(root.path().join("hr/cgroup.subtree_control"), "io memory pids").expect("fixture");
    let tree = Tree::create(&hierarchy, "hr").expect("tree");
    assert!(tree.absences().is_empty(), "{:?}", tree.absences());
    let control = |dir: &str| {
        fs::read_to_string(root.path().join(dir).join("cgroup.subtree_control")).expect("control")
    };
    assert!(control("hr").starts_with("+cpu"), "{}", control("hr"));
    assert!(control("hr/guaranteed").starts_with('+'));
    assert_eq!(control("hr/supervisors"), "", "it holds processes, so nothing may be enabled");
}

#[test]
fn on_v2_the_files_get_the_words_the_kernel_takes() {
    let root = tempfile::tempdir().expect("temp dir");
    let hierarchy = v2_fixture(root.path(), "hr");
    let tree = Tree::open(&hierarchy, "hr").expect("tree");
    let container = tree.open_existing(Class::Guaranteed, "c1").expect("container");
    container.set_cpu_weight(0.5).expect("weight");
    container.set_cpu_limit(Some(2.0)).expect("limit");
    container.set_memory_limit(1 << 30).expect("memory");
    container.set_pids_limit(None).expect("pids");
    container.freeze().expect("freeze");
    tree.set_promised_cpus(250.0).expect("weight");
    let file = |name: &str| fs::read_to_string(root.path().join("hr").join(name)).expect("file");
    assert_eq!(file("guaranteed/c1/cpu.weight"), "50");
    assert_eq!(
        (file("cpu.weight"), file("guaranteed/cpu.weight")),
        ("10000".into(), "10000".into())
    );
    assert_eq!(file("guaranteed/c1/cpu.max"), "200000 100000");
    assert_eq!(file("guaranteed/c1/memory.max"), "1073741824");
    assert_eq!(file("guaranteed/c1/memory.oom.group"), "1");
    container.limit_oom_kill_to_one_process().expect("memory");
    assert_eq!(file("guaranteed/c1/memory.oom.group"), "0");
    assert_eq!(file("guaranteed/c1/pids.max"), "max");
    assert_eq!(file("guaranteed/c1/cgroup.freeze"), "1");
    assert_eq!(container.oom_kills().expect("oom"), 1);
    assert_eq!(container.cpu_usage_ns().expect("usage"), 1_234_000);
    assert_eq!(container.distinct_dirs().len(), 1);
    assert_eq!(container.procs_files().len(), 1);
}

#[test]
fn the_quota_of_the_container_around_the_agent_is_read() {
    let root = tempfile::tempdir().expect("temp dir");
    let hierarchy = v2_fixture(root.path(), "hr");
    assert_eq!(hierarchy.cpu_quota(), None);
    for (text, quota) in [("max 100000\n", None), ("250000 100000\n", Some(2.5))] {
        fs::write(root.path().join("cpu.max"), text).expect("fixture");
        assert_eq!(hierarchy.cpu_quota(), quota, "{text}");
    }
}

#[test]
fn what_runs_is_moved_to_the_other_class_whatever_it_does() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let from = own.0.container(Class::Revocable, "c1").expect("container");
        let to = own.0.container(Class::Guaranteed, "c1").expect("container");
        from.set_cpu_limit(Some(0.5)).expect("a limit");
        let nested = from.distinct_dirs()[0].join("nested");
        fs::create_dir(&nested).expect("nested");
        let line = format!(
            "echo 1000 > /proc/self/oom_score_adj; sleep 1000 & \
             echo 0 > '{}/cgroup.procs'; (while :; do sleep 0.01; done) & exec sleep 1000",
            nested.display()
        );
        let mut child = spawn_in(&from, &line);
        assert!(wait(|| from.procs().is_ok_and(|pids| pids.len() >= 4)));
        from.move_all(&to).expect("moved");
        assert!(from.procs().expect("procs").is_empty());
        let pids = to.procs().expect("procs");
        assert!(pids.contains(&(child.id() as i32)) && pids.len() >= 3, "{pids:?}");
        let mut scores = pids
            .iter()
            .filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).ok());
        assert!(scores.all(|score| score.trim() == "0"));
        from.move_all(&to).expect("moving nothing is fine");
        from.remove().expect("remove");
        from.move_all(&to).expect("moved out of a removed group");
        to.kill_all().expect("kill");
        child.wait().expect("reap");
    }
}

#[test]
fn guaranteed_tasks_together_weigh_what_they_were_promised() {
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let [top, guaranteed] = [own.0.root(), Group::clone(&own.0.guaranteed())];
        let is_v2 = top.dir(Controller::Cpu).expect("a cpu controller").v2;
        let (file, of_a_cpu, most) =
            if is_v2 { ("cpu.weight", 100, 10_000) } else { ("cpu.shares", 1_024, 262_144) };
        for (cpus, weight) in [(3.0, 3 * of_a_cpu), (1e6, most), (1.0, of_a_cpu)] {
            own.0.set_promised_cpus(cpus).expect("weighed");
            for group in [&top, &guaranteed] {
                assert_eq!(knob_of(group, Controller::Cpu, file), weight.to_string());
            }
        }
    }
}

/// A6: a second agent with another state directory killed all tasks of the first.
#[test]
fn a_cgroup_parent_has_one_owner_for_as_long_as_its_containers_live() {
    let Some(own) = Own::any() else { return };
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (first, second) = (Owner::new("1", one.path()), Owner::new("2", two.path()));
    let refused = |why: &str| {
        let refusal = own.0.own(&second).expect_err("it is owned").to_string();
        let named = refusal.contains(&one.path().display().to_string());
        assert!(named && refusal.contains(why), "{refusal}");
    };
    let ownership = own.0.own(&first).expect("it is free");
    refused("which runs");
    drop(ownership);
    let container = own.0.container(Class::Guaranteed, "c1").expect("a container");
    refused("whose tasks are there");
    drop(own.0.own(&first).expect("it is its own"));
    container.remove().expect("removed");
    drop(own.0.own(&second).expect("nobody needs it"));
}

/// A7: the kernel killed an executor when the memory of an ended task was taken off its limit.
#[test]
fn the_memory_limit_of_a_running_container_only_rises() {
    const MIB: u64 = 1 << 20;
    for own in [Own::any(), Own::v1()].into_iter().flatten() {
        let container = own.0.container(Class::Guaranteed, "c1").expect("a container");
        let limit = || {
            let group = &container;
            let v2 = group.dir(Controller::Memory).expect("memory").v2;
            let file = if v2 { "memory.max" } else { "memory.limit_in_bytes" };
            knob_of(group, Controller::Memory, file)
        };
        container.set_memory_limit(64 * MIB).expect("a limit");
        container.raise_memory_limit(96 * MIB).expect("raised");
        container.raise_memory_limit(32 * MIB).expect("kept");
        assert_eq!(limit(), (96 * MIB).to_string());
    }
}

#[test]
fn a_former_parent_goes_once_no_task_runs_there() {
    let (Some(former), Some(own)) = (Own::any(), Own::any()) else { return };
    let state = tempfile::tempdir().expect("a directory");
    let owner = Owner::new("1", state.path());
    let remove =
        |tree: &Tree| previous_parents::remove_former_parents(tree, &owner, state.path()).len();
    let exists = |tree: &Tree| tree.root().distinct_dirs().iter().any(|dir| dir.exists());
    remove(&former.0);
    let task = former.0.container(Class::Guaranteed, "task").expect("a container");
    assert_eq!(remove(&own.0), 1);
    assert!(exists(&former.0), "a task is still there");
    task.remove().expect("an empty cgroup");
    remove(&own.0);
    assert!(!exists(&former.0));
    assert!(exists(&own.0));
}

/// Lent work once took half of each CPU from programs that are no tasks of the agent.
#[test]
fn lent_work_gives_way_to_programs_outside_the_tree() {
    let Some(own) = Own::any() else { return };
    own.0.revocable().set_idle(true).expect("the idle class");
    let container = own.0.container(Class::Revocable, "c1").expect("container");
    // Both want the same CPU, for at most 10 s of its time.
    let spin = "ulimit -t 10; exec taskset -c 0 sh -c 'while :; do :; done'";
    let mut lent = spawn_in(&container, spin);
    let mut outside = Command::new("sh").args(["-c", spin]).spawn().expect("spawn");
    let used = |child: &Child| {
        let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).expect("stat");
        let fields: Vec<i64> = stat.split(' ').filter_map(|field| field.parse().ok()).collect();
        // utime, in ticks of 10 ms: the 14th field, less the two that are no numbers.
        fields[11]
    };
    // The lent one may have been alone before.
    assert!(wait(|| used(&outside) >= 10));
    let before = (used(&outside), used(&lent));
    assert!(wait(|| used(&outside) >= before.0 + 100));
    let (outside_ticks, lent_ticks) = (used(&outside) - before.0, used(&lent) - before.1);
    for child in [&mut lent, &mut outside] {
        child.kill().and_then(|()| child.wait()).expect("ended");
    }
    assert!(lent_ticks * 3 < outside_ticks, "lent {lent_ticks}, outside {outside_ticks}");
}
