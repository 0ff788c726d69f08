//! One allocator's place in the election: one session with the ensemble, and one node.
//!
//! The node with the lowest number leads. It vanishes with the session. Every write of the leader
//! is refused without it, so it is the leader's lock. After any doubt about node or session, the
//! candidacy ends, and the allocator enters again with a new session.

use crate::{
    convert::mesos::master::candidate,
    state::{
        ensemble_acls::Audience,
        lease::{Lease, now},
        registry::OwnKey,
        session_timeout::GrantedTimeout,
    },
};
use headroom_client::discovery::{EnsembleUrl, NoSession};
use headroom_proto::mesos::format::Format;
use headroom_zookeeper::{
    Changed, Failure, Operation, Session, election,
    lease::{self, Moment},
    registry::{ROOT, demanded_key},
};
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiReadResult, MultiWriteError};

/// The leader creates this node to learn its session from the answer, and removes it at once.
const PROBE: &str = "/log_replicas/headroom/session";

/// What became of an attempt to enter the election.
pub enum Entry {
    Candidate(Candidacy),
    /// The cluster demands another key. As long as this session is kept, the leader names this allocator,
    /// if the URL has a password.
    Keyless(Client),
}

/// An allocator in the election. Clones share the session.
#[derive(Clone, Debug)]
pub struct Candidacy {
    client: Client,
    url: EnsembleUrl,
    /// `json.info_0000000007`
    node: String,
    timeout: GrantedTimeout,
    /// Whether one request can read several nodes. ZooKeeper 3.5 lacks that.
    reads_many: bool,
    /// Of the nodes that it creates.
    audience: Arc<Mutex<Audience>>,
}

impl Candidacy {
    /// Opens a session and creates the node. `key`: without the one that the cluster demands, the allocator gets no
    /// place in the election.
    pub async fn enter(
        url: &EnsembleUrl,
        session_timeout: Duration,
        address: SocketAddr,
        key: Option<&OwnKey>,
    ) -> Result<Entry, NoSession> {
        let mut client = url.connect(session_timeout).await?;
        let reads_many = can_read_many(&client).await?;
        if !reads_many {
            // The member has closed the connection. Requests that follow could stay without an answer.
            client = url.connect(session_timeout).await?;
        }
        let content = Format::Json.write(&candidate(address));
        let options = CreateMode::EphemeralSequential.with_acls(url.leader_acl());
        let lacks =
            |content: &[u8]| key.is_some_and(|key| !key.suffices(demanded_key(content).as_deref()));
        let is_keyless = client.get_data(ROOT).await.is_ok_and(|(content, _)| lacks(&content));
        let label = if is_keyless { election::KEYLESS } else { election::LABEL };
        let number = match client.create(&format!("/{label}"), &content, &options).await {
            Ok(_) | Err(Error::NoAuth) if is_keyless => return Ok(Entry::Keyless(client)),
            Err(Error::NoAuth) if !url.has_password() => return Err(NoSession::Closed),
            created => created?.1,
        };
        let node = format!("{label}{number}");
        let granted = client.session_timeout();
        if granted != session_timeout {
            warn!(
                "the ensemble allows a session_timeout of {granted:?}, not {session_timeout:?}; see its tickTime"
            );
        }
        info!(node, session_timeout = ?granted, "entered the election at {url}");
        let timeout = GrantedTimeout::follow(url, &client);
        let audience = if url.has_password() { Audience::Allocators } else { Audience::Everybody };
        let audience = Arc::new(Mutex::new(audience));
        Ok(Entry::Candidate(Self { client, url: url.clone(), node, timeout, reads_many, audience }))
    }

    /// Sets who may read the registry's nodes, the present ones and later ones. A URL's password always closes them.
    pub(crate) async fn set_audience(&self, audience: Audience) -> Result<(), Failure<Error>> {
        let audience = if self.url.has_password() { Audience::Allocators } else { audience };
        *self.audience.lock().unwrap_or_else(PoisonError::into_inner) = audience;
        audience.apply(&self.client).await.map_err(failure)
    }

