//! The filter in the real kernel. All listeners are the test's own, in its own network namespaces.

use super::{NetworkFilter, NetworkPolicy, TaskOwner};
use headroom_agent_cgroups::{Class, Group};
use headroom_network_testbed::{Testbed, bind_in, connect_from, run, send_from, socket_in};
use headroom_server::task_access::open_to_tasks;
use nix::sys::socket::{Backlog, SockaddrStorage, connect, listen};
use std::{
    io::{self, ErrorKind},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd as _,
    thread::sleep,
    time::Duration,
};

/// Each spelling of the node's own address.
const HOST: [&str; 10] = [
    "127.0.0.1",
    "127.8.9.10",
    "0.0.0.0",
    "192.0.2.1",
    "[::1]",
    "[::]",
    "[::ffff:127.0.0.1]",
    "[::ffff:0.0.0.0]",
    "[::ffff:192.0.2.1]",
    "[2001:db8::1]",
];
const OPEN: Result<(), ErrorKind> = Ok(());
const REFUSED: Result<(), ErrorKind> = Err(ErrorKind::PermissionDenied);

#[test]
fn an_isolated_task_reaches_only_what_is_open_to_it() {
    let Some(testbed) = Testbed::new("filter") else { return };
    let policy = NetworkPolicy {
        allowed_host_ports: vec![3128],
        denied_networks: vec!["198.51.100.0/24".parse().expect("a network")],
        allowed_networks: vec!["198.51.100.3".parse().expect("a network")],
    };
    let filter = NetworkFilter::load(policy, &testbed.tree).expect("a filter");
    let task = testbed.task(Class::Revocable, "isolated");
    filter.attach(&task).and_then(|()| filter.attach(&task)).expect("attached");
    services_of_the_host_are_closed(&testbed, &task);
    only_tasks_of_the_same_owner_and_headroom_are_open(&testbed, &filter, &task);
    denied_networks_are_closed(&testbed, &task);
    a_new_docker_bridge_is_closed(&testbed, &task);

    drop(filter);
    let _services = (serve(3128), serve(5432));
    assert_eq!(reach(&task, "127.0.0.1:3128"), [OPEN; 2]);
    assert_eq!(reach(&task, "127.0.0.1:5432"), [REFUSED; 2], "the filter outlives its agent");
    packets_are_filtered_without_the_check_at_connect(&task);

    let policy = NetworkPolicy { allowed_host_ports: vec![5432], ..NetworkPolicy::default() };
    let next = NetworkFilter::load(policy, &testbed.tree).expect("the next agent's filter");
    next.attach(&task).expect("attached");
    assert_eq!(reach(&task, "127.0.0.1:3128"), [REFUSED; 2]);
    assert_eq!(reach(&task, "127.0.0.1:5432"), [OPEN; 2]);
}

/// On all addresses of both families.
fn serve(port: u16) -> (TcpListener, UdpSocket) {
    let at = ("::", port);
    (TcpListener::bind(at).expect("a port"), UdpSocket::bind(at).expect("a port"))
}

/// By TCP and by UDP.
fn reach(from: &Group, to: &str) -> [Result<(), ErrorKind>; 2] {
    [kind(connect_from(from, to)), kind(send_from(from, to))]
}

fn kind<T>(result: io::Result<T>) -> Result<(), ErrorKind> {
    result.map(drop).map_err(|error| error.kind())
}

fn services_of_the_host_are_closed(testbed: &Testbed, task: &Group) {
    let unfiltered = testbed.task(Class::Revocable, "local");
    let _services = (serve(5432), serve(53));
    for host in HOST {
        assert_eq!(reach(&unfiltered, &format!("{host}:5432")), [OPEN; 2], "{host}");
        assert_eq!(reach(task, &format!("{host}:5432")), [REFUSED; 2], "{host}");
        assert_eq!(reach(task, &format!("{host}:53")), [OPEN; 2], "{host}");
        let nobody = [Err(ErrorKind::ConnectionRefused), OPEN];
        assert_eq!(reach(task, &format!("{host}:9")), nobody, "{host}");
    }
    for broadcast in ["192.0.2.255:5432", "127.255.255.255:5432"] {
        assert_eq!(kind(send_from(task, broadcast)), REFUSED, "{broadcast}");
    }
    let guaranteed = bind_in(&testbed.task(Class::Guaranteed, "db"), "[::]:81", libc::SOCK_STREAM);
    listen(&guaranteed, Backlog::MAXCONN).expect("a listener");
    assert_eq!(kind(connect_from(task, "127.0.0.1:81")), REFUSED);
}

