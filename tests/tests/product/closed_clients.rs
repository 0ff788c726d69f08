//! A closed cluster and a framework's machine beside it: clients that speak only http go through
//! `headroom proxy`, and our own speak https. `cargo xtask test closed` runs published frameworks so.

use std::{process::Command, thread, time::Duration};

use headroom_test_support::needs;
use headroom_tests::{
    Abroad, MASTER, MesosFramework, NoEvent, Settings, can_run, get, source, wait_until,
};
use serde_json::json;

mod published;

/// Clients that ask at the same time.
const CALLERS: usize = 64;
/// The text that a task gets.
const LARGE: usize = 6 << 20;

fn info(name: &str) -> serde_json::Value {
    json!({"user": "root", "name": name, "roles": ["*"], "failover_timeout": 600.0,
           "capabilities": [{"type": "MULTI_ROLE"}]})
}

#[test]
fn a_client_without_tls_runs_a_task_through_the_proxy() {
    needs!(Iproute2, Python);
    if !can_run() {
        return;
    }
    let abroad = Abroad::start(&Settings::quick(), &[]);
    let _proxy = abroad.proxy();
    let mut client = Command::new("python3");
    client.arg(source("../examples/mesos/run.py")).args([MASTER, "id -u"]);
    let done = abroad.start_there(&client, abroad.cluster.workspace.path()).done();
    assert_eq!(done.code, 0, "{done:?}{}", abroad.log());
    assert!(done.out.contains("TASK_FINISHED"), "{done:?}");
}

#[test]
fn a_stream_through_the_proxy_ends_with_its_leader_and_holds_nobody_up() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut abroad = Abroad::start(&settings, &["--viewer"]);
    let _proxy = abroad.proxy();
    let subscribe = |info: serde_json::Value| {
        let framework = MesosFramework::subscribe(MASTER, &info).expect("subscribed");
        let name = framework.id().to_owned();
        (framework, name)
    };
    let (framework, id) = abroad.there(|| {
        let subscribed = subscribe(info("streams"));
        thread::scope(|scope| {
            for _ in 0..CALLERS {
                scope.spawn(|| assert_eq!(get(MASTER, "/state").0, 200));
            }
        });
        // Unknown tasks: what counts is that the call arrives whole.
        let message = json!({"type": "MESSAGE", "message": {
            "agent_id": {"value": "A1-1"}, "executor_id": {"value": "e"}, "data": "A".repeat(LARGE)}});
        subscribed.0.call(message).expect("taken");
        subscribed
    });
    abroad.cluster.kill_allocator();
    wait_until("the stream ends", || framework.event(Duration::ZERO) == Err(NoEvent::Ended));
    abroad.restart(&settings);
    let again = abroad.there(|| {
        let mut info = info("streams");
        info["id"] = json!({"value": id});
        subscribe(info).1
    });
    assert_eq!(again, id);
}

#[test]
fn tokens_start_gangs_and_send_files_from_another_machine() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let abroad = Abroad::start(&Settings::quick().agent("cpus = 8.0\n"), &[]);
    let file = abroad.cluster.workspace.write("words", "sent along");
    let file = file.display().to_string();
    for start in [&["run"][..], &["gang", "-n", "2"]] {
        let task = ["--memory", "64MiB", "--upload", &file, "--", "cat", "words"];
        let done = abroad.headroom(&[start, &task].concat());
        assert_eq!(done.code, 0, "{done:?}{}", abroad.log());
        assert!(done.out.contains("sent along"), "{done:?}");
    }
}
