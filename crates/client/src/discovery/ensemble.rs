//! Sessions with a ZooKeeper ensemble.
//!
//! A member that hangs takes connections and never answers. So when no session stands soon, all
//! members are asked whether they serve, and the session is opened with those that do.

use crate::discovery::{
    diagnosis::{self, Finding},
    url::{EnsembleUrl, Parts},
};
use std::{future::pending, time::Duration};
use thiserror::Error;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use zookeeper_client::{Acl, Acls, Client, CreateMode, Error, Permission};

/// After this time without a session, the members are asked for the reason.
const DOUBT: Duration = Duration::from_millis(500);
/// Members that answer this much later than the first one that serves are left out.
const GRACE: Duration = Duration::from_millis(200);
/// Time for a member to grant a session, when it is only asked for its timeout.
const GRANT_TIMEOUT: Duration = Duration::from_secs(2);

/// Others may only read.
pub static READABLE_ACL: [Acl; 2] = [
    Acl::new_const(Permission::ALL, "auth", ""),
    Acl::new_const(Permission::READ, "world", "anyone"),
];

/// Why there is no session.
#[derive(Clone, Debug, Error)]
pub enum NoSession {
    /// No member can open one.
    #[error("{0}")]
    Unable(String),
    /// The session lacks the key of a closed cluster.
    #[error(
        "its records are closed to all who lack the cluster's key or the URL's password; `headroom key restore` gives \
         an allocator the key, and `headroom registry` takes it with --key FILE"
    )]
    Closed,
    /// It lacks requests that Headroom needs.
    #[error("the ensemble is older than ZooKeeper 3.5, the first version that works; upgrade it")]
    TooOld,
    /// The client's error.
    #[error("{0}")]
    Client(Error),
}

impl From<Error> for NoSession {
    fn from(error: Error) -> Self {
        match error {
            Error::Unimplemented => Self::TooOld,
            error => Self::Client(error),
        }
    }
}

impl EnsembleUrl {
    /// Opens a session. Paths of the client are relative to the cluster's path, which is created if
    /// it is missing.
    ///
    /// # Errors
    /// No member answers within the session timeout, or the credentials do not fit.
    pub async fn connect(&self, session_timeout: Duration) -> Result<Client, NoSession> {
        let opened = async {
            let client = self.session(session_timeout).await?;
            // The nodes above it may allow nothing but reading.
            if !matches!(client.check_stat(&self.0.path).await, Ok(Some(_))) {
                let options = CreateMode::Persistent.with_acls(self.path_acl());
                client.mkdir(&self.0.path, &options).await?;
            }
            Ok::<_, NoSession>(client)
        };
        let client = timeout(session_timeout, opened).await.map_err(|_| Error::Timeout)??;
        Ok(self.below_path(client)?)
    }

    /// As [`Self::connect`], to read only: a missing path stays missing.
    pub(crate) async fn open(&self, session_timeout: Duration) -> Result<Client, NoSession> {
        Ok(self.below_path(self.session(session_timeout).await?)?)
    }

    async fn session(&self, session_timeout: Duration) -> Result<Client, NoSession> {
        let serving = async {
            let members = self.serving_members().await?;
            Ok(self.session_with(&members, session_timeout).await?)
        };
        tokio::select! {
            opened = self.session_with(&self.0.members, session_timeout) => Ok(opened?),
            opened = serving => opened,
        }
    }

    async fn session_with(&self, members: &str, session: Duration) -> Result<Client, Error> {
        let Parts { credentials, security, .. } = &*self.0;
        let mut connector = Client::connector().with_session_timeout(session);
        // An ensemble that asks for SASL may refuse other schemes.
        if let Some(of_key) = self.1.as_ref().filter(|_| !security.has_sasl) {
            connector = connector.with_auth("digest", of_key.as_bytes());
        }
        security.connect(connector, members, credentials.as_deref()).await
    }

    /// The members that serve, if others do not answer. Never completes if waiting is all that helps.
    async fn serving_members(&self) -> Result<String, NoSession> {
        sleep(DOUBT).await;
        let mut asked = JoinSet::new();
        for place in self.places() {
            let tls = self.0.security.config();
            asked.spawn_blocking(move || (diagnosis::examine(&place, tls), place));
        }
        let count = asked.len();
        let (mut serving, mut faults) = (Vec::new(), Vec::new());
        loop {
            let wait = if serving.is_empty() { Duration::MAX } else { GRACE };
            match timeout(wait, asked.join_next()).await {
                Ok(Some(Ok((Finding::Serves, place)))) => serving.push(place),
                Ok(Some(Ok((Finding::Fault(fault), place)))) => {
                    faults.push(format!("{place} {fault}"));
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        if faults.len() == count {
            faults.sort();
            return Err(NoSession::Unable(faults.join("; ")));
        }
        match serving.len() {
            0 => pending().await,
            // They are only slow.
            all if all == count => pending().await,
            _ => Ok(serving.join(",")),
        }
    }

    /// The shortest session timeout that a member grants now. None: no member answers. The members
    /// may differ while they are restarted with another `tickTime`.
    pub async fn least_timeout(&self, wanted: Duration) -> Option<Duration> {
        let mut asked = JoinSet::new();
        for place in self.places() {
            let url = self.clone();
            asked.spawn(async move {
                let opened = timeout(GRANT_TIMEOUT, url.session_with(&place, wanted)).await;
                Some(opened.ok()?.ok()?.session_timeout())
            });
        }
        asked.join_all().await.into_iter().flatten().min()
    }

    fn below_path(&self, client: Client) -> Result<Client, Error> {
        client.chroot(self.0.path.clone()).map_err(|_| Error::BadArguments(&"not a path"))
    }

    /// Rights on the cluster's path when it is created.
    fn path_acl(&self) -> Acls<'static> {
        if self.has_password() { Acls::new(&READABLE_ACL) } else { Acls::anyone_all() }
    }

    /// Rights on the nodes that say who leads.
    #[must_use]
    pub fn leader_acl(&self) -> Acls<'static> {
        if self.1.is_some() && !self.0.security.has_sasl {
            Acls::new(&READABLE_ACL)
        } else {
            self.path_acl()
        }
    }
}
