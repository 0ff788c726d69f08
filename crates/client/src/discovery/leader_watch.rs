//! Learns from an ensemble who leads, through one session that stays open.
//!
//! When the leader dies, all agents of a cluster look for the next one at once. A new session is a
//! write of the ensemble. Thousands of them would delay the election for which all wait.

use crate::discovery::{
    ensemble::NoSession,
    redirects::{NoLeader, follow},
    url::EnsembleUrl,
};
use headroom_tls::Trust;
use headroom_zookeeper::election;
use std::{
    fmt,
    hash::{BuildHasher as _, RandomState},
    io,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, sleep_until, timeout},
};
use zookeeper_client::{Client, Error};

/// Session timeout. Nothing depends on the session's end, and each confirmation costs the ensemble
/// time.
const SESSION: Duration = Duration::from_secs(40);
/// Time for the ensemble to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// Longest wait for the next leader. Callers then say why they wait, and try again.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before a leader that does not serve yet is asked again.
const RETRY: Duration = Duration::from_millis(100);
/// All agents hear of a new leader at once. They ask it within this time, so that frameworks and
/// commands get their turn.
const SPREAD: Duration = Duration::from_millis(500);

/// Follows the leaders of one cluster. Clones share the session.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) url: EnsembleUrl,
    session: Arc<Mutex<Option<Client>>>,
    /// A new leader is asked within this time.
    spread: Duration,
}

impl Follower {
    pub(crate) fn new(url: EnsembleUrl) -> Self {
        Self { url, session: Arc::default(), spread: Duration::ZERO }
    }

    pub(crate) const fn set_spread(&mut self) {
        self.spread = SPREAD;
    }

    /// The leader's address. Without one, waits for the next leader for a while.
    pub(crate) async fn leader(&self, trust: Option<&Trust>) -> Result<String, NoLeader> {
        let until = Instant::now() + TIMEOUT;
        loop {
            let client = self.session().await?;
            let listed = self.answer(client.list_and_watch_children("/")).await;
            let (nodes, changed) = match listed {
                Err(NoLeader::Ensemble { source: NoSession::Client(Error::NoNode), .. }) => {
                    return Err(NoLeader::Vacant(self.url.clone()));
                }
                listed => listed?,
            };
            let problem = match election::leader(&nodes) {
                None => NoLeader::Vacant(self.url.clone()),
                Some(node) => match self.named(&client, node).await? {
                    None => continue,
                    Some(place) => match follow(place, trust).await {
                        Ok(leader) => return Ok(leader),
                        Err(problem) => problem,
                    },
                },
            };
            // The node of a dead leader goes with its session. One that does not answer yet may
            // have been elected just now.
            let again = if problem.is_final() { until } else { Instant::now() + RETRY };
            tokio::select! {
                _ = changed.changed() => sleep(part_of(self.spread)).await,
                () = sleep_until(again.min(until)) => {}
            }
            if Instant::now() >= until {
                return Err(problem);
            }
        }
    }

    /// The address in a leader's node. None: the node has gone.
    async fn named(&self, client: &Client, node: &str) -> Result<Option<String>, NoLeader> {
        match self.answer(client.get_data(&format!("/{node}"))).await {
            Ok((content, _)) => {
                let address = election::address(&content);
                let vacant = || NoLeader::Vacant(self.url.clone());
                Ok(Some(address.ok_or_else(vacant)?.to_string()))
            }
            Err(NoLeader::Ensemble { source: NoSession::Client(Error::NoNode), .. }) => Ok(None),
            Err(problem) => Err(problem),
        }
    }

    async fn session(&self) -> Result<Client, NoLeader> {
        let mut session = self.session.lock().await;
        if let Some(client) = session.as_ref().filter(|client| !client.state().is_terminated()) {
            return Ok(client.clone());
        }
        let opened = timeout(ANSWER_TIMEOUT, self.url.open(SESSION)).await;
        let client = opened.unwrap_or(Err(Error::Timeout.into()));
        let client = client.map_err(|source| self.failed(source))?;
        Ok(session.insert(client).clone())
    }

    /// Waits for an answer. Without one, the next request opens a session with another member.
    async fn answer<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, NoLeader> {
        match timeout(ANSWER_TIMEOUT, request).await {
            Ok(answer) => answer.map_err(|source| self.failed(source.into())),
            Err(_) => {
                *self.session.lock().await = None;
                Err(self.failed(Error::Timeout.into()))
            }
        }
    }

    fn failed(&self, source: NoSession) -> NoLeader {
        NoLeader::Ensemble { url: self.url.clone(), source }
    }
}

/// A random part of a time span.
fn part_of(span: Duration) -> Duration {
    let random = RandomState::new().hash_one(0_u8) % 1_000;
    span.mul_f64(random as f64 / 1_000.0)
}

impl NoLeader {
    /// Whether the leader's process has ended.
    fn is_final(&self) -> bool {
        let refused = |source: &io::Error| source.kind() == io::ErrorKind::ConnectionRefused;
        matches!(self, Self::Vacant(_))
            || matches!(self, Self::Silent { source, .. } if refused(source))
    }
}

/// Without the session.
impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(f)
    }
}
