//! The open connections, and who is at the other end of each.

use crate::callers::Caller;
use nix::{
    errno::Errno,
    sys::socket::{MsgFlags, Shutdown, recv, shutdown},
};
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    os::fd::RawFd,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tracing::{debug, warn};

/// How often the table learns that a connection is used.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// Newcomers get this time to speak, however many others come.
const GRACE: Duration = Duration::from_secs(1);
/// At a bound, one connection in so many gives way at once, so that the table is not searched for each
/// new one.
const CLOSED_PART: usize = 64;

/// The open connections of a daemon. Clones share them.
#[derive(Clone, Debug)]
pub struct Table(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The most that there may be.
    bound: fn() -> usize,
    /// By number. Requests may outlive their connection, and its descriptor is soon another's.
    open: Mutex<BTreeMap<u64, Entry>>,
    /// How many connections there have been.
    count: AtomicU64,
    /// Whether the system refuses connections.
    is_short: AtomicBool,
}

#[derive(Debug)]
struct Entry {
    descriptor: RawFd,
    used: Instant,
    /// It never gives way.
    is_kept: bool,
    /// It has said nothing yet, or has not agreed on the encryption.
    is_newcomer: bool,
    /// Fingerprints that it has proved.
    proved: Vec<String>,
    is_remote: bool,
}

/// The other end of one connection. Each request has it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Peer(Arc<End>);

#[derive(Debug)]
struct End {
    client: SocketAddr,
    server: SocketAddr,
    caller: Caller,
    number: u64,
    table: Table,
}

impl Table {
    /// `bound`: the most connections that there may be.
    #[must_use]
    pub fn new(bound: fn() -> usize) -> Self {
        let (open, count, is_short) = Default::default();
        Self(Arc::new(Shared { bound, open, count, is_short }))
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, Entry>> {
        self.0.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection that was just accepted.
    #[must_use]
    pub fn enter(
        &self,
        descriptor: RawFd,
        caller: Caller,
        client: SocketAddr,
        server: SocketAddr,
    ) -> Peer {
        let is_remote = !caller.is_on_this_machine();
        let (used, proved) = (Instant::now(), Vec::new());
        let entry =
            Entry { descriptor, used, is_kept: false, is_newcomer: true, proved, is_remote };
        let number = self.0.count.fetch_add(1, Ordering::Relaxed);
        self.open().insert(number, entry);
        self.0.is_short.store(false, Ordering::Relaxed);
        Peer(Arc::new(End { client, server, caller, number, table: self.clone() }))
    }

    /// Whether there is room for one more connection. If need be, those that were silent for the
    /// longest time are closed.
    pub(super) fn make_room(&self) -> bool {
        let bound = (self.0.bound)();
        self.open().len() < bound || self.close_oldest(|entry| !entry.is_kept)
    }

    /// Closes the newcomers that were silent for the longest time. False: all have just come, or wait
    /// for this daemon.
    pub(super) fn close_newcomers(&self) -> bool {
        let now = Instant::now();
        let is_old = |entry: &Entry| now.duration_since(entry.used) >= GRACE;
        self.close_oldest(|entry| entry.is_newcomer && is_old(entry) && owes_a_word(entry))
    }

    fn close_oldest(&self, may_close: impl Fn(&Entry) -> bool) -> bool {
        let mut open = self.open();
        let others = open.iter().filter(|(_, entry)| may_close(entry));
        let mut others: Vec<_> =
            others.map(|(number, entry)| (entry.used, *number, entry.descriptor)).collect();
        if others.is_empty() {
            return false;
        }
        let last = others.len() / CLOSED_PART;
        others.select_nth_unstable(last);
        for (_, number, descriptor) in &others[..=last] {
            // A connection leaves the table before its descriptor is closed, so this is its own.
            let _ = shutdown(*descriptor, Shutdown::Both);
            open.remove(number);
        }
        debug!("closed {} idle connections for new ones", last + 1);
        true
    }

    /// The system has no room.
    pub(super) fn refused(&self, error: &io::Error) {
        // Once an outage.
        if !self.0.is_short.swap(true, Ordering::Relaxed) {
            warn!("cannot accept connections: {error}");
        }
        self.close_oldest(|entry| !entry.is_kept);
    }

    /// Closes the connections that have proved one of these keys or secrets.
    pub fn close_those_of(&self, fingerprints: &[String]) {
        self.close(|_, entry| entry.proved.iter().any(|proved| fingerprints.contains(proved)));
    }

    /// The number of connections until now.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.count.load(Ordering::Relaxed)
    }

    /// Closes those of the first `count` connections that came from other machines and have proved nothing.
    pub fn close_unproven(&self, count: u64) {
        self.close(|number, entry| number < count && entry.is_remote && entry.proved.is_empty());
    }

    fn close(&self, is_meant: impl Fn(u64, &Entry) -> bool) {
        self.open().retain(|number, entry| {
            let is_meant = is_meant(*number, entry);
            if is_meant {
                let _ = shutdown(entry.descriptor, Shutdown::Both);
            }
            !is_meant
        });
    }
}

/// Whether nothing has come that was not read yet.
fn owes_a_word(entry: &Entry) -> bool {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    matches!(recv(entry.descriptor, &mut [0], flags), Ok(0) | Err(Errno::EAGAIN))
}

impl Peer {
    /// The client's end.
    #[must_use]
    pub fn client(&self) -> SocketAddr {
        self.0.client
    }

