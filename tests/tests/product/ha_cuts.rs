//! Three allocators on separate hosts. Single links fail, and clocks jump.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use headroom_test_support::needs;
use headroom_tests::{Allocators, Link, SESSION, Workspace, can_run, wait_until};

/// Checks that nobody else than `leader` begins to lead, for longer than it would take.
fn nobody_else_leads(cluster: &Allocators, leader: usize) {
    let until = Instant::now() + SESSION * 2;
    while Instant::now() < until {
        assert!((0..3).all(|other| other == leader || !cluster.leads(other)), "two leaders");
    }
}

#[test]
fn a_leader_that_hears_no_agents_loses_no_task() {
    let Some(cluster) = can_run().then(Allocators::start_on_hosts).flatten() else { return };
    let run = cluster.start_waiting_task();
    let epoch = cluster.status()["epoch"].clone();
    let leader = cluster.wait_for_leader(None);
    cluster.cut(leader, Link::Agents);
    // It still writes to the ensemble, so it leads. The task ends meanwhile.
    cluster.end_waiting_task();
    nobody_else_leads(&cluster, leader);
    cluster.heal(leader, Link::Agents);
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
    assert_eq!(cluster.status()["epoch"], epoch, "another allocator led without need");
}

#[test]
fn a_leader_that_hears_no_ensemble_is_replaced() {
    let Some(cluster) = can_run().then(Allocators::start_on_hosts).flatten() else { return };
    let run = cluster.start_waiting_task();
    let epoch = cluster.status()["epoch"].as_u64();
    let leader = cluster.wait_for_leader(None);
    cluster.cut(leader, Link::Ensemble);
    // Agents and clients still reach it, and must not be misled.
    let next = cluster.wait_for_leader(Some(leader));
    assert!(!cluster.leads(leader), "two leaders");
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    assert!(cluster.status()["epoch"].as_u64() > epoch);
    cluster.heal(leader, Link::Ensemble);
    wait_until("it is a standby", || {
        cluster.health(leader).is_some_and(|health| health.contains(cluster.address(next)))
    });
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}

/// A library that shifts the time of day by the hours in a file. Clocks that count up cannot jump.
const CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int clock_gettime(clockid_t id, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, now);
    long hours = 0;
    FILE *file = id == CLOCK_REALTIME ? fopen(getenv("TEST_CLOCK"), "r") : NULL;
    if (file) {
        if (fscanf(file, "%ld", &hours) == 1) now->tv_sec += hours * 3600;
        fclose(file);
    }
    return result;
}
"#;

fn compile_clock(dir: &Path) -> PathBuf {
    let (source, library) = (dir.join("clock.c"), dir.join("clock.so"));
    fs::write(&source, CLOCK).expect("a source");
    let mut cc = Command::new("cc");
    let compiled = cc.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
    assert!(compiled.expect("cc").success(), "the clock does not compile");
    library
}

#[test]
fn a_clock_that_jumps_by_hours_changes_nothing() {
    needs!(CCompiler);
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let library = compile_clock(workspace.path());
    let hours = workspace.write("hours", "0\n");
    let variables = vec![("LD_PRELOAD", library), ("TEST_CLOCK", hours.clone())];
    let Some(cluster) = Allocators::start_with(workspace, variables, None) else { return };
    let run = cluster.start_waiting_task();
    let (leader, epoch) = (cluster.wait_for_leader(None), cluster.status()["epoch"].clone());
    let today = Command::new("date").args(["-u", "+%F"]).output().expect("date").stdout;
    let today = String::from_utf8_lossy(&today).trim().to_owned();
    for jump in ["30", "-30"] {
        fs::write(&hours, jump).expect("a jump");
        // It logs that, on another day.
        assert_eq!(cluster.headroom(&["role", "set", "web", "--weight", "2"]).code, 0);
        let log = cluster.log(leader);
        let last = log.lines().rfind(|line| line.contains("set a role")).expect("a line");
        assert!(!last.contains(&today), "its clock has not jumped: {last}");
        nobody_else_leads(&cluster, leader);
        assert_eq!(cluster.status()["epoch"], epoch, "a jump by {jump} h ended the term");
        assert_eq!(cluster.task("one")["state"], "running", "a jump by {jump} h");
    }
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}
