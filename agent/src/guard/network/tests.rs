//! The guard in the real kernel, on a shaped link between two network namespaces.

use super::NetworkGuard;
use headroom_agent_cgroups::Class;
use headroom_agent_core::guard::Protection;
use headroom_agent_measure::probe::{Probe, ProbeConfig};
use headroom_network_testbed::{Testbed, connect_from, run, socket_in};
use std::{
    io::{self, Read as _},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd as _,
    thread::{self, sleep},
    time::Duration,
};

const SERVER: &str = "192.0.2.2:80";
/// The link's speed.
const BYTES_PER_S: u64 = 2_000_000;

/// Ends the transfer when it is dropped.
struct Transfer(TcpStream);

impl Transfer {
    fn start(own: TcpStream, server: &TcpListener, is_upload: bool) -> Self {
        let (near, far) =
            (own.try_clone().expect("a socket"), server.accept().expect("a client").0);
        let (mut from, mut to) = if is_upload { (near, far) } else { (far, near) };
        from.set_write_timeout(Some(Duration::from_secs(60))).expect("a timeout");
        thread::spawn(move || io::copy(&mut io::repeat(0).take(1 << 28), &mut from));
        thread::spawn(move || io::copy(&mut to, &mut io::sink()));
        Self(own)
    }

    fn option(&self, level: i32, name: i32) -> u32 {
        let (mut value, mut length) = (0_u32, 4);
        // SAFETY: the pointers and the length describe the variables.
        let failed = unsafe {
            libc::getsockopt(self.0.as_raw_fd(), level, name, (&raw mut value).cast(), &mut length)
        };
        assert_eq!(failed, 0);
        value
    }

    fn is_paced(&self) -> bool {
        self.option(libc::SOL_SOCKET, libc::SO_MAX_PACING_RATE) != u32::MAX
    }

    fn is_clamped(&self) -> bool {
        self.option(libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP) < 32 << 10
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let _ = self.0.shutdown(std::net::Shutdown::Both);
    }
}

fn start_guard(testbed: &Testbed) -> NetworkGuard {
    let config = ProbeConfig { block: false, interrupt: false, ..ProbeConfig::default() };
    let mut probe = Probe::load(&config);
    let guard = NetworkGuard::start(&mut probe, Some(&testbed.tree), Protection::Balanced);
    guard.unwrap_or_else(|| panic!("{:?}", probe.absences()))
}

fn datagram_socket(testbed: &Testbed, class: Class) -> UdpSocket {
    let to: SocketAddr = SERVER.parse().expect("an address");
    socket_in(&testbed.task(class, &format!("{class:?}")), to, libc::SOCK_DGRAM).into()
}

fn shape_and_serve(testbed: &Testbed) -> TcpListener {
    let shape = |interface: &str| {
        run(&format!(
            "tc qdisc add dev {interface} root tbf rate {BYTES_PER_S}bps burst 16kb latency 50ms"
        ));
    };
    shape("uplink");
    testbed.on_remote(|| {
        shape("downlink");
        TcpListener::bind(SERVER).expect("a port")
    })
}

/// Steps the guard while the owner sends requests. Returns false after 30 s.
fn run_until(guard: &mut NetworkGuard, owner: &UdpSocket, is_done: &dyn Fn() -> bool) -> bool {
    (0..3_000).any(|tick| {
        let _ = owner.send_to(b"request", SERVER);
        if tick % 25 == 0 {
            guard.step();
        }
        sleep(Duration::from_millis(10));
        is_done()
    })
}

