//! The jobs of each format go on after the migration. `tests/releases/record_jobs.sh` has made them.

use super::stored::{releases, unpack_archive};
use headroom_tests::{Cluster, Settings, Workspace, can_run};
use std::{fs, thread};

/// The first format with jobs, with finished jobs, and with a store.
const WITH_JOBS: u32 = 5;
const WITH_HISTORY: u32 = 6;
const WITH_STORE: u32 = 8;

#[test]
fn the_jobs_of_each_format_go_on() {
    if !can_run() {
        return;
    }
    // The other formats store these jobs as the one before them does.
    thread::scope(|scope| {
        for format in [WITH_JOBS, WITH_HISTORY, 7, WITH_STORE, 12, 14] {
            let thread = thread::Builder::new().name(format!("format {format}"));
            thread.spawn_scoped(scope, move || go_on(format)).expect("a thread");
        }
    });
}

fn go_on(format: u32) {
    let workspace = Workspace::new();
    unpack_archive(&releases().join(format!("format-{format}/jobs.tar.xz")), &workspace.state());
    let settings = Settings::quick();
    let mut cluster = Cluster::without_agent(&settings, workspace);
    // This start reads only what the migration has written.
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    let night = cluster.expect_success(&["inspect", "night"]);
    assert!(night.contains("0 3 29 2 *"), "{night}");
    if format < WITH_HISTORY {
        return;
    }
    let jobs = ["first", "sweep", "sweep-1", "sweep-2", "part"];
    assert_eq!(jobs.map(|job| cluster.headroom(&["wait", job]).code), [0, 1, 0, 1, 0]);
    let failed = cluster.expect_success(&["job", "history", "--failed"]);
    assert!(failed.contains("sweep-2") && !failed.contains("sweep-1"), "{failed}");

    cluster.start_agent(&settings, &[]);
    cluster.expect_success(&["wait", "later"]);
    assert_eq!(cluster.expect_success(&["logs", "queued"]), "queued\n");
    assert_eq!(
        cluster.expect_success(&["job", "retry", "sweep", "--failed"]),
        "starting sweep-2 again\n"
    );
    if format < WITH_STORE {
        return;
    }
    cluster.expect_success(&["wait", "sum"]);
    assert_eq!(cluster.expect_success(&["logs", "sum"]), "42\n");
    let fetched = cluster.workspace.path().join("fetched");
    cluster.expect_success(&["job", "fetch", "part", &fetched.display().to_string()]);
    assert_eq!(fs::read_to_string(fetched.join("out")).expect("the result"), "42\n");
}
