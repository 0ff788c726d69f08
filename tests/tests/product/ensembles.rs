//! Ensembles of other versions and settings, with members that hang, and without their data.

use headroom_tests::{SmallEnsemble, Started, program, wait_until};
use nix::sys::signal::Signal;
use zookeeper_client::{Acl, Acls, CreateMode, Permission};

/// Requests that read several nodes came with ZooKeeper 3.6.
const MULTI_READ: i32 = 22;
/// Requests that create a node and return what the ensemble says of it came with 3.5.
const CREATE_2: i32 = 15;

/// Quotas and reservations would be gone without a word.
#[test]
fn nobody_leads_when_an_ensemble_has_lost_its_data() {
    let Some(mut ensemble) = SmallEnsemble::start(1) else { return };
    let (url, dir) = (ensemble.zookeeper.url("headroom"), ensemble.workspace.path().to_owned());
    let states = [1, 2, 3].map(|number| dir.join(format!("allocator-{number}")));
    let allocators =
        states.each_ref().map(|state| Started::new(ensemble.command_in(&url, state), &dir));
    wait_until("all know their cluster", || states.iter().all(|dir| dir.join("cluster").exists()));
    ensemble.zookeeper.lose_everything();
    for allocator in allocators {
        let done = allocator.done();
        let refuses = done.err.contains("is new, but this allocator has served cluster");
        assert!(done.code == 1 && refuses, "{done:?}");
    }
}

#[test]
fn the_next_leader_reads_the_registry_on_zookeeper_3_5() {
    let Some(mut ensemble) = SmallEnsemble::start(1) else { return };
    ensemble.zookeeper.lack(MULTI_READ);
    let url = ensemble.zookeeper.url("headroom");
    let (leader, address) = ensemble.start_leader(&url);
    let set = ["--address", &address, "role", "set", "web", "--weight", "7"];
    assert_eq!(ensemble.headroom(&set).code, 0);
    SmallEnsemble::end(leader);
    let (_next, address) = ensemble.start_leader(&url);
    let roles = ensemble.headroom(&["--address", &address, "roles", "--json"]);
    assert!(roles.out.contains("\"web\""), "{roles:?}");
}

#[test]
fn an_older_zookeeper_is_refused_by_name() {
    let Some(mut ensemble) = SmallEnsemble::start(1) else { return };
    ensemble.zookeeper.lack(CREATE_2);
    let error = ensemble.refused(&ensemble.zookeeper.url("headroom"));
    assert!(error.contains("older than ZooKeeper 3.5"), "{error}");
}

/// Else two allocators could lead: the next one begins before the old lease ends.
#[test]
fn a_leader_follows_a_shorter_session_timeout() {
    let Some(mut ensemble) = SmallEnsemble::start(1) else { return };
    let (leader, _) = ensemble.start_leader(&ensemble.zookeeper.url("headroom"));
    ensemble.zookeeper.restart_with("maxSessionTimeout=2000");
    wait_until("it has a new session", || {
        leader.err().contains("the ensemble allows a session_timeout of 2s, not 10s")
    });
    wait_until("it leads again", || leader.err().matches("listening").count() == 2);
}

#[test]
fn commands_pass_over_a_member_that_hangs() {
    let Some(ensemble) = SmallEnsemble::start(3) else { return };
    let url = ensemble.zookeeper.url("headroom");
    let (_leader, _) = ensemble.start_leader(&url);
    let hangs = (ensemble.zookeeper.leading_member() + 1) % 3;
    ensemble.zookeeper.signal_member(hangs, Signal::SIGSTOP);
    let commands = [(); 12].map(|()| {
        let mut command = program("headroom");
        command.args(["--address", &url, "status"]);
        Started::new(command, ensemble.workspace.path())
    });
    for done in commands.map(Started::done) {
        assert_eq!(done.code, 0, "{done:?}");
    }
}

#[test]
fn the_nodes_above_the_path_may_be_closed() {
    let Some(ensemble) = SmallEnsemble::start(1) else { return };
    let root = ensemble.client("");
    let closed = [Acl::new_const(Permission::READ, "world", "anyone")];
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    ensemble.runtime.block_on(async {
        root.mkdir("/infra/headroom", &options).await.expect("created");
        let _ = root.set_acl("/infra", &closed, None).await.expect("closed");
    });
    ensemble.lead(&ensemble.zookeeper.url("infra/headroom"));
}