#[test]
fn lent_transfers_are_limited_beside_an_owner_and_freed_again() {
    let Some(testbed) = Testbed::new("pacing") else { return };
    let server = shape_and_serve(&testbed);
    let mut guard = start_guard(&testbed);
    let transfer = |id, is_upload| {
        // Docker runs a container in a cgroup below that of its task.
        testbed.tree.outer(Class::Revocable, id).expect("a cgroup");
        let container = testbed.tree.nested(Class::Revocable, id, "docker").expect("a cgroup");
        let own = connect_from(&container, SERVER);
        Transfer::start(own.expect("a connection"), &server, is_upload)
    };
    let upload = transfer("upload", true);
    // The download's handshake waits in the upload's queue, so its own shortest round trip is too long.
    sleep(Duration::from_millis(100));
    let download = transfer("download", false);
    let owner = datagram_socket(&testbed, Class::Guaranteed);
    let wait_until = |guard: &mut NetworkGuard, what: &str, is_done: &dyn Fn() -> bool| {
        assert!(run_until(guard, &owner, is_done), "{what}: {:?}", guard.limits());
    };

    wait_until(&mut guard, "both are limited", &|| upload.is_paced() && download.is_clamped());
    let limits = guard.limits();
    let devices: Vec<_> = limits.iter().map(|limit| limit.device.as_str()).collect();
    assert_eq!(devices, ["uplink (upload)", "uplink (download)"]);
    assert!(limits.iter().all(|limit| limit.bytes_per_s < Some(BYTES_PER_S)), "{limits:?}");

    testbed.task(Class::Guaranteed, "upload");
    wait_until(&mut guard, "a promoted task is free", &|| !upload.is_paced());
    assert!(download.is_clamped());

    let next = start_guard(&testbed);
    wait_until(&mut guard, "the next agent clears the limit", &|| !download.is_clamped());
    guard = next;
    wait_until(&mut guard, "and finds its own", &|| download.is_clamped());
    drop(guard);
    sleep(Duration::from_secs(4));
    assert!(download.is_clamped(), "a stopped agent leaves the limit");
    super::lift_earlier_limits(&testbed.tree);
    let is_lifted = (0..300).any(|_| {
        sleep(Duration::from_millis(100));
        !download.is_clamped()
    });
    assert!(is_lifted, "an agent without a guard lifts it");
}

#[test]
fn a_slow_peers_limit_does_not_hold_for_another_peer() {
    const OTHER: &str = "192.0.2.3:80";
    let Some(testbed) = Testbed::new("paths") else { return };
    let server = shape_and_serve(&testbed);
    let other = testbed.on_remote(|| {
        run("ip address replace 192.0.2.3/24 dev downlink");
        TcpListener::bind(OTHER).expect("a port")
    });
    let mut guard = start_guard(&testbed);
    let task = testbed.task(Class::Revocable, "upload");
    let slow = Transfer::start(connect_from(&task, SERVER).expect("a connection"), &server, true);
    let owner = datagram_socket(&testbed, Class::Guaranteed);
    assert!(run_until(&mut guard, &owner, &|| slow.is_paced()));
    let is_paced = |peer| Transfer(connect_from(&task, peer).expect("a connection")).is_paced();
    assert_eq!([SERVER, OTHER].map(is_paced), [true, false]);

    drop(other.accept());
    let second = Transfer::start(connect_from(&task, OTHER).expect("a connection"), &other, true);
    assert!(run_until(&mut guard, &owner, &|| second.is_paced()), "it fills the link too");
}

#[test]
fn datagrams_that_queue_in_the_node_are_limited() {
    let Some(testbed) = Testbed::new("datagrams") else { return };
    shape_and_serve(&testbed);
    let _receiver = testbed.on_remote(|| UdpSocket::bind(SERVER).expect("a port"));
    let mut guard = start_guard(&testbed);
    let [owner, lent] = Class::ALL.map(|class| datagram_socket(&testbed, class));
    let shared = std::sync::Arc::clone(&guard.shared);
    let send = |count| {
        let before = shared.pacing.traffic().bytes[0][0];
        for _ in 0..count {
            lent.send_to(&[0; 1_000], SERVER).expect("a dropped datagram is no error");
        }
        (shared.pacing.traffic().bytes[0][0] - before) / 1_000
    };
    assert!(run_until(&mut guard, &owner, &|| send(40) > 0 && !shared.limits().is_empty()));
    assert!(run_until(&mut guard, &owner, &|| send(400) < 200));
}

#[test]
fn an_owner_is_named_by_its_cgroup() {
    let Some(testbed) = Testbed::new("names") else { return };
    let name = |group: &headroom_agent_cgroups::Group| {
        let id = group.inode(headroom_agent_cgroups::Controller::Unified).expect("cgroup v2");
        super::owner_name::owner_name(&testbed.tree, id)
    };
    assert_eq!(name(&testbed.task(Class::Guaranteed, "web")), "a guaranteed task");
    assert_eq!(name(&testbed.tree.supervisors()), testbed.tree.parent());
}
