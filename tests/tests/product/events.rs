//! `headroom events`, and webhooks.

use headroom_tests::{
    Allocators, Cluster, Json, LONG, Receiver, Settings, can_run, get, wait_for, wait_until,
};
use std::{fs, net::TcpListener};

const ODD: &str = "<!channel> @all \"x\" & y";

fn lines(text: &str) -> Vec<Json> {
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn kinds(events: &[Json]) -> Vec<&str> {
    events.iter().filter_map(|event| event["kind"].as_str()).collect()
}

fn list(cluster: &Cluster, arguments: &[&str]) -> Vec<Json> {
    lines(&cluster.expect_success(&[&["events", "--json"], arguments].concat()))
}

/// Queues a job that exits with this code, and waits for it.
fn finish(cluster: &Cluster, name: &str, code: i32) {
    let exit = format!("exit {code}");
    cluster.expect_success(&["run", "--queue", "--cpus", "0.1", "--name", name, "sh", "-c", &exit]);
    assert_eq!(cluster.headroom(&["wait", name]).code, code);
}

#[test]
fn each_event_is_followed_once_across_a_restart() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let mut follower =
        cluster.start(&["events", "--follow", "--json", "--kind", "job,node.joined"]);
    follower.wait_for_output("node.joined", LONG);
    finish(&cluster, "good", 0);
    follower.wait_for_output("job.succeeded", LONG);
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    let crash = ["run", "--detach", "--restart", "--cpus", "0.1", "--name", "crash", "false"];
    cluster.expect_success(&crash);
    wait_until("two crashes", || {
        let (_, job) = get(cluster.address(), "/v1/jobs/crash");
        serde_json::from_slice::<Json>(&job)
            .is_ok_and(|it| it["job"]["failures"].as_u64() >= Some(2))
    });
    cluster.expect_success(&["kill", "crash"]);
    follower.wait_for_output("job.cancelled", LONG);
    let listed = list(&cluster, &["--kind", "job,node.joined"]);
    assert_eq!(
        kinds(&listed),
        [
            "node.joined",
            "job.started",
            "job.succeeded",
            "job.started",
            "job.failing",
            "job.cancelled"
        ]
    );
    wait_until("the follower has the same", || lines(&follower.out()) == listed);
    assert_eq!(kinds(&list(&cluster, &["good", "-n", "1"])), ["job.succeeded"]);
    let wrong = cluster.headroom(&["events", "--kind", "jobs"]);
    assert!(wrong.code != 0 && wrong.err.contains("job.failed"), "{wrong:?}");
}

#[test]
fn a_result_whose_event_was_lost_in_a_crash_gets_one() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let file = cluster.workspace.state().join("allocator/events");
    finish(&cluster, "first", 0);
    wait_until("its events", || list(&cluster, &["first"]).len() == 2);
    let before = fs::read(&file).expect("the events");
    finish(&cluster, "second", 3);
    cluster.kill_allocator();
    fs::write(&file, before).expect("the events");
    cluster.start_allocator(&settings);
    let found = wait_for("its event", || list(&cluster, &["second"]).pop());
    assert_eq!((&found["kind"], &found["exit_code"]), (&"job.failed".into(), &3.into()));
    assert_eq!(list(&cluster, &["first"]).len(), 2);
}

#[test]
fn a_webhook_gets_what_it_missed_and_waits_for_no_other() {
    if !can_run() {
        return;
    }
    // It accepts connections, and never answers.
    let hangs = TcpListener::bind("127.0.0.1:0").expect("a port");
    let receiver = Receiver::start();
    let settings = Settings::quick().allocator(&format!(
        "webhooks.hangs.url = \"http://{}/secret\"\nwebhooks.chat.url = \"{}\"\n",
        hangs.local_addr().expect("an address"),
        receiver.url()
    ));
    let mut cluster = Cluster::start_separately(&settings);
    finish(&cluster, "good", 0);
    finish(&cluster, ODD, 7);
    let body = wait_for("a request", || receiver.bodies().pop());
    let text = body["text"].as_str().expect("a text");
    assert!(
        text.contains("&lt;!channel&gt; @\u{200b}all") && text.contains("exit code 7"),
        "{text}"
    );
    assert_eq!((&body["events"][0]["name"], &body["events"][1]), (&ODD.into(), &Json::Null));

    receiver.answer_with(503);
    finish(&cluster, "missed", 1);
    let failing = "headroom_webhook_failing{webhook=\"chat\"} 1";
    wait_until(failing, || {
        String::from_utf8_lossy(&get(cluster.address(), "/metrics").1).contains(failing)
    });
    wait_until("it is posted again", || receiver.refusals() > 1);
    assert!(!cluster.allocator().log().contains("secret"));
    cluster.kill_allocator();
    receiver.answer_with(200);
    cluster.start_allocator(&settings);
    wait_until("it is delivered", || receiver.bodies().len() == 2);
    let second = &receiver.bodies()[1]["events"];
    assert_eq!((&second[0]["name"], &second[1]), (&"missed".into(), &Json::Null));
}

#[test]
fn an_event_has_no_secret_of_a_uri() {
    let Some(cluster) = Cluster::quick() else { return };
    let uri = format!("http://{}/absent?SECRET", cluster.address());
    assert_eq!(cluster.run(&["--uri", &uri, "true"]).code, 125);
    let failed =
        wait_for("the event", || list(&cluster, &["--kind", "job.failed"]).pop()).to_string();
    assert!(failed.contains("/absent") && !failed.contains("SECRET"), "{failed}");
}

#[test]
fn a_new_leader_names_its_gap_and_the_former_one_delivers_its_queue() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let receiver = Receiver::start();
    receiver.answer_with(503);
    cluster.settings =
        format!("webhooks.chat = {{ url = '{}', events = ['job.failed'] }}", receiver.url());
    (0..3).for_each(|number| cluster.kill(number));
    (0..3).for_each(|number| cluster.start_allocator(number));
    let former = cluster.wait_for_leader(None);
    let fail = |cluster: &Allocators, name| {
        assert_eq!(cluster.run(&["--queue", "--wait", "--name", name, "false"]).done().code, 1)
    };
    fail(&cluster, "before");
    wait_until("it is posted", || receiver.refusals() > 0);
    cluster.kill(former);
    let leader = cluster.wait_for_leader(Some(former));
    wait_until("the result and the gap are listed", || {
        let listed = cluster.headroom(&["events", "--json", "--kind", "job.failed,events.gap"]);
        kinds(&lines(&listed.out)).ends_with(&["job.failed", "events.gap"])
    });
    let history = cluster.headroom(&["job", "history", "--failed"]);
    assert!(history.out.contains("before"), "{history:?}");

    let delivered = || {
        let bodies = receiver.bodies();
        let events = bodies.iter().filter_map(|body| body["events"].as_array()).flatten();
        events.map(|event| event["name"].clone()).collect::<Vec<_>>()
    };
    receiver.answer_with(200);
    fail(&cluster, "after");
    wait_until("the leader delivers", || !delivered().is_empty());
    assert_eq!(delivered(), ["after"]);
    cluster.start_allocator(former);
    wait_until("the standby delivers", || delivered() == ["after", "before"]);
    assert!(cluster.leads(leader));
}
