//! Compares the counted network bytes with what a process has sent and received.

use std::{
    net::UdpSocket,
    os::{fd::AsRawFd as _, unix::net::UnixDatagram},
};

use nix::sys::wait::waitpid;

use super::{account::Container, loaded, skip};
use crate::probe::{NetworkBytes, ProbeConfig, workload::Process};

#[test]
fn bytes_of_ip_sockets_are_counted_once() {
    if skip() {
        return;
    }
    let mut probe = loaded(&ProbeConfig { interrupt: false, ..ProbeConfig::default() });
    if probe.absences().iter().any(|it| it.reason == "that needs Linux 6.3") {
        return headroom_test_support::skip!("needs Linux 6.3");
    }
    let container = Container::create("bytes");
    let key = container.key(&mut probe);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(socket.local_addr().unwrap()).unwrap();
    let (local, _peer) = UnixDatagram::pair().unwrap();
    let mut buffer = [0; 1_000];
    let talk = || {
        for _ in 0..100 {
            let _ = socket.send(&buffer);
            let _ = socket.peek(&mut buffer);
            let _ = socket.recv(&mut buffer);
        }
        let _ = (socket.send(&buffer[..7]), local.send(&buffer));
    };
    let sockets = [socket.as_raw_fd(), local.as_raw_fd()];
    // SAFETY: the body only makes system calls.
    let mut process =
        unsafe { Process::start_with_sockets(&container.cgroups(), None, &sockets, talk) }.unwrap();
    waitpid(process.pid, None).unwrap();
    process.ended = true;
    let counted = probe.sched(&key).unwrap().network;
    assert_eq!(counted, Some(NetworkBytes { received: 100_000, sent: 100_007 }));
}
