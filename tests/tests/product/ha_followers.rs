//! Thousands of agents look for the next leader at once.

use headroom_test_support::skip;
use std::{
    fs,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use headroom_tests::{
    Daemon, Workspace, ZooKeeper, can_run, free_port, program, try_get, wait_until,
};
use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    signal::Signal,
};

/// More than the usual number of connections that wait for a server.
const MANY: usize = 2_000;

/// If each attempt wrote something, the ensemble would be busy with that while it has to elect the next
/// leader.
#[test]
fn agents_without_a_leader_write_nothing_to_the_ensemble() {
    let workspace = Workspace::new();
    let ensemble = can_run().then(|| ZooKeeper::start(1, workspace.path())).flatten();
    let Some(ensemble) = ensemble else { return };
    let mut command = program("headroom agent");
    command.args(["--allocator", &ensemble.url("headroom")]);
    command.args(["--cgroup-parent", workspace.cgroups.parent(), "--ebpf", "off"]);
    // Only there, each attempt has a line.
    command.args(["--log", "info,headroom_agent=debug"]);
    command.arg("--state-dir").arg(workspace.state());
    let agent = Daemon::start(command, &workspace.path().join("agent.log"));
    let attempts = || agent.log().matches("no allocator answers").count();
    wait_until("it has looked", || attempts() >= 1);
    let before = ensemble.newest_write();
    wait_until("it has looked again", || attempts() >= 4);
    assert_eq!(ensemble.newest_write(), before, "{}", agent.log());
}

/// It reads the registry before it accepts connections. An agent that found no place in the queue would
/// try again after a second or more.
#[test]
fn an_allocator_that_takes_over_turns_no_agent_away() {
    let bound = fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap_or_default();
    let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    if bound.trim().parse::<usize>().unwrap_or(0) < MANY || descriptors < 2 * MANY as u64 {
        return skip!("the system allows too few connections");
    }
    setrlimit(Resource::RLIMIT_NOFILE, descriptors, descriptors).expect("up to the hard limit");
    let (workspace, address) = (Workspace::new(), format!("127.0.0.1:{}", free_port()));
    let mut command = program("headroom allocator");
    command.args(["--listen", &address, "--state-dir"]).arg(workspace.state());
    let allocator = Daemon::start(command, &workspace.path().join("allocator.log"));
    wait_until("it serves", || try_get(&address, "/healthz").is_ok());
    allocator.signal(Signal::SIGSTOP);
    let address: SocketAddr = address.parse().expect("an address");
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(1));
    let connected: Result<Vec<_>, _> = (0..MANY).map(connect).collect();
    assert!(connected.is_ok(), "{connected:?}");
}