    /// The server's end.
    #[must_use]
    pub fn server(&self) -> SocketAddr {
        self.0.server
    }

    /// Whose connection it is.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.0.caller
    }

    /// It never gives way to a newer connection.
    pub fn keep(&self) {
        if let Some(entry) = self.0.table.open().get_mut(&self.0.number) {
            entry.is_kept = true;
        }
    }

    /// It is no newcomer any more.
    pub(super) fn has_spoken(&self) {
        if let Some(entry) = self.0.table.open().get_mut(&self.0.number) {
            entry.is_newcomer = false;
        }
    }

    /// It rests on this key or secret, and is closed when that counts no more.
    pub fn rests_on(&self, fingerprint: &str) {
        if let Some(entry) = self.0.table.open().get_mut(&self.0.number)
            && !entry.proved.iter().any(|proved| proved == fingerprint)
        {
            entry.proved.push(fingerprint.to_owned());
        }
    }

    /// A message has come. The table learns it at most once a second.
    pub(super) fn note_use(&self, noted: &mut Option<Instant>) {
        let now = Instant::now();
        if noted.is_none_or(|noted| now - noted >= NOTE_INTERVAL) {
            *noted = Some(now);
            if let Some(entry) = self.0.table.open().get_mut(&self.0.number) {
                entry.used = now;
            }
        }
    }

    pub(super) fn leave(&self) {
        self.0.table.open().remove(&self.0.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::Callers;
    use std::os::fd::AsRawFd as _;
    use tokio::{
        io::AsyncReadExt as _,
        net::{TcpListener, TcpStream},
    };

    #[tokio::test]
    async fn the_connection_that_was_silent_longest_gives_way() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let table = Table::new(|| 3);
        let (mut clients, mut streams, mut peers) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..3 {
            assert!(table.make_room());
            clients.push(TcpStream::connect(address).await.expect("connected"));
            let (stream, client) = listener.accept().await.expect("accepted");
            let caller = Callers::of(address).accepted(client, address);
            peers.push(table.enter(stream.as_raw_fd(), caller, client, address));
            streams.push(stream);
        }
        // The first is kept, so the second is the oldest.
        peers[0].keep();
        assert!(table.make_room());
        assert_eq!(clients[1].read(&mut [0]).await.expect("an end"), 0);
        peers[2].rests_on("a");
        table.close_those_of(&["a".to_owned()]);
        assert_eq!(clients[2].read(&mut [0]).await.expect("an end"), 0);
        assert_eq!(table.open().len(), 1);
        assert!(!table.close_oldest(|entry| !entry.is_kept), "only a kept one is left");
        peers[0].leave();
        assert_eq!(table.open().len(), 0);
    }
}
