//! Proof that a caller is the executor that it names.
//!
//! An executor finds a token in its environment, as in Mesos, and clients of Mesos' own library send it. Others
//! send none (pymesos 0.3.15): then the connection must belong to a process of the executor's container.

use super::CallError;
use crate::tasks::executors::peer::Peer;
use axum::http::{HeaderMap, header};
use headroom_agent_cgroups::ContainerCgroup;
use headroom_server::callers::canonical;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

/// The variable in an executor's environment that holds its token.
pub const TOKEN_VARIABLE: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";

/// What proves that a caller is an executor.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The id of its container.
    pub container: String,
    /// The one in its environment.
    pub token: Option<String>,
    /// The container's processes are in there.
    pub cgroup: Option<ContainerCgroup>,
    /// All of them descend from this one: for an agent without cgroups.
    pub supervisor: Option<i32>,
}

/// The bearer token of a request, if it has one.
pub(super) fn token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

impl Credentials {
    /// Checks a caller. It may read many small files, so it belongs on a thread that may block.
    pub(super) fn check(&self, token: Option<&str>, peer: &Peer) -> Result<(), CallError> {
        let is_proven = match (token, &self.token) {
            (Some(sent), Some(own)) => sent == own,
            _ => peer.is_in(&self.container) || self.owns(peer),
        };
        if !is_proven {
            return Err(CallError::Unproven);
        }
        peer.prove(&self.container);
        Ok(())
    }

    /// Whether the client's end of a connection is a socket of the container's processes.
    fn owns(&self, peer: &Peer) -> bool {
        let pids = self.processes();
        // Each network namespace has its own table.
        let mut networks = BTreeSet::new();
        let mut sockets = BTreeSet::new();
        for pid in &pids {
            if fs::read_link(format!("/proc/{pid}/ns/net")).is_ok_and(|net| networks.insert(net)) {
                let tables = ["tcp", "tcp6"].map(|name| format!("/proc/{pid}/net/{name}"));
                let tables = tables.iter().filter_map(|path| fs::read_to_string(path).ok());
                sockets.extend(tables.filter_map(|table| socket(&table, peer.client, peer.server)));
            }
        }
        let is_open = |file: fs::DirEntry| {
            fs::read_link(file.path()).is_ok_and(|file| sockets.contains(&file))
        };
        !sockets.is_empty()
            && pids.iter().any(|pid| {
                let files = fs::read_dir(format!("/proc/{pid}/fd"));
                files.into_iter().flatten().flatten().any(is_open)
            })
    }

    fn processes(&self) -> Vec<i32> {
        match (&self.cgroup, self.supervisor) {
            (Some(cgroup), _) => cgroup.procs().unwrap_or_default(),
            (None, Some(supervisor)) => descendants(supervisor),
            (None, None) => Vec::new(),
        }
    }
}

/// All processes below one, by the parents that /proc names: not every kernel lists children.
fn descendants(ancestor: i32) -> Vec<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let pid = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if let (Some(pid), Ok(stat)) = (pid, fs::read_to_string(entry.path().join("stat")))
            && let Some(parent) = parent(&stat)
        {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut found = children.remove(&ancestor).unwrap_or_default();
    let mut next = 0;
    while let Some(pid) = found.get(next).copied() {
        found.extend(children.remove(&pid).unwrap_or_default());
        next += 1;
    }
    found
}

/// Field 4 of /proc/PID/stat. The name before it may hold spaces and parentheses.
fn parent(stat: &str) -> Option<i32> {
    stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
}

/// The socket with these two ends in a table of the kernel's (proc_pid_net(5)), by the name that
/// descriptors in /proc have.
fn socket(table: &str, own: SocketAddr, other: SocketAddr) -> Option<PathBuf> {
    let ends = (canonical(own), canonical(other));
    let lines = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let inode = lines.into_iter().find_map(|fields| {
        let line_ends = (address(fields.get(1)?)?, address(fields.get(2)?)?);
        (line_ends == ends).then(|| fields.get(9).copied().map(str::to_owned)).flatten()
    });
    inode.map(|inode| format!("socket:[{inode}]").into())
}

/// `0100007F:1F90`: the kernel prints an address as words in the order of the machine's bytes.
fn address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let word = |word: &[u8]| {
        let word = std::str::from_utf8(word).ok().filter(|word| word.len() == 8)?;
        u32::from_str_radix(word, 16).ok().map(u32::to_ne_bytes)
    };
    let bytes = words.as_bytes().chunks(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip: IpAddr = match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok()?.into(),
        16 => <[u8; 16]>::try_from(bytes).ok()?.into(),
        _ => return None,
    };
    Some(canonical((ip, u16::from_str_radix(port, 16).ok()?).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_server::{callers::Callers, connections::Table};
    use std::net::{TcpListener, TcpStream};

    fn peer(client: SocketAddr, server: SocketAddr) -> Peer {
        let caller = Callers::of(server).accepted(client, server);
        Peer::new(Table::new(|| 1).enter(-1, caller, client, server))
    }

    #[test]
    fn an_address_is_read_as_the_kernel_prints_it() {
        let loopback = if cfg!(target_endian = "little") { "0100007F" } else { "7F000001" };
        let read = |text: String| address(&text).map(|address| address.to_string());
        assert_eq!(read(format!("{loopback}:1F90")).as_deref(), Some("127.0.0.1:8080"));
        let mapped = if cfg!(target_endian = "little") { "FFFF0000" } else { "0000FFFF" };
        let mapped = format!("0000000000000000{mapped}{loopback}:0050");
        assert_eq!(read(mapped).as_deref(), Some("127.0.0.1:80"));
        assert_eq!(read("7F:1".into()), None);
    }

    /// C1: any process of the node could speak for an executor.
    #[test]
    fn a_caller_needs_the_token_or_a_process_in_the_container() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = listener.local_addr().expect("an address");
        let stream = TcpStream::connect(server).expect("a connection");
        let client = stream.local_addr().expect("an address");
        let of = |supervisor| Credentials {
            container: "c1".into(),
            token: Some("secret".into()),
            cgroup: None,
            supervisor: Some(supervisor),
        };
        // This test's parent has the test among its descendants, and the test has no child.
        let parent = of(std::os::unix::process::parent_id() as i32);
        let stranger = of(std::process::id() as i32);
        assert_eq!(stranger.check(Some("secret"), &peer(client, server)), Ok(()));
        assert_eq!(parent.check(Some("guess"), &peer(client, server)), Err(CallError::Unproven));
        assert_eq!(stranger.check(None, &peer(client, server)), Err(CallError::Unproven));
        let proven = peer(client, server);
        assert_eq!(parent.check(None, &proven), Ok(()));
        assert!(proven.is_in("c1") && !proven.is_in("c2"));
        let closed = peer("127.0.0.1:1".parse().expect("an address"), server);
        assert_eq!(parent.check(None, &closed), Err(CallError::Unproven));
    }

    #[test]
    fn a_bearer_token_is_read_and_no_other() {
        let with = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, header::HeaderValue::from_static(value));
            headers
        };
        assert_eq!(token(&with("Bearer abc")), Some("abc"));
        assert_eq!(token(&with("bearer abc")), Some("abc"));
        assert_eq!(token(&with("Basic abc")), None);
        assert_eq!(token(&HeaderMap::new()), None);
    }
}
