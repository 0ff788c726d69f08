//! The connections of a daemon: plain or TLS on the same port, bounded in number.
//!
//! At the bound a new connection takes the place of the one that was silent for the longest time, so
//! neither idle nor slow clients keep anybody out.

mod socket;
mod table;

pub use socket::Connection;
pub use table::{Peer, Table};

use crate::callers::Callers;
use headroom_tls::{Fingerprint, Server, is_tls};
use nix::sys::socket::{setsockopt, sockopt::KeepAlive};
use socket::{Io, Socket};
use std::{
    io,
    net::SocketAddr,
    os::fd::AsRawFd as _,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
    time::{Sleep, sleep, timeout},
};
use tokio_stream::Stream;
use tracing::{debug, warn};

/// The pause after the system has refused a connection, or when no other one can give way.
const PAUSE: Duration = Duration::from_millis(100);
/// Time for a client to agree on the encryption, once it has begun.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Clients that have said nothing yet, or have not agreed on the encryption. There is no limit in time
/// on the first byte: Mesos' clients open a connection for later. One more takes the place of the one
/// that was silent for the longest time, and waits while all have just come.
const MAX_NEWCOMERS: usize = 4_096;

/// Whether something may still be written. A leader stops when its lease ends.
pub type MayWrite = Arc<dyn Fn() -> bool + Send + Sync>;

/// A socket that listens, and how its callers are recognised.
#[derive(Debug)]
pub struct Listener {
    /// The socket.
    pub socket: TcpListener,
    /// Its callers.
    pub callers: Callers,
}

/// Accepts connections.
pub struct Incoming {
    listeners: Vec<Listener>,
    /// Further ones, opened later.
    added: mpsc::Receiver<Listener>,
    tls: Option<Server>,
    may_write: MayWrite,
    table: Table,
    /// Clients that have not said anything yet.
    greetings: JoinSet<Option<Connection>>,
    /// Accepted while there was no room: by listener, with the client's address.
    held: Option<(usize, TcpStream, SocketAddr)>,
    /// Runs while no connection can be accepted.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Incoming {
    /// `tls`: for clients that want to encrypt. `added`: listeners that are opened later.
    #[must_use]
    pub fn new(
        listeners: Vec<Listener>,
        added: mpsc::Receiver<Listener>,
        tls: Option<Server>,
        table: Table,
        may_write: MayWrite,
    ) -> Self {
        let greetings = JoinSet::new();
        Self { listeners, added, tls, may_write, table, greetings, held: None, pause: None }
    }

    /// False: there is no room.
    fn take(&mut self, at: usize, stream: TcpStream, client: SocketAddr) -> bool {
        let has_place = self.greetings.len() < MAX_NEWCOMERS || self.table.close_newcomers();
        if !has_place || !self.table.make_room() {
            self.held = Some((at, stream, client));
            return false;
        }
        if let Err(error) = self.enter(at, stream, client) {
            debug!("a connection broke at once: {error}");
        }
        true
    }

    fn enter(&mut self, at: usize, stream: TcpStream, client: SocketAddr) -> io::Result<()> {
        // With Nagle's algorithm, an order waits up to 40 ms for the TCP acknowledgement of the
        // previous one (RFC 896, RFC 1122).
        stream.set_nodelay(true)?;
        // An idle connection has no timeout, so only the kernel can find out that its client has vanished.
        setsockopt(&stream, KeepAlive, &true)?;
        let server = stream.local_addr()?;
        let caller = self.listeners[at].callers.accepted(client, server);
        let peer = self.table.enter(stream.as_raw_fd(), caller, client, server);
        let socket = Socket::new(stream, peer, Arc::clone(&self.may_write));
        self.greetings.spawn(greet(socket, self.tls.clone()));
        Ok(())
    }

