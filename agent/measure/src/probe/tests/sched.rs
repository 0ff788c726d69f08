//! Tests the counters of CPU time, waits and preemptions.

use std::{thread::sleep, time::Duration};

use nix::sys::wait::{Id, WaitPidFlag, waitid};

use super::{
    account::{Container, cpu_root, inside, run_two_seconds},
    loaded,
    loads::{alternating_load, busy_loop},
    skip,
};
use crate::probe::{
    Preemptor, Probe, ProbeConfig, SIGNAL_MOVE, SchedClass,
    workload::{Cgroup, Process, ping_pong},
};

const PAUSE: Duration = Duration::from_millis(100);
/// The pauses after which a test gives up: three minutes, which only a fault reaches.
const MAX_POLLS: u32 = 1_800;

#[test]
fn cpu_time_and_waits_match_the_kernels_counters() {
    if skip() {
        return;
    }
    let [one, two, three] = ["one", "two", "three"].map(Container::create);
    let mut probe = loaded(&ProbeConfig::default());
    let first = [busy_loop(&one.cgroups(), Some(0)).unwrap()];
    let second = [busy_loop(&two.cgroups(), Some(0)).unwrap()];
    let third = ping_pong(&three.cgroups(), 0).unwrap();
    let metrics = run_two_seconds(
        &mut probe,
        &[("busy_loop", &one, &first), ("busy_loop", &two, &second), ("ping-pong", &three, &third)],
    );
    assert!(metrics[0].1 > 100_000_000, "processes that share a CPU must wait");
    println!("health {:?}", probe.health());
}

#[test]
fn migrating_and_sleeping_tasks_are_counted_completely() {
    if skip() {
        return;
    }
    let container = Container::create("moving");
    let mut probe = loaded(&ProbeConfig::default());
    let busy_loops: Vec<Process> =
        (0..3).map(|_| busy_loop(&container.cgroups(), None).unwrap()).collect();
    run_two_seconds(&mut probe, &[("three busy_loops", &container, &busy_loops)]);
    drop(busy_loops);
    let alternating = Container::create("alternating");
    let alternating_loads: Vec<Process> =
        (0..2).map(|cpu| alternating_load(&alternating.cgroups(), Some(cpu)).unwrap()).collect();
    run_two_seconds(&mut probe, &[("alternating_loads", &alternating, &alternating_loads)]);
    println!("health {:?}", probe.health());
}

