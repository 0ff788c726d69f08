//! The ensemble of several allocators is slow, or its disks are full.

use std::time::{Duration, Instant};

use headroom_tests::{Allocators, SmallDisk, Workspace, can_run, wait_until};

/// Longer than in other tests: the slow links use up much of it, and a busy machine needs the rest.
const SESSION: Duration = Duration::from_secs(8);
/// A tenth of the session timeout there, and the same back.
const DELAY: Duration = Duration::from_millis(800);

fn set(cluster: &Allocators, weight: u32) -> bool {
    cluster.headroom(&["role", "set", "web", "--weight", &weight.to_string()]).code == 0
}

fn weight(cluster: &Allocators) -> Option<f64> {
    let done = cluster.headroom(&["roles", "--json"]);
    let roles = (done.code == 0).then(|| done.json())?;
    let role = roles["roles"].as_array()?.iter().find(|role| role["name"] == "web")?;
    role["weight"].as_f64()
}

#[test]
fn slow_links_to_the_ensemble_cost_no_leadership() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let run = cluster.start_waiting_task();
    cluster.zookeeper.slow_down(DELAY);
    cluster.session = SESSION;
    for number in 0..3 {
        cluster.kill(number);
        cluster.start_allocator(number);
    }
    let leader = cluster.wait_for_leader(None);
    let epoch = cluster.status()["epoch"].clone();
    let begun = Instant::now();
    let mut last = 1;
    while begun.elapsed() < SESSION * 3 {
        last += 1;
        assert!(set(&cluster, last), "{}", cluster.log(leader));
    }
    assert_eq!(cluster.status()["epoch"], epoch, "another allocator led without need");

    let _ = cluster.kill_leader();
    assert_eq!(weight(&cluster), Some(f64::from(last)), "a confirmed change is lost");
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}

#[test]
fn full_disks_under_the_ensemble_lose_no_change() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let place = |member: u32| workspace.path().join(format!("zookeeper-{member}"));
    let disks: Vec<_> = (1..=3).map_while(|member| SmallDisk::mount(place(member), 64)).collect();
    if disks.len() < 3 {
        return;
    }
    let Some(mut cluster) = Allocators::start_with(workspace, Vec::new(), None) else { return };
    let run = cluster.start_waiting_task();
    let follower = (cluster.zookeeper.leading_member() + 1) % 3;
    disks[follower].fill();
    let mut confirmed = 2;
    assert!(set(&cluster, confirmed), "a write needs two of three members");

    let others = disks.iter().enumerate().filter(|(member, _)| *member != follower);
    others.for_each(|(_, disk)| disk.fill());
    // There may be room in the last page of a file.
    wait_until("no change is confirmed", || {
        let is_confirmed = set(&cluster, confirmed + 1);
        confirmed += u32::from(is_confirmed);
        !is_confirmed
    });
    wait_until("nobody leads", || (0..3).all(|number| !cluster.leads(number)));

    disks.iter().for_each(SmallDisk::free);
    // ZooKeeper ends when it cannot write. On a real host, systemd starts it again.
    for member in 0..3 {
        cluster.zookeeper.kill_member(member);
        cluster.zookeeper.start_member(member);
    }
    let _ = cluster.wait_for_leader(None);
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    // The last change was not confirmed: it may count or not.
    let found = weight(&cluster);
    let expected = [confirmed, confirmed + 1].map(|weight| Some(f64::from(weight)));
    assert!(expected.contains(&found), "{found:?} instead of {confirmed}");
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}
