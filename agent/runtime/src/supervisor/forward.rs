//! `headroom forward` on the node: finds a task's own listener, and copies between that and the standard streams. The tasks
//! of a node share its ports, so the number alone could lead to another user's server.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream},
    os::fd::AsFd as _,
    thread,
};

/// The state of such a socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

const MAX_LISTED_PORTS: usize = 20;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoListener {
    #[error("nothing in the task listens on port {0}; it has no open port")]
    NoPorts(u16),
    #[error("nothing in the task listens on port {port}; it has {others}")]
    OtherPorts { port: u16, others: String },
}

/// Where one of these processes listens on the port, and which one does.
pub(super) fn find_listener(
    pids: &BTreeSet<i32>,
    port: u16,
) -> Result<(SocketAddr, i32), NoListener> {
    let mut tables = BTreeSet::new();
    let mut listeners = Vec::new();
    let mut others = BTreeSet::new();
    for pid in pids {
        if fs::read_link(format!("/proc/{pid}/ns/net")).is_ok_and(|it| tables.insert(it)) {
            for table in ["tcp", "tcp6"] {
                let text =
                    fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
                listeners.extend(text.lines().filter_map(parse_listener));
            }
        }
        let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        let files: BTreeSet<_> = files.filter_map(|it| fs::read_link(it.path()).ok()).collect();
        for (address, inode) in &listeners {
            if !files.contains(std::path::Path::new(&format!("socket:[{inode}]"))) {
                continue;
            }
            if address.port() == port {
                return Ok((*address, *pid));
            }
            others.insert(address.port());
        }
    }
    if others.is_empty() {
        return Err(NoListener::NoPorts(port));
    }
    let others =
        Vec::from_iter(others.iter().take(MAX_LISTED_PORTS).map(u16::to_string)).join(", ");
    Err(NoListener::OtherPorts { port, others })
}

/// The address at which it is reached, and its inode. The kernel prints words of 32 bits in the machine's byte order.
fn parse_listener(line: &str) -> Option<(SocketAddr, u64)> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else { return None };
    let (hex, port) = local.split_once(':')?;
    let word = |at| Some(u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..hex.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    let ip = match ip {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    Some((SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?), inode.parse().ok()?))
}

/// Returns when the server has closed the connection.
pub(super) fn relay(address: SocketAddr) -> io::Result<()> {
    let socket = TcpStream::connect(address).or_else(|error| match address.ip() {
        // A socket for both families, where IPv6 is switched off.
        IpAddr::V6(ip) if ip.is_loopback() => {
            TcpStream::connect((Ipv4Addr::LOCALHOST, address.port()))
        }
        _ => Err(error),
    })?;
    socket.set_nodelay(true)?;
    let to_server = socket.try_clone()?;
    thread::Builder::new().spawn(move || {
        copy(io::stdin(), &to_server).and_then(|()| to_server.shutdown(Shutdown::Write))
    })?;
    copy(&socket, File::from(io::stdout().as_fd().try_clone_to_owned()?))
}

/// `io::copy` would use splice(2), which keeps a pipe locked while it waits for a socket.
fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut piece = vec![0; 64 << 10];
    while let length @ 1.. = from.read(&mut piece)? {
        to.write_all(&piece[..length])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listener_of_these_processes_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.9:0").unwrap();
        let address = listener.local_addr().unwrap();
        let own = nix::unistd::getpid().as_raw();
        let find = |pid| find_listener(&BTreeSet::from([pid]), address.port());
        assert_eq!(find(own), Ok((address, own)));
        assert!(find(nix::unistd::getppid().as_raw()).is_err());
    }
}