#[test]
fn short_processes_are_counted_completely() {
    if skip() {
        return;
    }
    let container = Container::create("brief");
    let mut probe = loaded(&ProbeConfig::default());
    let key = container.key(&mut probe);
    let mut whole_ns = 0;
    for _ in 0..30 {
        let body = || {
            for _ in 0..2_000_000 {
                std::hint::black_box(0u64);
            }
        };
        // SAFETY: the body computes only.
        let mut brief = unsafe { Process::start(&container.cgroups(), None, body).unwrap() };
        waitid(Id::Pid(brief.pid()), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        whole_ns += ran_ns(&brief);
        brief.wait().unwrap();
    }
    let (ours, usage) = (probe.sched(&key).unwrap(), container.usage_ns());
    println!("30 short processes: run {} of {usage} ns, health {:?}", ours.run_ns, probe.health());
    // CPU time between the fork and entering the cgroup is counted with the first time slice.
    assert!(ours.run_ns <= whole_ns / 100 * 115, "{} of {whole_ns}", ours.run_ns);
    assert!(ours.run_ns >= usage / 100 * 99, "no CPU time is missing");
}

/// The parent cgroups of guaranteed and lent tasks, and a configuration that names them.
fn parents(test: &str) -> ([Cgroup; 2], ProbeConfig) {
    let parents = ["guaranteed", "revocable"].map(|kind| {
        let name = format!("headroom-test-{}-{test}-{kind}", std::process::id());
        Cgroup::create(&cpu_root().join(name)).unwrap()
    });
    let [guaranteed, revocable] = parents.each_ref().map(|parent| parent.inode().ok());
    let config = ProbeConfig {
        guaranteed_parent_inode: guaranteed,
        revocable_parent_inode: revocable,
        ..ProbeConfig::default()
    };
    (parents, config)
}

#[test]
fn preemptions_are_attributed_by_parent_cgroup() {
    if skip() {
        return;
    }
    let ([guaranteed, revocable], config) = parents("preempted");
    let [owner, sibling] = ["owner", "sibling"].map(|name| inside(&guaranteed, name));
    let lent = inside(&revocable, "lent");
    // Docker creates a cgroup below the task's.
    let [owner_below, lent_below] = [&owner, &lent].map(|cgroup| inside(cgroup, "below"));
    let mut probe = loaded(&config);
    let key = probe.watch(owner.inode().unwrap(), SchedClass::Guaranteed).unwrap();
    let watched = busy_loop(&[&owner], Some(0)).unwrap();
    let preempted = || probe.sched(&key).unwrap().preempted_by;
    // The frequency depends on the machine's load.
    let rise = |by: Preemptor, rival: Process| {
        let start = preempted();
        let mut end = start;
        for _ in 0..MAX_POLLS {
            sleep(PAUSE);
            end = preempted();
            if end[by as usize] > start[by as usize] + 3 {
                break;
            }
        }
        drop(rival);
        std::array::from_fn::<u64, 4, _>(|kind| end[kind] - start[kind])
    };
    let by_lent = rise(Preemptor::Revocable, busy_loop(&[&lent], Some(0)).unwrap());
    assert!(probe.interrupts() > 0, "the lent one was interrupted");
    let by_sibling = rise(Preemptor::Guaranteed, busy_loop(&[&sibling], Some(0)).unwrap());
    let by_own = rise(Preemptor::Same, busy_loop(&[&owner], Some(0)).unwrap());
    let by_below = rise(Preemptor::Same, busy_loop(&[&owner_below], Some(0)).unwrap());
    let by_lent_below = rise(Preemptor::Revocable, busy_loop(&[&lent_below], Some(0)).unwrap());
    println!("by lent {by_lent:?}, by a sibling {by_sibling:?}, by the same {by_own:?}");
    println!("below: by the same {by_below:?}, by lent {by_lent_below:?}");
    assert!(by_below[Preemptor::Same as usize] > 0);
    assert!(by_lent_below[Preemptor::Revocable as usize] > 0);
    assert!(by_lent[Preemptor::Revocable as usize] > 0);
    assert_eq!(by_lent[Preemptor::Guaranteed as usize], 0);
    assert!(by_sibling[Preemptor::Guaranteed as usize] > 0);
    assert!(
        by_sibling[Preemptor::Revocable as usize] <= 1,
        "one switch may follow the last reading"
    );
    assert!(by_own[Preemptor::Same as usize] > 0);
    drop(watched);
}

#[test]
fn lent_threads_are_left_alone_only_to_save_work_on_a_saturated_cpu() {
    if skip() {
        return;
    }
    let ([guaranteed, revocable], config) = parents("saturated");
    let set_weight = |shares, weight| {
        let write = |file, value| std::fs::write(revocable.path().join(file), value);
        write("cpu.shares", shares).or_else(|_| write("cpu.weight", weight)).unwrap();
    };
    set_weight("5", "1");
    let (owner, lent) = (inside(&guaranteed, "owner"), inside(&revocable, "lent"));
    let mut probe = loaded(&config);
    probe.set_lending(true);
    // Otherwise the lent load may never finish its start.
    probe.set_saving(true);
    let key = probe.watch(owner.inode().unwrap(), SchedClass::Guaranteed).unwrap();
    // Other tests count on the order of their loads on the first CPU.
    let last = std::thread::available_parallelism().unwrap().get() - 1;
    let _loads = [&owner, &lent].map(|cgroup| busy_loop(&[cgroup], Some(last)).unwrap());
    let wait_until_left_alone = |probe: &Probe| {
        let displaced = || probe.sched(&key).unwrap().preempted_by[Preemptor::Revocable as usize];
        let mut last_interrupt = (probe.interrupts(), displaced());
        let is_left_alone = (0..MAX_POLLS).any(|_| {
            sleep(PAUSE);
            if probe.interrupts() > last_interrupt.0 {
                last_interrupt = (probe.interrupts(), displaced());
            }
            displaced() > last_interrupt.1 + 3
        });
        assert!(is_left_alone, "{} interrupts", probe.interrupts());
    };
    let is_interrupted = |probe: &Probe| {
        let before = probe.interrupts();
        (0..MAX_POLLS).any(|_| {
            sleep(PAUSE);
            probe.interrupts() > before
        })
    };
    wait_until_left_alone(&probe);
    probe.set_saving(false);
    assert!(is_interrupted(&probe), "nothing is being saved");
    probe.set_saving(true);
    wait_until_left_alone(&probe);
    set_weight("1024", "100");
    assert!(is_interrupted(&probe), "lent work gets its CPU time");
}

/// Owners that sleep and compute share a CPU now and then, while lent work has the other one.
#[test]
fn waiting_threads_move_to_the_cpus_of_lent_ones_and_stay_free() {
    if skip() {
        return;
    }
    let ([guaranteed, revocable], config) = parents("moved");
    let (owner, lent) = (inside(&guaranteed, "owner"), inside(&revocable, "lent"));
    let mut probe = loaded(&config);
    let cpus = std::thread::available_parallelism().unwrap().get();
    let start = |load: fn(&[&Cgroup], Option<usize>) -> std::io::Result<Process>, cgroup| {
        (0..cpus).map(|_| load(&[cgroup], None).unwrap()).collect::<Vec<_>>()
    };
    let (owners, _lent) = (start(alternating_load, &owner), start(busy_loop, &lent));
    sleep(Duration::from_secs(1));
    assert_eq!(probe.moves(), 0, "nobody searches yet");
    probe.set_lending(true);
    let moved = (0..MAX_POLLS).any(|_| {
        sleep(PAUSE);
        probe.moves() > 5
    });
    assert!(moved, "{} threads were moved", probe.moves());
    // Other tests fork their loads at any time, and those must not keep the search attached.
    let _later = busy_loop(&[&lent], None).unwrap();
    probe.set_lending(false);
    sleep(Duration::from_millis(100));
    let mut known = probe.waiting();
    for _ in 0..200 {
        sleep(Duration::from_millis(1));
        let waiting = probe.waiting();
        let is_new = |(now, before): (&u32, &u32)| *now != 0 && now != before;
        assert!(!waiting.iter().zip(&known).any(is_new), "nobody searches: {known:?} {waiting:?}");
        known = waiting;
    }
    probe.stop_moving();
    let affinity = |pid| nix::sched::sched_getaffinity(pid).unwrap();
    for owner in &owners {
        assert_eq!(affinity(owner.pid()), affinity(nix::unistd::Pid::this()));
    }
}

/// Kernels with `CONFIG_RT_GROUP_SCHED` refuse real-time priority there, as in a service of systemd.
#[test]
fn in_a_cgroup_without_real_time_lent_threads_are_interrupted_and_nobody_is_moved() {
    if skip() {
        return;
    }
    let own = Cgroup::create(&cpu_root().join(format!("headroom-test-{}-own", std::process::id())));
    let Some(own) = own.ok().filter(|own| own.path().join("cpu.rt_runtime_us").exists()) else {
        headroom_test_support::skip!("needs cgroup v1 and a kernel with CONFIG_RT_GROUP_SCHED");
        return;
    };
    let ([guaranteed, revocable], config) = parents("ordinary");
    let (owner, lent) = (inside(&guaranteed, "owner"), inside(&revocable, "lent"));
    // This thread alone, and those that it starts.
    std::fs::write(own.path().join("tasks"), "0").unwrap();
    let probe = Probe::load(&config);
    std::fs::write(cpu_root().join("tasks"), "0").unwrap();
    let absent: Vec<_> = probe.absences().iter().map(|absence| absence.signal).collect();
    assert_eq!(absent, [SIGNAL_MOVE], "{:?}", probe.absences());
    let _loads = [&owner, &lent].map(|cgroup| busy_loop(&[cgroup], Some(0)).unwrap());
    let interrupted = (0..MAX_POLLS).any(|_| {
        sleep(PAUSE);
        probe.interrupts() > 0
    });
    assert!(interrupted);
}

#[test]
fn a_slot_is_used_again_and_starts_at_zero() {
    if skip() {
        return;
    }
    let [busy, idle] = ["first", "next"].map(Container::create);
    let mut probe = loaded(&ProbeConfig { slots: 2, ..ProbeConfig::default() });
    let key = busy.key(&mut probe);
    assert!(probe.watch(idle.cpu.inode().unwrap(), SchedClass::Other).is_none());
    let load = busy_loop(&busy.cgroups(), None).unwrap();
    load.stop().unwrap();
    assert!(probe.sched(&key).unwrap().switches > 0);
    probe.unwatch(Some(key));
    let key = idle.key(&mut probe);
    load.resume().and_then(|()| load.stop()).unwrap();
    assert_eq!(probe.sched(&key).unwrap().switches, 0);
}

#[test]
fn a_running_cgroup_is_counted_for_its_nearest_watched_ancestor() {
    if skip() {
        return;
    }
    let outer = Container::create("nearest");
    let inner = inside(&outer.cpu, "inner");
    let mut probe = loaded(&ProbeConfig::default());
    let outer_key = outer.key(&mut probe);
    let load = busy_loop(&[&inner], None).unwrap();
    load.stop().unwrap();
    let is_counted = |probe: &Probe, key: &_| {
        let before = probe.sched(key).unwrap().switches;
        for _ in 0..5 {
            load.resume().and_then(|()| load.stop()).unwrap();
            sleep(PAUSE);
        }
        probe.sched(key).unwrap().switches > before
    };
    assert!(is_counted(&probe, &outer_key));
    let inner_key = probe.watch(inner.inode().unwrap(), SchedClass::Other).unwrap();
    assert!(is_counted(&probe, &inner_key));
    assert!(!is_counted(&probe, &outer_key));
    probe.unwatch(Some(inner_key));
    assert!(is_counted(&probe, &outer_key));
}

/// CPU time by the scheduler's own count (proc_pid_schedstat).
fn ran_ns(process: &Process) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/schedstat", process.pid())).unwrap();
    text.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn a_task_includes_all_its_cgroups_even_deleted_ones() {
    if skip() {
        return;
    }
    let outer = Container::create("outer");
    let mut probe = loaded(&ProbeConfig::default());
    let key = outer.key(&mut probe);
    let mut last = 0;
    for round in 0..5 {
        let inner = inside(&outer.cpu, "inner");

        let worker = busy_loop(&[&inner], None).unwrap();
        // On a busy machine it may take long until the process gets a CPU.
        for _ in 0..MAX_POLLS {
            sleep(PAUSE);
            if ran_ns(&worker) > 20_000_000 {
                break;
            }
        }
        worker.stop().unwrap();
        let total = probe.sched(&key).unwrap().run_ns;
        println!("round {round}: {total}");
        assert!(total > last + 10_000_000, "round {round}: {total} after {last}");
        last = total;
        drop(worker);
        drop(inner);

        assert!(probe.sched(&key).unwrap().run_ns >= last, "deleted cgroups still count");
    }
}
