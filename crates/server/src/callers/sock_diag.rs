//! Asks the kernel for the socket at the other end of a connection, or for all of them (`sock_diag(7)`). This needs no
//! rights.

use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, sendto, socket,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::{AsRawFd as _, OwnedFd},
};

/// `struct nlmsghdr`, `struct inet_diag_req_v2` and `struct inet_diag_msg` (linux/netlink.h,
/// linux/inet_diag.h).
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = 56;
const ANSWER_BYTES: usize = 72;
/// An answer with all its attributes.
const MAX_ANSWER_BYTES: usize = 4_096;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_DUMP: u16 = 0x300;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
/// The kernel sends no larger piece of a list.
const MAX_PIECE_BYTES: usize = 32_768;
/// The attribute with the socket's cgroup (Linux 5.9).
const INET_DIAG_CGROUP_ID: u16 = 21;
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// States of sockets (net/tcp_states.h).
const TCP_SYN_SENT: u8 = 2;
const TCP_SYN_RECV: u8 = 3;
const TCP_TIME_WAIT: u8 = 6;
const TCP_CLOSE: u8 = 7;
const TCP_LISTEN: u8 = 10;

/// A socket of this machine, in the network namespace of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    /// The user that opened it.
    pub uid: u32,
    /// The id of its cgroup v2, which is also the inode of that directory. None: the kernel is too
    /// old.
    pub cgroup: Option<u64>,
}

/// The socket at the client's end of a connection. `None`: it is on another machine, in another
/// network namespace, or closed.
#[must_use]
pub fn identify(client: SocketAddr, server: SocketAddr) -> Option<Socket> {
    let ends = [canonical(client), canonical(server)];
    let found = read(&ask(&request(ends)?)?)?;
    // If the connection is gone, the kernel names who listens on the client's port.
    let is_end = ![TCP_SYN_SENT, TCP_SYN_RECV, TCP_LISTEN].contains(&found.state);
    found.socket.filter(|_| is_end && found.ends == ends)
}

/// The socket that listens at an address of this machine. `None`: there is none.
#[must_use]
pub fn identify_listener(address: SocketAddr) -> Option<Socket> {
    let address = canonical(address);
    // No connection has port 0.
    let found = read(&ask(&request([address, (address.ip(), 0).into()])?)?)?;
    found.socket.filter(|_| found.state == TCP_LISTEN)
}

/// Which sockets to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// TCP listeners, and UDP sockets without a peer. This is cheap.
    Servers,
    /// Connections too, and since Linux 6.5 TCP sockets that are only bound.
    All,
}

/// An open socket with a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BoundSocket {
    pub is_tcp: bool,
    pub port: u16,
    /// No other socket has the same until the next boot.
    pub cookie: u64,
    /// As in [`Socket`].
    pub cgroup: Option<u64>,
}

/// The TCP and UDP sockets in the network namespace of this process.
///
/// # Errors
/// The kernel does not list them.
pub fn bound_sockets(listing: Listing) -> io::Result<Vec<BoundSocket>> {
    let mut sockets = Vec::new();
    for (protocol, server_state) in
        [(SockProtocol::Tcp, TCP_LISTEN), (SockProtocol::Udp, TCP_CLOSE)]
    {
        let states = match listing {
            Listing::Servers => 1 << server_state,
            Listing::All => !(1_u32 << TCP_TIME_WAIT),
        };
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut request = header(NLM_F_REQUEST | NLM_F_DUMP, family, protocol, states);
            request.resize(HEADER_BYTES + REQUEST_BYTES, 0);
            let is_tcp = protocol == SockProtocol::Tcp;
            match dump(&request, |answer| sockets.extend(read_bound(answer, is_tcp))) {
                // The module for UDP is optional, and so is IPv6.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && (!is_tcp || family == AddressFamily::Inet6) => {}
                done => done?,
            }
        }
    }
    Ok(sockets)
}