    fn acl(&self, path: &str) -> Acls<'static> {
        self.audience.lock().unwrap_or_else(PoisonError::into_inner).acl(path)
    }

    /// Takes the place of the leader without serving. None: an allocator is there.
    pub(crate) async fn alone(
        url: &EnsembleUrl,
        session_timeout: Duration,
    ) -> Result<Option<Self>, NoSession> {
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let Entry::Candidate(candidacy) = Self::enter(url, session_timeout, nowhere, None).await?
        else {
            return Ok(None);
        };
        let nodes = candidacy.client.list_children("/").await?;
        if election::leader(&nodes) == Some(&*candidacy.node) {
            return Ok(Some(candidacy));
        }
        candidacy.leave().await;
        Ok(None)
    }

    /// The lease of the elected leader. It is renewed until it ends.
    pub fn lease(&self) -> Lease {
        let lease = Lease(lease::Lease::begin(self));
        let (candidacy, renewed) = (self.clone(), lease.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = renewed.0.keep(&candidacy) => {}
                () = renewed.over() => {}
            }
        });
        lease
    }

    /// Sends operations that are all done if the node is still there, or none of them.
    fn request(
        &self,
        operations: &[Operation<'_>],
    ) -> Result<impl Future<Output = Result<(), MultiWriteError>> + Send, Error> {
        let mut writer = self.client.new_multi_writer();
        // -1: any version.
        writer.add_check_version(&format!("/{}", self.node), -1)?;
        for operation in operations {
            match operation {
                Operation::Create(path, value) => {
                    let options = CreateMode::Persistent.with_acls(self.acl(path));
                    writer.add_create(path, value.as_bytes(), &options)?;
                }
                Operation::Set(path, value) => writer.add_set_data(path, value.as_bytes(), None)?,
                Operation::Delete(path) => writer.add_delete(path, None)?,
            }
        }
        let answer = writer.commit();
        Ok(async move { answer.await.map(drop) })
    }

    /// Some imitations of ZooKeeper replace an expired session when the client connects again. The
    /// node of the old session then vanishes without a warning.
    async fn check_session(&self) -> Result<(), Failure<Error>> {
        let options = CreateMode::Ephemeral.with_acls(self.acl(PROBE));
        let created = self.client.create(PROBE, b"", &options).await;
        // The request is sent; nobody needs the answer.
        drop(self.client.delete(PROBE, None));
        match created {
            Ok((stat, _)) if stat.ephemeral_owner != self.client.session_id().0 => {
                warn!("the ensemble has replaced the session, as ZooKeeper never does");
                Err(Failure::Deposed)
            }
            // The registry may be new, or the last removal was lost.
            Ok(_) | Err(Error::NoNode | Error::NodeExists) => Ok(()),
            Err(error) => Err(failure(error)),
        }
    }

    /// Removes the node, so that the next allocator leads at once. Without an answer, it vanishes
    /// with the session.
    pub async fn leave(self) {
        let path = format!("/{}", self.node);
        let removed = self.client.delete(&path, None);
        if !matches!(timeout(Duration::from_secs(1), removed).await, Ok(Ok(()))) {
            debug!("the node {} is left to the session timeout", self.node);
        }
    }
}

impl Session for Candidacy {
    type Error = Error;

    fn node(&self) -> &str {
        &self.node
    }

    fn timeout(&self) -> Duration {
        self.timeout.get()
    }

    fn now(&self) -> Moment {
        now()
    }

    async fn pause(&self, span: Duration) {
        sleep(span).await;
    }

    async fn watch(&self) -> Result<(Vec<String>, Changed), Failure<Error>> {
        let (nodes, watcher) = self.client.list_and_watch_children("/").await.map_err(failure)?;
        Ok((nodes, Box::pin(async { _ = watcher.changed().await })))
    }

    fn children(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Vec<String>, Failure<Error>>> + Send {
        let answer = self.client.list_children(path);
        async { answer.await.map_err(failure) }
    }

    fn content(&self, path: &str) -> impl Future<Output = Result<Vec<u8>, Failure<Error>>> + Send {
        let answer = self.client.get_data(path);
        async { answer.await.map(|(content, _)| content).map_err(failure) }
    }

    fn contents(
        &self,
        paths: &[&str],
    ) -> impl Future<Output = Result<Vec<Vec<u8>>, Failure<Error>>> + Send {
        let mut reader = self.client.new_multi_reader();
        let (together, singly) = paths.split_at(if self.reads_many { paths.len() } else { 0 });
        let added = together.iter().try_for_each(|path| reader.add_get_data(path));
        let answer = reader.commit();
        let answers: Vec<_> = singly.iter().map(|path| self.content(path)).collect();
        async {
            added.map_err(failure)?;
            let content = |read| match read {
                MultiReadResult::Data { data, .. } => Ok(data),
                MultiReadResult::Error { err } => Err(failure(err)),
                _ => Err(Failure::Refused(Error::BadArguments(&"not a read of data"))),
            };
            let contents = answer.await.map_err(failure)?.into_iter().map(content);
            let mut contents = contents.collect::<Result<Vec<_>, _>>()?;
            for answer in answers {
                contents.push(answer.await?);
            }
            Ok(contents)
        }
    }

    fn write(
        &self,
        operations: &[Operation<'_>],
    ) -> impl Future<Output = Result<(), Failure<Error>>> + Send {
        let (answer, is_confirmation) = (self.request(operations), operations.is_empty());
        async move {
            let answer = answer.map_err(failure)?;
            if !is_confirmation {
                return answer.await.map_err(write_failure);
            }
            let asked = now();
            // Both at once: with slow links, the lease would end during a second round trip.
            let (confirmed, checked) = tokio::join!(answer, self.check_session());
            debug!(took_ms = (now().0 - asked.0) / 1_000_000, "the ensemble confirms the lease");
            confirmed.map_err(write_failure).and(checked)
        }
    }
}

/// Whether the ensemble knows requests that read several nodes.
async fn can_read_many(client: &Client) -> Result<bool, Error> {
    let mut reader = client.new_multi_reader();
    reader.add_get_data("/")?;
    match reader.commit().await {
        Ok(_) => Ok(true),
        Err(Error::Unimplemented) => Ok(false),
        Err(error) => Err(error),
    }
}

fn write_failure(error: MultiWriteError) -> Failure<Error> {
    match error {
        // The first operation is the check of the node.
        MultiWriteError::OperationFailed { index: 0, .. }
        | MultiWriteError::RequestFailed { source: Error::AuthFailed } => Failure::Deposed,
        error => failure(error.into()),
    }
}

fn failure(error: Error) -> Failure<Error> {
    match error {
        Error::SessionExpired | Error::ClientClosed => Failure::Deposed,
        Error::NoNode => Failure::Missing,
        // The connection broke, or a member is busy.
        Error::ConnectionLoss
        | Error::Timeout
        | Error::SessionMoved
        | Error::Throttled
        | Error::Custom(_) => Failure::Unanswered(error),
        error => Failure::Refused(error),
    }
}
