//! One socket for all ports of the services' addresses in a container.
//!
//! Compose files seldom say which ports their services use. A program of the kind `sk_lookup` (Linux 5.9) hands
//! connections to any of them to our socket, also where the container itself listens on the same port.

use super::NETWORK;
use crate::bpf::{self, STACK, copy, instruction};
use aya_obj::generated::{
    BPF_ALU64, BPF_AND, BPF_CALL, BPF_EXIT, BPF_JMP, BPF_JNE, BPF_K, BPF_LDX, BPF_MEM, BPF_MOV,
    BPF_ST, BPF_W, bpf_attach_type::BPF_SK_LOOKUP, bpf_cmd, bpf_insn, bpf_map_type, bpf_prog_type,
};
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
/// Offsets in `struct bpf_sk_lookup` (linux/bpf.h).
const FAMILY: i16 = 8;
const PROTOCOL: i16 = 12;
const LOCAL_IP4: i16 = 40;
/// Numbers of the kernel's helpers.
const SK_RELEASE: i32 = 86;
const SK_ASSIGN: i32 = 124;
/// The kernel goes on with the assigned socket, or with its own lookup.
const SK_PASS: i32 = 1;

/// Catches connections until it is dropped.
#[derive(Debug)]
pub(crate) struct SocketLookup {
    pub(super) listener: TcpListener,
    /// The program stays attached while its link is open, and the socket stays in the map while that is.
    pub(super) held: [OwnedFd; 2],
}

impl SocketLookup {
    /// In the network of the process `pid`.
    pub(crate) fn attach(pid: i32) -> io::Result<Self> {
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
        let program = bpf::load(kind, Some(BPF_SK_LOOKUP), &program(map.as_raw_fd()))?;
        let mut attr = bpf::zeroed();
        // SAFETY: all fields of the union are plain numbers.
        let link = unsafe { &mut attr.link_create };
        link.__bindgen_anon_1.prog_fd = program.as_raw_fd() as u32;
        link.__bindgen_anon_2.target_fd = network.as_raw_fd() as u32;
        link.attach_type = BPF_SK_LOOKUP as u32;
        Ok(Self { listener, held: [bpf::open(bpf_cmd::BPF_LINK_CREATE, &attr)?, map] })
    }
}

/// A map whose only entry is the socket.
fn map_of(listener: &TcpListener) -> io::Result<OwnedFd> {
    let map = bpf::create_map(bpf_map_type::BPF_MAP_TYPE_SOCKMAP, (4, 8), 1)?;
    bpf::update(&map, &[0; 4], &(listener.as_raw_fd() as u64).to_ne_bytes())?;
    Ok(map)
}

fn program(map: i32) -> Vec<bpf_insn> {
    // Registers that calls keep. Arguments are in 1 to 3, results in 0.
    const CONTEXT: u8 = 6;
    const SOCKET: u8 = 7;
    let with = |operation, to, value| instruction(BPF_ALU64 | operation | BPF_K, to, 0, 0, value);
    let read = |offset| instruction(BPF_LDX | BPF_MEM | BPF_W, 2, CONTEXT, offset, 0);
    let pass_if =
        |comparison, of, value| instruction(BPF_JMP | comparison | BPF_K, of, 0, 0, value);
    let call = |helper| instruction(BPF_JMP | BPF_CALL, 0, 0, 0, helper);
    let first_half = |[a, b]: [u8; 2]| i32::from_ne_bytes([a, b, 0, 0]);
    let mut program = [
        &[copy(CONTEXT, 1), read(FAMILY), pass_if(BPF_JNE, 2, libc::AF_INET)][..],
        &[read(PROTOCOL), pass_if(BPF_JNE, 2, libc::IPPROTO_TCP)],
        &[read(LOCAL_IP4), with(BPF_AND, 2, first_half([0xff; 2]))],
        &[pass_if(BPF_JNE, 2, first_half(NETWORK))],
        &[instruction(BPF_ST | BPF_MEM | BPF_W, STACK, 0, -4, 0)],
        &bpf::look_up_or_skip(map),
        &[copy(SOCKET, 0)],
        &[copy(1, CONTEXT), copy(2, SOCKET), with(BPF_MOV, 3, 0), call(SK_ASSIGN)],
        &[copy(1, SOCKET), call(SK_RELEASE)],
    ]
    .concat();
    bpf::aim_jumps_at_end(&mut program);
    program.extend([with(BPF_MOV, 0, SK_PASS), instruction(BPF_JMP | BPF_EXIT, 0, 0, 0, 0)]);
    program
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpStream, process::Command};

    #[test]
    fn every_port_of_the_services_is_caught_and_no_other() {
        if !nix::unistd::geteuid().is_root() {
            return headroom_test_support::skip!("needs root");
        }
        nix::sched::unshare(CloneFlags::CLONE_NEWNET).expect("a network of this thread's own");
        let Ok(true) =
            Command::new("ip").args(["link", "set", "lo", "up"]).status().map(|it| it.success())
        else {
            return headroom_test_support::skip!("needs ip, of Debian's iproute2");
        };
        let own = TcpListener::bind("0.0.0.0:80").expect("a port");
        let catcher = SocketLookup::attach(nix::unistd::gettid().as_raw()).expect("attached");
        for (address, listener) in [
            ("127.77.0.1:5432", &catcher.listener),
            ("127.77.0.2:80", &catcher.listener),
            ("127.0.0.1:80", &own),
        ] {
            let _client = TcpStream::connect(address).expect(address);
            let (caught, _) = listener.accept().expect("a connection");
            assert_eq!(caught.local_addr().expect("an address").to_string(), address);
        }
        assert!(TcpStream::connect("127.0.0.1:5432").is_err());
    }
}
