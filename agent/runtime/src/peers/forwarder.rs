//! Carries connections between a container and the other services of its job.
//!
//! Both supervisors prove their keys by TLS. The caller then sends the port, and the other side answers with one byte
//! once its container has taken the connection.

use super::{Peer, ServiceNames, SocketLookup, load};
use headroom_tls::{Authority, Key, Server, Trust};
use nix::sys::socket::{setsockopt, sockopt};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Maximum number of connections of a container in each direction. Further ones wait.
const MAX_FORWARDED: usize = 4_096;
/// How long a connection waits for an instance that takes it.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long one instance may take to answer.
const ATTEMPT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);
/// An instance that did not answer is asked last for so long.
const SHUNNED: Duration = Duration::from_secs(10);
/// A silent node is probed after so many seconds, and as often; three probes without an answer end a connection.
const PROBE_S: u32 = 7;
const TAKEN: u8 = 1;

/// The supervisor's part, before its container runs.
pub struct Forwarder {
    listener: TcpListener,
    shared: Shared,
}

struct Shared {
    dir: PathBuf,
    names: ServiceNames,
    key: Key,
    server: Server,
    /// Instances take turns.
    turn: AtomicUsize,
    /// By their keys.
    silent: Mutex<BTreeMap<String, Instant>>,
}

impl Forwarder {
    /// Opens the node's port. `dir`: the container's documents.
    pub async fn open(dir: &Path, names: ServiceNames) -> io::Result<Self> {
        let key = Key::new().map_err(io::Error::other)?;
        let authority = Authority::new(key.clone()).map_err(io::Error::other)?;
        let server = Server::new(authority, None, |_| {}).map_err(io::Error::other)?;
        let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, names.port)).await {
            Ok(listener) => listener,
            Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, names.port)).await?,
        };
        let _ = headroom_server::descriptors::raise();
        let (turn, silent) = Default::default();
        Ok(Self {
            listener,
            shared: Shared { dir: dir.to_owned(), names, key, server, turn, silent },
        })
    }

    /// The fingerprint of its key.
    pub fn key(&self) -> String {
        self.shared.key.fingerprint().to_string()
    }

    /// Serves until the supervisor ends. `own`: the container's address on its network.
    pub fn start(self, lookup: SocketLookup, own: IpAddr) -> io::Result<()> {
        let SocketLookup { listener, held } = lookup;
        listener.set_nonblocking(true)?;
        let (caught, shared) = (TcpListener::from_std(listener)?, Arc::new(self.shared));
        let inwards = Arc::clone(&shared);
        tokio::spawn(serve(self.listener, move |stream| Arc::clone(&inwards).let_in(stream, own)));
        tokio::spawn(async move {
            let _held = held;
            serve(caught, move |stream| Arc::clone(&shared).carry_out(stream)).await;
        });
        Ok(())
    }
}

async fn serve<F>(listener: TcpListener, carry: impl Fn(TcpStream) -> F)
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let room = Arc::new(Semaphore::new(MAX_FORWARDED));
    while let Ok(place) = Arc::clone(&room).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let carried = carry(stream);
        // Both ends see a broken connection for themselves.
        tokio::spawn(async move { (carried.await.is_ok(), place) });
    }
}

