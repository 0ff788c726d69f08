//! One of several allocators: a standby until it is elected, then the leader until its lease ends.
//!
//! The ensemble decides who leads, and holds the registry. `headroom-zookeeper` has the rules of both;
//! `candidacy` sends its requests. What may fail, and what each side then believes:
//!
//! | what fails | the leader | the others |
//! |---|---|---|
//! | the leader dies | | its node vanishes after the session timeout; the next one leads |
//! | it is stopped or cut off | its lease ends first: it writes nothing more | the same |
//! | no agent reaches it | lets the next one lead (`headroom_zookeeper::isolation`) | the next one leads |
//! | it wakes up later | its lease has ended: it becomes a standby | follow the next leader |
//! | a write, without an answer | asks whether it was done, else repeats it | |
//! | a member of the ensemble | goes on with another member | go on |
//! | the majority of the ensemble | becomes a standby when its lease ends | nobody leads; tasks run on |
//! | the next leader, while it takes over | | the next one takes over; the epoch has grown |
//! | an allocator lacks the key of a closed cluster | | it stays out of the election (`keyless`) |
//! | the ensemble, which comes back without its data | refuses the new registry, and ends | the same |
//! | the ensemble, which restarts with a shorter session timeout | enters the election again | go on |
//!
//! Each allocator notes its cluster in its state directory: the leader before it writes the first
//! record, a standby half a second after that at the latest. If leader and ensemble lose their data in this time, a
//! standby begins a new registry; nothing older than that is lost. An allocator with a new state
//! directory knows no cluster, and takes an empty registry for a new one.
//!
//! A deposed leader cannot write to the registry: each write is refused once its node is gone. The
//! next leader reads the registry after that, and so sees all writes that were ever confirmed. That
//! takes it a second for 10,000 agents and 3,000 roles, so standbys do not read anything in advance.

mod campaign;
mod input_copies;
mod isolation;
pub(crate) mod key_check;
mod peer_list;
mod standby;
mod standby_auth;

use crate::daemon::{leader, router::HttpServer, serve_error::ServeError};
use headroom_allocator_api::{
    events::{EventLog, Webhooks},
    store,
};
use headroom_allocator_service::{
    access::listeners::Socket,
    config::Config,
    migrate::MigrationSettings,
    state::{
        lease::Lease,
        peers::{Election, Peers},
        registry::{Begun, Ensemble, RegistryError, candidacy::Candidacy},
    },
};
use headroom_client::discovery::EnsembleUrl;
use headroom_zookeeper::{election::Candidates, isolation::Isolation};
use input_copies::copy_inputs;
use isolation::is_isolated;
use peer_list::{follow_standbys, introduce};
use standby_auth::StandbyAuth;
use std::{
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::sleep,
};
use tracing::{info, warn};

/// Pause after a failure, before the next attempt.
const RETRY: Duration = Duration::from_millis(500);
/// Lifetime of connections to a standby. A gRPC client looks for the leader only when it connects.
const CONNECTION_AGE: Duration = Duration::from_secs(1);

/// How a standby's time ends.
enum Turn {
    /// It leads now.
    Elected,
    /// An operator has given it another key, with which it listens on the same sockets.
    NewKey(Box<Socket>),
    /// It shuts down.
    Over,
}

/// One of several allocators.
struct Member<'a> {
    config: &'a Config,
    url: &'a EnsembleUrl,
    socket: Arc<Socket>,
    /// For clients and the other allocators.
    address: SocketAddr,
    peers: Peers,
    isolation: Isolation,
    auth: StandbyAuth,
}

/// Takes part in elections, and leads when elected, until `shutdown` completes.
///
/// # Errors
/// The configuration, the credentials or the registry are refused.
pub(crate) async fn serve(
    config: &Config,
    url: &EnsembleUrl,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let socket = Arc::new(Socket::bind(config)?);
    // Other machines reach an allocator that has joined at the port for members.
    let bound = socket.address_for_members().unwrap_or(socket.address);
    let address = config.advertised(bound)?;
    info!(%address, "standby of {url}");
    // Before agents are declared lost.
    let isolation = Isolation::new(config.agent_timeout / 2);
    let peers = Peers::default();
    let auth = StandbyAuth::new(config.open);
    let member = Member { config, url, socket, address, peers, isolation, auth };
    member.serve(pin!(shutdown)).await
}