fn only_tasks_of_the_same_owner_and_headroom_are_open(
    testbed: &Testbed,
    filter: &NetworkFilter,
    task: &Group,
) {
    let [peer, of_bob, of_account] =
        ["peer", "bob", "account"].map(|name| testbed.task(Class::Revocable, name));
    for (cgroup, owner) in [
        (task, TaskOwner::Principal("ann".into())),
        (&peer, TaskOwner::Principal("ann".into())),
        (&of_bob, TaskOwner::Principal("bob".into())),
        (&of_account, TaskOwner::Account("ann".into())),
    ] {
        filter.register(cgroup, &owner).expect("registered");
    }
    // The table is pruned meanwhile.
    for number in 0..100 {
        let short = testbed.task(Class::Revocable, &format!("short-{number}"));
        filter.register(&short, &TaskOwner::Account("cat".into())).expect("registered");
        short.remove().expect("removed");
    }
    for (cgroup, port, expected) in [
        (task, 7001, OPEN),
        (&*peer, 7002, OPEN),
        (&*of_bob, 7003, REFUSED),
        (&*of_account, 7004, REFUSED),
        (&testbed.tree.supervisors(), 7005, REFUSED),
    ] {
        let at = format!("[::]:{port}");
        let listener = bind_in(cgroup, &at, libc::SOCK_STREAM);
        listen(&listener, Backlog::MAXCONN).expect("a listener");
        let datagrams = UdpSocket::from(bind_in(cgroup, &at, libc::SOCK_DGRAM));
        for host in HOST {
            assert_eq!(reach(task, &format!("{host}:{port}")), [expected; 2], "{host}:{port}");
            if expected == OPEN {
                assert_eq!(datagrams.recv(&mut [0; 8]).expect(host), 5);
            }
        }
        TcpStream::connect(("127.0.0.1", port)).expect("the node reaches the task");
    }
    let own = TcpListener::bind("127.0.0.1:5051").expect("a port");
    assert_eq!(kind(connect_from(task, "127.0.0.1:5051")), REFUSED);
    open_to_tasks(&own);
    assert_eq!(kind(connect_from(task, "127.0.0.1:5051")), OPEN);
}

fn denied_networks_are_closed(testbed: &Testbed, task: &Group) {
    run("ip route add default via 192.0.2.2");
    let _service = testbed.on_remote(|| {
        run("for ip in 169.254.7.7 198.51.100.2 198.51.100.3; do ip addr add $ip dev lo; done");
        serve(80)
    });
    let unfiltered = testbed.task(Class::Revocable, "local");
    for host in ["192.0.2.2", "[2001:db8::2]", "198.51.100.3"] {
        assert_eq!(reach(task, &format!("{host}:80")), [OPEN; 2], "{host}");
    }
    for host in ["169.254.7.7", "[::ffff:169.254.7.7]", "198.51.100.2"] {
        assert_eq!(reach(&unfiltered, &format!("{host}:80")), [OPEN; 2], "{host}");
        assert_eq!(reach(task, &format!("{host}:80")), [REFUSED; 2], "{host}");
    }
}

fn a_new_docker_bridge_is_closed(testbed: &Testbed, task: &Group) {
    let _container = testbed.on_remote(|| {
        run("ip addr add 172.30.0.2 dev lo");
        serve(6379)
    });
    assert_eq!(reach(task, "172.30.0.2:6379"), [OPEN; 2]);
    run("ip link add docker7 type veth peer name other; ip addr add 172.30.0.1/16 dev docker7");
    let is_closed = |_| {
        sleep(Duration::from_millis(10));
        kind(send_from(task, "172.30.0.2:6379")) == REFUSED
    };
    assert!((0..1_000).any(is_closed));
    assert_eq!(kind(connect_from(task, "172.30.0.2:6379")), REFUSED);
}

/// A route makes an address local that no interface has, so only the packet filter knows it.
fn packets_are_filtered_without_the_check_at_connect(task: &Group) {
    run("ip route add local 203.0.113.0/24 dev lo");
    assert_eq!(reach(task, "203.0.113.9:3128"), [OPEN; 2]);
    assert_eq!(kind(send_from(task, "203.0.113.9:5432")), REFUSED);
    let to: SocketAddr = "203.0.113.9:5432".parse().expect("an address");
    let socket = socket_in(task, to, libc::SOCK_STREAM | libc::SOCK_NONBLOCK);
    let _ = connect(socket.as_raw_fd(), &SockaddrStorage::from(to));
    // On loopback, a handshake needs no time.
    sleep(Duration::from_millis(50));
    assert_eq!(kind(TcpStream::from(socket).peer_addr()), Err(ErrorKind::NotConnected));
}
