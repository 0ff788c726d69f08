//! Three allocators on a ZooKeeper ensemble of three. Whoever fails, tasks run on and nothing that
//! was confirmed is lost.
//!
//! `HEADROOM_HA_KILLS` is the number of leaders that are killed (3; `cargo xtask test ha`: 50).

use std::{
    env,
    io::{Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use headroom_tests::{
    Allocators, LONG, MesosFramework, NoEvent, SESSION, can_run, get, wait_until,
};
use nix::sys::signal::Signal;
use serde_json::json;

fn start() -> Option<Allocators> {
    can_run().then(Allocators::start).flatten()
}

fn weight(cluster: &Allocators, role: &str) -> Option<f64> {
    let done = cluster.headroom(&["roles", "--json"]);
    let roles = (done.code == 0).then(|| done.json())?;
    let role = roles["roles"].as_array()?.iter().find(|one| one["name"] == role)?;
    role["weight"].as_f64()
}

#[test]
fn a_killed_leader_loses_nothing() {
    let Some(mut cluster) = start() else { return };
    let kills: u32 =
        env::var("HEADROOM_HA_KILLS").map_or(3, |text| text.parse().expect("a number"));
    let run = cluster.start_waiting_task();
    let containers = cluster.workspace.cgroups.containers();
    let agent = cluster.status()["agents"][0]["agent_id"].clone();
    let mut epoch = cluster.status()["epoch"].as_u64();
    let (mut gaps, mut returns) = (Vec::new(), Vec::new());
    for kill in 0..kills {
        // A confirmed change, and the kill at once after it.
        let new_weight = f64::from(kill) + 2.0;
        let set = cluster.headroom(&["role", "set", "web", "--weight", &new_weight.to_string()]);
        assert_eq!(set.code, 0, "{set:?}");
        let killed = Instant::now();
        let (_, gap) = cluster.kill_leader();
        gaps.push(gap);
        wait_until("the agent is back", || cluster.status()["agents"][0]["connected"] == true);
        returns.push(killed.elapsed());
        assert_eq!(weight(&cluster, "web"), Some(new_weight), "a confirmed change is lost");
        wait_until("the task is back", || cluster.task("one")["state"] == "running");
        let status = cluster.status();
        assert_eq!(status["agents"][0]["agent_id"], agent);
        assert!(status["epoch"].as_u64() > epoch, "a new epoch: {status}");
        epoch = status["epoch"].as_u64();
        assert_eq!(cluster.workspace.cgroups.containers(), containers, "tasks ended or started");
    }
    for (what, spans) in [("the next leader", &mut gaps), ("the agent's return", &mut returns)] {
        spans.sort();
        let (median, longest) = (spans[spans.len() / 2], spans[spans.len() - 1]);
        println!(
            "{kills} kills; from a kill to {what}: median {median:.1?}, longest {longest:.1?}"
        );
    }

    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}

#[test]
fn a_leader_that_was_stopped_says_nothing_more() {
    let Some(cluster) = start() else { return };
    let leader = cluster.wait_for_leader(None);
    let info = json!({"user": "root", "name": "watcher", "roles": ["*"], "failover_timeout": 60.0,
        "capabilities": [{"type": "MULTI_ROLE"}]});
    let framework = MesosFramework::subscribe(cluster.address(leader), &info).expect("subscribed");
    // No process can hold back what it was already writing when it was stopped.
    while framework.event(LONG).expect("an offer")["type"] != "OFFERS" {}
    cluster.signal(leader, Signal::SIGSTOP);
    let next = cluster.wait_for_leader(Some(leader));
    // Whatever the leader sent before it was stopped.
    while framework.event(Duration::from_millis(100)).is_ok() {}
    let stopped = Instant::now();
    while stopped.elapsed() < SESSION {
        // A late answer says nothing.
        let is_well = cluster.health(next).is_none_or(|health| health == "ok\n");
        assert!(is_well, "{}", cluster.log(next));
    }

    cluster.signal(leader, Signal::SIGCONT);
    let event = framework.event(LONG);
    assert_eq!(event, Err(NoEvent::Ended), "it spoke after its lease had ended");
    wait_until("it is a standby", || {
        cluster.health(leader).is_some_and(|health| health.contains(cluster.address(next)))
    });
    // It redirects, as a standby of Mesos does.
    assert_eq!(get(cluster.address(leader), "/api/v1/scheduler").0, 307);
    // A gRPC client looks for the leader only when it connects, so no connection to a standby lasts.
    // Idle ones of HTTP/1 are closed after 30 s anyway.
    let mut connection = TcpStream::connect(cluster.address(leader)).expect("connected");
    connection.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout");
    connection.write_all(b"GET /healthz HTTP/1.1\r\nHost: standby\r\n\r\n").expect("asked");
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("the standby closes the connection");
    assert!(answer.contains("standby"), "{answer}");
}

#[test]
fn a_member_of_the_ensemble_may_die() {
    let Some(mut cluster) = start() else { return };
    let set = |cluster: &Allocators, weight: &str| {
        cluster.headroom(&["role", "set", "web", "--weight", weight]).code == 0
    };
    let epoch = cluster.status()["epoch"].clone();
    let leading = cluster.zookeeper.leading_member();
    let follower = (leading + 1) % 3;
    cluster.zookeeper.kill_member(follower);
    assert!(set(&cluster, "2"), "a write needs two of three members");
    assert_eq!(cluster.status()["epoch"], epoch, "another allocator leads without need");
    cluster.zookeeper.start_member(follower);
    cluster.zookeeper.wait_until_it_serves();

    // The others first elect a new one, which may take longer than the lease of the allocator.
    cluster.zookeeper.kill_member(leading);
    wait_until("changes are confirmed again", || set(&cluster, "3"));
    assert_eq!(weight(&cluster, "web"), Some(3.0));
    wait_until("the agent is linked", || cluster.status()["agents"][0]["connected"] == true);
}

#[test]
fn without_a_majority_nobody_leads_and_tasks_run_on() {
    let Some(cluster) = start() else { return };
    let run = cluster.start_waiting_task();
    let epoch = cluster.status()["epoch"].as_u64();
    let leader = cluster.wait_for_leader(None);
    // They hang, and so does every request to them.
    let hanging = [0, 1];
    for member in hanging {
        cluster.zookeeper.signal_member(member, Signal::SIGSTOP);
    }
    wait_until("the leader gives up", || {
        cluster.health(leader).is_some_and(|health| health != "ok\n")
    });
    let until = Instant::now() + SESSION * 2;
    while Instant::now() < until {
        assert!((0..3).all(|number| !cluster.leads(number)), "a leader without a majority");
    }
    for member in hanging {
        cluster.zookeeper.signal_member(member, Signal::SIGCONT);
    }
    let _ = cluster.wait_for_leader(None);
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    assert!(cluster.status()["epoch"].as_u64() > epoch);
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}