impl Member<'_> {
    async fn serve(
        mut self,
        mut shutdown: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ServeError> {
        loop {
            self.peers.set(Election::Outside(format!("it connects to {}", self.url)));
            let routes = standby::routes(&self.peers, self.address, &self.auth, &self.socket.rules);
            let server =
                HttpServer::open(&self.socket, routes, Lease::endless(), Some(CONNECTION_AGE))?;
            let mut candidacy = None;
            let (socket, peers, auth) =
                (Arc::clone(&self.socket), self.peers.clone(), self.auth.clone());
            let (own, inputs) = (self.address, store::dir(&self.config.state_dir));
            // What it has not delivered while it led.
            let (mut deliveries, state_dir) = (JoinSet::new(), &self.config.state_dir);
            Webhooks::start(
                &self.config.webhooks,
                state_dir,
                &EventLog::open(state_dir),
                &mut deliveries,
            );
            let elected = tokio::select! {
                elected = self.elect(&mut candidacy) => elected,
                never = copy_inputs(&socket, &peers, &auth, (own, &inputs)) => match never {},
                () = &mut shutdown => Ok(Turn::Over),
            };
            deliveries.shutdown().await;
            server.close();
            let is_over = match (elected, &candidacy) {
                (Ok(Turn::Elected), Some(candidacy)) => {
                    info!("elected");
                    self.lead(candidacy, shutdown.as_mut()).await
                }
                (Ok(Turn::NewKey(socket)), _) => {
                    self.socket = Arc::from(socket);
                    Ok(false)
                }
                (elected, _) => elected.map(|_| true),
            };
            // Whoever is next need not wait for the session to end.
            if let Some(candidacy) = candidacy {
                candidacy.leave().await;
            }
            if is_over? {
                return Ok(());
            }
        }
    }

    /// Begins an epoch. None: another allocator may lead, or this one lacks the cluster's key.
    async fn begin(
        &self,
        candidacy: &Candidacy,
        lease: &Lease,
    ) -> Result<Option<Begun>, ServeError> {
        let (url, state_dir) = (self.url.clone(), Some(&*self.config.state_dir));
        let store = Ensemble::new(url, state_dir, candidacy.clone(), lease.clone())?;
        let key = self.socket.key();
        let settings = MigrationSettings::of(self.config);
        let begun = spawn_blocking(move || Begun::new(store, &key, &settings)).await;
        match begun.map_err(|_| ServeError::CoreEnded)? {
            Err(
                error @ (RegistryError::Deposed
                | RegistryError::Ensemble { .. }
                | RegistryError::OtherKey),
            ) => {
                warn!("cannot lead: {error}");
                sleep(RETRY).await;
                Ok(None)
            }
            begun => Ok(Some(begun?)),
        }
    }

    /// Leads until the lease ends, no agent reaches this allocator, or `shutdown` completes. Returns
    /// true after `shutdown`.
    async fn lead(
        &mut self,
        candidacy: &Candidacy,
        mut shutdown: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<bool, ServeError> {
        self.peers.set(Election::Among(Candidates::default()));
        let lease = candidacy.lease();
        let Some(begun) = self.begin(candidacy, &lease).await? else { return Ok(false) };
        let Self { config, socket, peers, isolation, .. } = self;
        let running = leader::lead(config, socket, begun, lease.clone(), peers).await?;
        let (driver, directory) = (running.driver(), running.directory.clone());
        let mut is_over = false;
        let ended = running
            .until(async {
                tokio::select! {
                    () = lease.over() => warn!("this allocator no longer leads"),
                    () = shutdown.as_mut() => is_over = true,
                    () = is_isolated(isolation, peers, &driver) => {}
                    () = introduce(&driver, &directory, peers) => {}
                    () = follow_standbys(candidacy, peers) => warn!("the session has expired"),
                }
            })
            .await;
        lease.end();
        match ended {
            // The registry was lost to the next leader, or can't be reached.
            Err(ServeError::CoreEnded) => Ok(false),
            ended => ended.map(|()| is_over),
        }
    }
}
