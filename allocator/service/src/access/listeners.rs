//! The listening sockets of this process, and the cluster's key.
//!
//! They live as long as the process. Who answers on them changes with the allocator's role (`server`).

mod members_port;

use crate::{
    access::{
        rule_files::{FileProblem, RuleFiles},
        unauthenticated::Unauthenticated,
    },
    config::Config,
    state::registry::{CLUSTER_KEY, OwnKey},
};
use headroom_server::{
    callers::Callers,
    connections::{Listener, Table, certificate_fault},
    descriptors,
};
use headroom_tls::{Authority, Key, KeyError, OwnCertificate, Server};
use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::mpsc,
};
use tracing::warn;

/// Descriptors that connections leave to the registry, the log and threads.
const RESERVED_DESCRIPTORS: usize = 64;
/// Connections at most, however many descriptors there are. One more takes the place of the one that was
/// silent for the longest time.
const MAX_CONNECTIONS: usize = 100_000;
/// Connections that wait while the allocator takes over. All agents of a cluster come then; those that
/// find no place try again after a second or more. The system also has a bound
/// (`net.core.somaxconn`).
const BACKLOG: u32 = 65_535;
/// New listening sockets that can wait for the server to take them.
const MAX_ADDED: usize = 4;

/// Why the allocator cannot accept connections.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// A file of Mesos with principals or rules can't be used.
    #[error(transparent)]
    Rules(#[from] FileProblem),
    /// The cluster's key can't be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The operator's own certificate can't be used.
    #[error(transparent)]
    Certificate(#[from] headroom_tls::CertificateError),
    /// Encrypted connections can't be accepted.
    #[error("cannot encrypt connections: {0}")]
    Tls(#[from] rustls::Error),
    /// Another process listens on the address.
    #[error("{0} is in use; stop what listens there (`ss -ltnp`), or set another `listen` address")]
    AddressInUse(SocketAddr),
    /// Listening failed for another reason.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
}

/// The sockets of this process.
#[derive(Debug)]
pub struct Socket {
    /// That of the configured address, then the members' port, if one is open.
    listeners: Mutex<Vec<(std::net::TcpListener, Callers)>>,
    /// The configured address.
    pub address: SocketAddr,
    pub table: Table,
    pub tls: Server,
    /// Who has called without a proof.
    pub strangers: Unauthenticated,
    /// The principals and rules of Mesos' files.
    pub rules: RuleFiles,
    /// To the door that is open now.
    server: Mutex<Option<mpsc::Sender<Listener>>>,
    state_dir: PathBuf,
}

impl Socket {
    pub fn bind(config: &Config) -> Result<Self, ListenError> {
        let address = config.listen;
        let fail = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => ListenError::AddressInUse(address),
            _ => ListenError::Listen { address, source },
        };
        let listener = listen(address, false).map_err(fail)?;
        let address = listener.local_addr().map_err(fail)?;
        let table = Table::new(|| {
            descriptors::bound().saturating_sub(RESERVED_DESCRIPTORS).clamp(1, MAX_CONNECTIONS)
        });
        let socket = Self {
            listeners: Mutex::new(vec![(listener, Callers::of(address))]),
            address,
            rules: RuleFiles::open(config, table.clone())?,
            table,
            tls: tls(config)?,
            strangers: Unauthenticated::default(),
            server: Mutex::default(),
            state_dir: config.state_dir.clone(),
        };
        socket.reopen();
        Ok(socket)
    }

    fn listeners(&self) -> MutexGuard<'_, Vec<(std::net::TcpListener, Callers)>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key that this allocator proves.
    pub fn key(&self) -> OwnKey {
        OwnKey::new(self.tls.authority().cluster().fingerprint(), &self.state_dir)
    }

    /// Allocators prove the cluster's key to each other.
    pub fn own_trust(&self) -> Result<headroom_tls::Trust, rustls::Error> {
        let key = self.tls.authority().cluster();
        headroom_tls::Trust::new(key.fingerprint(), key.clone())
    }

    /// The same sockets with the key that an operator has put into the state directory. None: it is in use
    /// already, or can't be used.
    pub fn with_new_key(&self, config: &Config) -> Option<Self> {
        let tls = tls(config).ok()?;
        let fingerprint = |tls: &Server| tls.authority().cluster().fingerprint();
        if fingerprint(&tls) == fingerprint(&self.tls) {
            return None;
        }
        let listeners = self.listeners();
        let listeners = listeners
            .iter()
            .map(|(socket, callers)| Ok::<_, io::Error>((socket.try_clone()?, callers.clone())));
        Some(Self {
            listeners: Mutex::new(listeners.collect::<Result<_, _>>().ok()?),
            address: self.address,
            table: self.table.clone(),
            tls,
            strangers: Unauthenticated::default(),
            rules: self.rules.clone(),
            server: Mutex::default(),
            state_dir: self.state_dir.clone(),
        })
    }

    /// Whether other machines reach this allocator.
    pub fn reaches_others(&self) -> bool {
        self.listeners().iter().any(|(_, callers)| !callers.are_local())
    }

    /// The sockets for a door, and those that are opened while it is.
    pub fn share(&self) -> io::Result<(Vec<Listener>, mpsc::Receiver<Listener>)> {
        let (added, adding) = mpsc::channel(MAX_ADDED);
        *self.server.lock().unwrap_or_else(PoisonError::into_inner) = Some(added);
        let listeners = self.listeners();
        let shared = listeners.iter().map(|(socket, callers)| copy(socket, callers));
        Ok((shared.collect::<io::Result<_>>()?, adding))
    }
}

fn copy(socket: &std::net::TcpListener, callers: &Callers) -> io::Result<Listener> {
    let socket = TcpListener::from_std(socket.try_clone()?)?;
    Ok(Listener { socket, callers: callers.clone() })
}

/// `shares_port`: it sets `SO_REUSEPORT`.
fn listen(address: SocketAddr, shares_port: bool) -> io::Result<std::net::TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // The port of an allocator that has just ended can be taken at once.
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(shares_port)?;
    headroom_server::task_access::open_to_tasks(&socket);
    socket.bind(address)?;
    socket.listen(BACKLOG)?.into_std()
}

fn tls(config: &Config) -> Result<Server, ListenError> {
    let key = cluster_key(&config.state_dir)?;
    let own = config.tls.certificate.as_ref().zip(config.tls.key.as_ref());
    let own = own.map(|(certificate, key)| OwnCertificate::load(certificate, key)).transpose()?;
    let advertised = config.advertise.as_ref().map(|it| it.address.ip());
    Ok(Server::new(Authority::new(key)?.advertising(advertised), own, certificate_fault)?)
}

/// The cluster's key, which the first start makes.
fn cluster_key(state_dir: &Path) -> Result<Key, KeyError> {
    let file = state_dir.join(CLUSTER_KEY);
    if let Some(key) = Key::load(&file)? {
        return Ok(key);
    }
    let key = Key::new()?;
    let saved = fs::create_dir_all(state_dir)
        .map_err(|source| KeyError::File { path: file.clone(), source });
    if let Err(error) = saved.and_then(|()| key.save(&file)) {
        // The disk may be full, and the allocator then waits for space.
        warn!("this start has a key of its own, which no member will know later: {error}");
    }
    Ok(key)
}
