//! One socket for all ports of the services' addresses in a container.
//!
//! Compose files seldom say which ports their services use. A program of the kind `sk_lookup` (Linux 5.9) hands
//! connections to any of them to our socket, also where the container itself listens on the same port.

use aya_obj::generated::{bpf_attach_type::BPF_SK_LOOKUP, bpf_map_type, bpf_prog_type};
use headroom_linux::bpf;
use nix::sched::{CloneFlags, setns};
use std::{
    fs::File,
    io,
    net::{Ipv4Addr, TcpListener},
    os::fd::{AsRawFd as _, OwnedFd},
    thread,
};

/// Our socket needs some port, and no service uses this one (tcpmux).
const OWN_PORT: u16 = 1;

/// Catches connections until it is dropped.
#[derive(Debug)]
pub struct SocketLookup {
    pub(super) listener: TcpListener,
    /// The program stays attached while its link is open, and the socket stays in the map while that is.
    pub(super) held: [OwnedFd; 2],
}

impl SocketLookup {
    /// In the network of the process `pid`.
    pub fn attach(pid: i32) -> io::Result<Self> {
        let network = File::open(format!("/proc/{pid}/ns/net"))?;
        let listen = || {
            setns(&network, CloneFlags::CLONE_NEWNET)?;
            // Loopback may not be up yet.
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, OWN_PORT))
        };
        let listener = thread::scope(|scope| scope.spawn(listen).join());
        let listener = listener.map_err(|_| io::Error::other("a thread has failed"))??;
        let map = map_of(&listener)?;
        let kind = bpf_prog_type::BPF_PROG_TYPE_SK_LOOKUP;
        let program =
            bpf::load("service_lookup", kind, Some(BPF_SK_LOOKUP), &[("FORWARDER", &map)])?;
        Ok(Self { listener, held: [bpf::link(&program, BPF_SK_LOOKUP, &network)?, map] })
    }
}

/// A map whose only entry is the socket.
fn map_of(listener: &TcpListener) -> io::Result<OwnedFd> {
    let map = bpf::create_map(bpf_map_type::BPF_MAP_TYPE_SOCKMAP, (4, 8), 1)?;
    bpf::update(&map, &[0; 4], &(listener.as_raw_fd() as u64).to_ne_bytes())?;
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpStream, process::Command};

    #[test]
    fn every_port_of_the_services_is_caught_and_no_other() {
        if !headroom_test_support::is_privileged() {
            return;
        }
        nix::sched::unshare(CloneFlags::CLONE_NEWNET).expect("a network of this thread's own");
        headroom_test_support::needs!(Iproute2);
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        let own = TcpListener::bind("0.0.0.0:80").expect("a port");
        let lookup = SocketLookup::attach(nix::unistd::gettid().as_raw()).expect("attached");
        for (address, listener) in [
            ("127.77.0.1:5432", &lookup.listener),
            ("127.77.0.2:80", &lookup.listener),
            ("127.0.0.1:80", &own),
        ] {
            let _client = TcpStream::connect(address).expect(address);
            let (caught, _) = listener.accept().expect("a connection");
            assert_eq!(caught.local_addr().expect("an address").to_string(), address);
        }
        assert!(TcpStream::connect("127.0.0.1:5432").is_err());
    }
}