    /// Accepts a connection from each listener, so that a busy one does not keep the others waiting.
    fn accept(&mut self, context: &mut Context<'_>) -> Accepted {
        while let Poll::Ready(Some(listener)) = self.added.poll_recv(context) {
            self.listeners.push(listener);
        }
        if let Some((at, stream, client)) = self.held.take()
            && !self.take(at, stream, client)
        {
            return Accepted::NoRoom;
        }
        let mut accepted = Accepted::None;
        for at in 0..self.listeners.len() {
            match self.listeners[at].socket.poll_accept(context) {
                Poll::Pending => continue,
                Poll::Ready(Ok((stream, client))) => {
                    if !self.take(at, stream, client) {
                        return Accepted::NoRoom;
                    }
                }
                Poll::Ready(Err(error)) if is_of_the_client(&error) => {
                    debug!("a connection broke: {error}");
                }
                // accept(2): the socket no longer listens. Its daemon has shut it down.
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {
                    self.listeners.remove(at);
                    return Accepted::Some;
                }
                Poll::Ready(Err(error)) => {
                    self.table.refused(&error);
                    return Accepted::NoRoom;
                }
            }
            accepted = Accepted::Some;
        }
        accepted
    }
}

/// What became of one look at all listeners.
enum Accepted {
    /// Nobody waits. Whoever comes next wakes the task.
    None,
    /// More may wait.
    Some,
    /// Nothing can be accepted now.
    NoRoom,
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            // First those that have spoken: however many come, they are served.
            if let Poll::Ready(Some(greeted)) = self.greetings.poll_join_next(context) {
                match greeted {
                    Ok(Some(connection)) => return Poll::Ready(Some(Ok(connection))),
                    Ok(None) | Err(_) => continue,
                }
            }
            if let Some(pause) = &mut self.pause {
                if pause.as_mut().poll(context).is_pending() {
                    return Poll::Pending;
                }
                self.pause = None;
            }
            match self.accept(context) {
                Accepted::None => return Poll::Pending,
                Accepted::Some => {}
                // The next turn registers the pause.
                Accepted::NoRoom => self.pause = Some(Box::pin(sleep(PAUSE))),
            }
        }
    }
}

/// Waits for the client's first byte, which says whether it encrypts. `None`: the client is gone.
async fn greet(socket: Socket, tls: Option<Server>) -> Option<Connection> {
    let mut first = [0];
    if socket.peek(&mut first).await.ok()? == 0 {
        return None;
    }
    let peer = socket.peer().clone();
    let Some(tls) = tls.filter(|_| is_tls(first[0])) else {
        peer.has_spoken();
        return Some(Connection { io: Io::Plain(socket), peer });
    };
    let address = peer.server().ip();
    match timeout(HANDSHAKE, tls.accept(socket, address)).await {
        Ok(Ok((stream, key))) => {
            peer.caller().encrypts(key.as_ref().map(Fingerprint::to_string));
            peer.has_spoken();
            Some(Connection { io: Io::Tls(Box::new(stream)), peer })
        }
        Ok(Err(error)) => {
            debug!("{} failed the TLS handshake: {error}", peer.client());
            None
        }
        Err(_) => None,
    }
}

fn is_of_the_client(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

/// A receiver for daemons that open no listener later.
#[must_use]
pub fn no_more() -> mpsc::Receiver<Listener> {
    mpsc::channel(1).1
}

/// Logs why a changed certificate is not used.
pub fn certificate_fault(fault: &dyn std::fmt::Display) {
    warn!("the previous certificate stays in use: {fault}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt as _;
    use tokio_stream::StreamExt as _;

    async fn listen() -> (Listener, SocketAddr) {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = socket.local_addr().expect("an address");
        (Listener { socket, callers: Callers::of(address) }, address)
    }

    async fn connect(address: SocketAddr, word: &[u8]) -> TcpStream {
        let mut client = TcpStream::connect(address).await.expect("connected");
        client.write_all(word).await.expect("sent");
        client
    }

    /// All of them wait at once, which some systems allow to 128.
    const CROWD: usize = 100;

    #[tokio::test]
    async fn neither_a_crowd_nor_the_silent_keep_others_waiting() {
        let ((busy, crowded), (quiet, own)) = (listen().await, listen().await);
        let mut clients = vec![connect(own, b"").await];
        for _ in 0..CROWD {
            clients.push(connect(crowded, b"G").await);
        }
        clients.push(connect(own, b"G").await);
        let (table, may_write) = (Table::new(|| 2 * CROWD), Arc::new(|| true));
        let mut incoming = Incoming::new(vec![busy, quiet], no_more(), None, table, may_write);
        let mut before = 0;
        while incoming.next().await.expect("more").expect("one").peer().server() != own {
            before += 1;
        }
        assert!(before < CROWD / 2, "{before} of the crowd came first");
    }
}
