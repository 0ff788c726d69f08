//! Asks the kernel for the socket at the other end of a connection, or for all of them (`sock_diag(7)`). This needs no
//! rights.

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, Nla as _};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{
        AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, TCP_LISTEN, TCP_SYN_RECV, TCP_SYN_SENT,
    },
    inet::{ExtensionFlags, InetRequest, InetResponse, SocketId, StateFlags},
};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, sendto, socket,
};
use std::{io, net::SocketAddr, os::fd::AsRawFd as _};

/// The kernel sends no larger piece of a list.
const MAX_PIECE_BYTES: usize = 32_768;
/// The attribute with the socket's cgroup (Linux 5.9).
const INET_DIAG_CGROUP_ID: u16 = 21;
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// Also those states that the library has no name for.
const ALL_STATES: StateFlags = StateFlags::from_bits_retain(u32::MAX);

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
    let found = find(ends)?;
    let id = &found.header.socket_id;
    let found_ends =
        [(id.source_address, id.source_port), (id.destination_address, id.destination_port)];
    // If the connection is gone, the kernel names who listens on the client's port.
    let is_end = ![TCP_SYN_SENT, TCP_SYN_RECV, TCP_LISTEN].contains(&found.header.state);
    let has_these_ends = found_ends.map(|end| canonical(end.into())) == ends;
    if is_end && has_these_ends { open_socket(&found) } else { None }
}

/// The socket that listens at an address of this machine. `None`: there is none.
#[must_use]
pub fn identify_listener(address: SocketAddr) -> Option<Socket> {
    let address = canonical(address);
    // No connection has port 0.
    let found = find([address, (address.ip(), 0).into()])?;
    if found.header.state == TCP_LISTEN { open_socket(&found) } else { None }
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
        [(IPPROTO_TCP, StateFlags::LISTEN), (IPPROTO_UDP, StateFlags::CLOSE)]
    {
        let states = match listing {
            Listing::Servers => server_state,
            Listing::All => ALL_STATES.difference(StateFlags::TIME_WAIT),
        };
        let is_tcp = protocol == IPPROTO_TCP;
        for (family, socket_id) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
            let request = InetRequest {
                family,
                protocol,
                extensions: ExtensionFlags::empty(),
                states: states.clone(),
                socket_id,
            };
            let add = |found: InetResponse| {
                let SocketId { source_port: port, cookie, .. } = found.header.socket_id;
                let bound = |socket: Socket| BoundSocket {
                    is_tcp,
                    port,
                    cookie: u64::from_ne_bytes(cookie),
                    cgroup: socket.cgroup,
                };
                sockets.extend(open_socket(&found).map(bound));
            };
            match ask(request, NLM_F_REQUEST | NLM_F_DUMP, add) {
                // The module for UDP is optional, and so is IPv6.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && (!is_tcp || family == AF_INET6) => {}
                done => done?,
            }
        }
    }
    Ok(sockets)
}

/// An IPv4 address as such, also where a socket for both families names it in IPv6.
#[must_use]
pub fn canonical(address: SocketAddr) -> SocketAddr {
    (address.ip().to_canonical(), address.port()).into()
}

/// Asks for exactly one socket. Its own address comes first.
fn find([own, peer]: [SocketAddr; 2]) -> Option<InetResponse> {
    if own.is_ipv4() != peer.is_ipv4() {
        return None;
    }
    let request = InetRequest {
        family: if own.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: ALL_STATES,
        socket_id: SocketId {
            source_port: own.port(),
            destination_port: peer.port(),
            source_address: own.ip(),
            destination_address: peer.ip(),
            interface_id: 0,
            cookie: ANY_COOKIE,
        },
    };
    let mut found = None;
    ask(request, NLM_F_REQUEST, |answer| found = Some(answer)).ok()?;
    found
}

/// Calls `each` with the answer, or with all answers of a list.
fn ask(request: InetRequest, flags: u16, mut each: impl FnMut(InetResponse)) -> io::Result<()> {
    let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(request));
    message.header.flags = flags;
    message.finalize();
    let mut piece = vec![0; MAX_PIECE_BYTES];
    message.serialize(&mut piece);
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkSockDiag,
    )?;
    sendto(
        netlink.as_raw_fd(),
        &piece[..message.buffer_len()],
        &NetlinkAddr::new(0, 0),
        MsgFlags::empty(),
    )?;
    loop {
        // The kernel answers before `sendto` returns, and prepares the next piece before `recv` does.
        let length = recv(netlink.as_raw_fd(), &mut piece, MsgFlags::MSG_DONTWAIT)?;
        let mut rest = &piece[..length];
        while !rest.is_empty() {
            let answer = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            rest =
                rest.get((answer.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
            match answer.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => each(*found),
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                NetlinkPayload::Done(done) if done.code < 0 => {
                    return Err(io::Error::from_raw_os_error(-done.code));
                }
                NetlinkPayload::Done(_) => return Ok(()),
                _ => {}
            }
        }
        if flags & NLM_F_DUMP == 0 {
            return Ok(());
        }
    }
}

/// A socket that its process has closed has no inode, and its user reads as root.
fn open_socket(found: &InetResponse) -> Option<Socket> {
    let mut attributes = found.nlas.iter();
    let cgroup = attributes.find(|it| it.kind() == INET_DIAG_CGROUP_ID && it.value_len() == 8).map(
        |attribute| {
            let mut id = [0; 8];
            attribute.emit_value(&mut id);
            u64::from_ne_bytes(id)
        },
    );
    (found.header.inode != 0).then_some(Socket { uid: found.header.uid, cgroup })
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::{
        sys::socket::{Shutdown, shutdown},
        unistd::geteuid,
    };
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
}