impl Shared {
    /// A connection from the container.
    async fn carry_out(self: Arc<Self>, mut inner: TcpStream) -> io::Result<()> {
        let wanted = inner.local_addr()?;
        let service = self.names.service_at(wanted).ok_or(io::ErrorKind::NotFound)?;
        inner.set_nodelay(true)?;
        let until = Instant::now() + TIMEOUT;
        while Instant::now() < until {
            for peer in self.instances(service) {
                match timeout(ATTEMPT, self.call(&peer, wanted.port())).await {
                    Ok(Ok(mut outer)) => {
                        return copy_bidirectional(&mut inner, &mut outer).await.map(drop);
                    }
                    Ok(Err(_)) => {}
                    Err(_) => _ = self.silent().insert(peer.key, Instant::now()),
                }
            }
            sleep(PAUSE).await;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// In the order in which they are asked.
    fn instances(&self, service: &str) -> Vec<Peer> {
        let mut peers = load(&self.dir);
        peers.retain(|peer| peer.service == service);
        if peers.iter().any(|peer| peer.is_well) {
            peers.retain(|peer| peer.is_well);
        }
        let first = self.turn.fetch_add(1, Ordering::Relaxed) % peers.len().max(1);
        peers.rotate_left(first);
        let mut silent = self.silent();
        silent.retain(|_, since| since.elapsed() < SHUNNED);
        peers.sort_by_key(|peer| silent.contains_key(&peer.key));
        peers
    }

    fn silent(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Instant>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn call(
        &self,
        peer: &Peer,
        port: u16,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let key = peer.key.parse().map_err(io::Error::other)?;
        let trust = Trust::new(key, self.key.clone()).map_err(io::Error::other)?;
        let stream = TcpStream::connect(&peer.address).await?;
        let mut stream = trust.connect(between_nodes(stream)?).await?;
        stream.write_u16(port).await?;
        stream.flush().await?;
        stream.read_u8().await?;
        Ok(stream)
    }

    /// A connection to the node's port.
    async fn let_in(self: Arc<Self>, stream: TcpStream, own: IpAddr) -> io::Result<()> {
        let opened = async {
            let (mut outer, key) = self.server.accept(between_nodes(stream)?, own).await?;
            let key = key.ok_or(io::ErrorKind::PermissionDenied)?.to_string();
            let is_it = |peer: &Peer| peer.key == key && self.names.reaches(&peer.service);
            if !load(&self.dir).iter().any(is_it) {
                return Err(io::Error::from(io::ErrorKind::PermissionDenied));
            }
            // Not to its loopback: servers trust who comes from there.
            let inner = TcpStream::connect((own, outer.read_u16().await?)).await?;
            inner.set_nodelay(true)?;
            outer.write_u8(TAKEN).await?;
            outer.flush().await?;
            Ok((inner, outer))
        };
        let (mut inner, mut outer) = timeout(ATTEMPT, opened).await??;
        copy_bidirectional(&mut inner, &mut outer).await.map(drop)
    }
}

/// The container's end of a connection is local, so it would never notice a dead node.
fn between_nodes(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    setsockopt(&stream, sockopt::KeepAlive, &true)?;
    setsockopt(&stream, sockopt::TcpKeepIdle, &PROBE_S)?;
    setsockopt(&stream, sockopt::TcpKeepInterval, &PROBE_S)?;
    setsockopt(&stream, sockopt::TcpKeepCount, &3)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1 as wire;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[tokio::test]
    async fn only_keys_of_services_on_a_shared_network_get_through() {
        let dir = tempfile::tempdir().expect("a directory");
        let names = ServiceNames { reached: vec![("web".into(), vec![])], port: 0 };
        let open = async || Forwarder::open(dir.path(), names.clone()).await.expect("a port");
        let [db, web, apart, stranger] = [open().await, open().await, open().await, open().await];
        let listed = [("web", &web), ("apart", &apart)].map(|(service, one)| wire::Peer {
            service: service.into(),
            key: one.key(),
            ..wire::Peer::default()
        });
        let reported = wire::Peers { peers: listed.into(), ..wire::Peers::default() };
        crate::peers::store(dir.path(), &reported).expect("stored");
        let container = TcpListener::bind((HERE, 0)).await.expect("a port");
        let port = container.local_addr().expect("an address").port();
        let address = format!("{HERE}:{}", db.listener.local_addr().expect("an address").port());
        let (task, service) = Default::default();
        let peer = Peer { task, service, address, key: db.key(), is_well: true };
        let shared = Arc::new(db.shared);
        tokio::spawn(serve(db.listener, move |stream| Arc::clone(&shared).let_in(stream, HERE)));

        assert!(web.shared.call(&peer, port).await.is_ok());
        assert!(apart.shared.call(&peer, port).await.is_err());
        assert!(stranger.shared.call(&peer, port).await.is_err());
        let replaced = Peer { key: stranger.key(), ..peer };
        assert!(web.shared.call(&replaced, port).await.is_err(), "another task has the port now");
    }
}