fn dump(request: &[u8], mut each: impl FnMut(&[u8])) -> io::Result<()> {
    let netlink = send(request)?;
    let mut piece = vec![0; MAX_PIECE_BYTES];
    loop {
        let length = recv(netlink.as_raw_fd(), &mut piece, MsgFlags::MSG_DONTWAIT)?;
        let mut rest = &piece[..length];
        while let Some(length) = u32_at(rest, 0).map(|length| length as usize) {
            let answer = rest.get(..length.max(HEADER_BYTES)).ok_or(io::ErrorKind::InvalidData)?;
            if matches!(u16_at(answer, 4), Some(NLMSG_DONE | NLMSG_ERROR)) {
                return match u32_at(answer, HEADER_BYTES).unwrap_or(0).cast_signed() {
                    0.. => Ok(()),
                    errno => Err(io::Error::from_raw_os_error(-errno)),
                };
            }
            each(answer);
            rest = rest.get(answer.len().next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

fn read_bound(answer: &[u8], is_tcp: bool) -> Option<BoundSocket> {
    let Found { ends: [own, _], socket, .. } = read(answer)?;
    let [low, high] = [44, 48].map(|at| u32_at(answer, HEADER_BYTES + at).map(u64::from));
    Some(BoundSocket {
        is_tcp,
        port: own.port(),
        cookie: low? | high? << 32,
        cgroup: socket?.cgroup,
    })
}

/// An IPv4 address as such, also where a socket for both families names it in IPv6.
#[must_use]
pub fn canonical(address: SocketAddr) -> SocketAddr {
    (address.ip().to_canonical(), address.port()).into()
}

fn send(request: &[u8]) -> nix::Result<OwnedFd> {
    let (family, kind) = (AddressFamily::Netlink, SockType::Datagram);
    let netlink = socket(family, kind, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkSockDiag)?;
    sendto(netlink.as_raw_fd(), request, &NetlinkAddr::new(0, 0), MsgFlags::empty())?;
    Ok(netlink)
}

/// A request up to the socket's ID. `states`: a bit for each.
fn header(flags: u16, family: AddressFamily, protocol: SockProtocol, states: u32) -> Vec<u8> {
    let mut message = Vec::with_capacity(HEADER_BYTES + REQUEST_BYTES);
    message.extend(((HEADER_BYTES + REQUEST_BYTES) as u32).to_ne_bytes());
    message.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    message.extend(flags.to_ne_bytes());
    // Sequence and port, which one request needs not.
    message.extend([0; 8]);
    message.extend([family as u8, protocol as u8, 0, 0]);
    message.extend(states.to_ne_bytes());
    message
}

fn ask(request: &[u8]) -> Option<Vec<u8>> {
    let netlink = send(request).ok()?;
    let mut answer = vec![0; MAX_ANSWER_BYTES];
    // The kernel answers before `sendto` returns.
    let length = recv(netlink.as_raw_fd(), &mut answer, MsgFlags::MSG_DONTWAIT).ok()?;
    answer.truncate(length);
    Some(answer)
}

/// Asks for exactly one socket. Its own address comes first.
fn request(ends: [SocketAddr; 2]) -> Option<Vec<u8>> {
    let family = match ends {
        [SocketAddr::V4(_), SocketAddr::V4(_)] => AddressFamily::Inet,
        [SocketAddr::V6(_), SocketAddr::V6(_)] => AddressFamily::Inet6,
        _ => return None,
    };
    let mut message = header(NLM_F_REQUEST, family, SockProtocol::Tcp, u32::MAX);
    ends.iter().for_each(|end| message.extend(end.port().to_be_bytes()));
    ends.iter().for_each(|end| message.extend(in_16_bytes(end.ip())));
    // Any interface.
    message.extend([0; 4]);
    message.extend(ANY_COOKIE);
    Some(message)
}

fn in_16_bytes(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V6(ip) => ip.octets(),
        IpAddr::V4(ip) => {
            let mut bytes = [0; 16];
            bytes[..4].copy_from_slice(&ip.octets());
            bytes
        }
    }
}

/// What the kernel says of a socket.
pub(super) struct Found {
    state: u8,
    ends: [SocketAddr; 2],
    /// `None`: its process has closed it.
    socket: Option<Socket>,
}

pub(super) fn read(answer: &[u8]) -> Option<Found> {
    if u16_at(answer, 4)? != SOCK_DIAG_BY_FAMILY {
        return None;
    }
    let message = answer.get(HEADER_BYTES..)?;
    let socket = Socket { uid: u32_at(message, 64)?, cgroup: cgroup(message.get(ANSWER_BYTES..)?) };
    // A closed socket has no inode, and its user reads as root.
    let is_open = u32_at(message, 68)? != 0;
    Some(Found {
        state: *message.get(1)?,
        ends: ends_in(message)?,
        socket: is_open.then_some(socket),
    })
}

/// The two addresses in a `struct inet_diag_msg`.
fn ends_in(message: &[u8]) -> Option<[SocketAddr; 2]> {
    let is_v4 = i32::from(*message.first()?) == AddressFamily::Inet as i32;
    let end = |port: usize, ip: usize| {
        let port = u16::from_be_bytes(message.get(port..port + 2)?.try_into().ok()?);
        let ip: IpAddr = match is_v4 {
            true => <[u8; 4]>::try_from(message.get(ip..ip + 4)?).ok()?.into(),
            false => <[u8; 16]>::try_from(message.get(ip..ip + 16)?).ok()?.into(),
        };
        Some(canonical((ip, port).into()))
    };
    Some([end(4, 8)?, end(6, 24)?])
}

fn cgroup(mut attributes: &[u8]) -> Option<u64> {
    loop {
        let (length, kind) = (usize::from(u16_at(attributes, 0)?), u16_at(attributes, 2)?);
        if kind == INET_DIAG_CGROUP_ID {
            return Some(u64::from_ne_bytes(attributes.get(4..12)?.try_into().ok()?));
        }
        // Each begins at a multiple of 4 bytes, and has a header of 4.
        attributes = attributes.get(length.max(4).next_multiple_of(4)..)?;
    }
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::{
        sys::socket::{Shutdown, shutdown},
        unistd::geteuid,
    };
    use proptest::prelude::*;
    use std::{
        io::{Read as _, Write as _},
        net::{TcpListener, TcpStream},
        os::unix::process::CommandExt as _,
        process::Command,
    };

    fn listen(address: &str) -> (TcpListener, u16) {
        let listener = TcpListener::bind(address).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        (listener, port)
    }

    /// Accepts a connection, and asks for the other end.
    fn accepted(listener: &TcpListener) -> (TcpStream, Option<Socket>) {
        let (stream, client) = listener.accept().expect("a connection");
        let found = identify(client, stream.local_addr().expect("an address"));
        (stream, found)
    }

    #[test]
    fn the_owner_of_a_connection_is_found_whichever_family_names_it() {
        for (listens, connects) in [
            ("127.0.0.1:0", "127.0.0.1"),
            ("[::1]:0", "[::1]"),
            ("[::]:0", "127.0.0.1"),
            ("127.0.0.1:0", "[::ffff:127.0.0.1]"),
        ] {
            // Some machines have no IPv6.
            if listens.starts_with('[') && TcpListener::bind(listens).is_err() {
                continue;
            }
            let (listener, port) = listen(listens);
            let client = TcpStream::connect(format!("{connects}:{port}")).expect("a connection");
            let (_stream, found) = accepted(&listener);
            let found = found.expect("a socket");
            assert_eq!(found.uid, geteuid().as_raw(), "{connects}");
            assert_ne!(found.cgroup, Some(0), "{connects}");
            drop(client);
        }
    }

    #[test]
    fn another_user_is_not_taken_for_root() {
        if !headroom_test_support::is_privileged() {
            return;
        }
        let (listener, port) = listen("127.0.0.1:0");
        let script = format!("exec 3<>/dev/tcp/127.0.0.1/{port}; read -r line <&3");
        let mut bash = Command::new("bash");
        let mut client = bash.args(["-c", &script]).uid(54_321).spawn().expect("bash");
        let (mut stream, found) = accepted(&listener);
        assert_eq!(found.map(|found| found.uid), Some(54_321));
        stream.write_all(b"done\n").expect("written");
        assert!(client.wait().expect("an end").success());
    }

    #[test]
    fn the_owner_of_a_listening_socket_is_found() {
        for listens in ["127.0.0.1:0", "0.0.0.0:0", "[::]:0"] {
            let Ok(listener) = TcpListener::bind(listens) else { continue };
            let port = listener.local_addr().expect("an address").port();
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            let found = identify_listener(address).map(|found| found.uid);
            assert_eq!(found, Some(geteuid().as_raw()), "{listens}");
            // A child that another test has just forked would keep a closed socket listening.
            shutdown(listener.as_raw_fd(), Shutdown::Both).expect("a shutdown");
            assert_eq!(identify_listener(address), None, "{listens}");
        }
    }

    /// The kernel reports a closed socket as root's.
    #[test]
    fn a_closed_connection_is_nobodys() {
        let (listener, port) = listen("127.0.0.1:0");
        let client = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        drop(client);
        let (mut stream, client) = listener.accept().expect("a connection");
        assert_eq!(stream.read(&mut [0]).expect("an end"), 0);
        let server = stream.local_addr().expect("an address");
        assert_eq!(identify(client, server), None);
        drop(stream);
        // Root may listen on the port that the client had.
        if let Ok(other) = TcpListener::bind(client) {
            assert_eq!(identify(client, server), None, "{other:?} only listens");
        }
        assert_eq!(identify("10.1.2.3:4000".parse().expect("an address"), server), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_answer_is_read_or_refused(
            noise: Vec<u8>, attributes in prop::collection::vec(any::<u8>(), 0..200), id: u64, uid: u32,
        ) {
            let _ = read(&noise);
            let mut answer = [1; HEADER_BYTES + ANSWER_BYTES];
            answer[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
            answer[HEADER_BYTES + 64..][..4].copy_from_slice(&uid.to_ne_bytes());
            let found = |attributes: &[u8]| read(&[&answer[..], attributes].concat())?.socket;
            prop_assert_eq!(found(&attributes).map(|socket| socket.uid), Some(uid));
            // Another attribute, and what fills it up to a multiple of 4 bytes.
            let mut cgroup = [5_u16.to_ne_bytes(), 1_u16.to_ne_bytes(), [9, 0], [0, 0]].concat();
            cgroup.extend(12_u16.to_ne_bytes());
            cgroup.extend(INET_DIAG_CGROUP_ID.to_ne_bytes());
            cgroup.extend(id.to_ne_bytes());
            cgroup.extend(&noise);
            prop_assert_eq!(found(&cgroup), Some(Socket { uid, cgroup: Some(id) }));
        }
    }
}
