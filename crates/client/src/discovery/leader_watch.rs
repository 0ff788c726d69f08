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
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout, timeout_at},
};
use zookeeper_client::{Client, Error, OneshotWatcher};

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
/// An allocator that was elected a moment ago does not hang. For this long, an agent connects to it without asking it
/// or the ensemble first, which halves the connections that a new leader has to take.
const FRESH: Duration = Duration::from_secs(2);

/// The last leader that an agent has seen.
#[derive(Default)]
struct Seen {
    node: String,
    place: String,
    /// When it was seen to replace another one.
    since: Option<Instant>,
}

impl Seen {
    fn note(&mut self, node: &str, place: &str, now: Instant) {
        if self.node != node {
            let since = (!self.node.is_empty()).then_some(now);
            *self = Self { node: node.to_owned(), place: place.to_owned(), since };
        }
    }

    fn fresh(&self, now: Instant) -> Option<String> {
        (now < self.since? + FRESH).then(|| self.place.clone())
    }
}

/// Follows the leaders of one cluster. Clones share the session.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) url: EnsembleUrl,
    session: Arc<Mutex<Option<Client>>>,
    /// Only for agents, which try again if the leader does not serve yet.
    seen: Option<Arc<Mutex<Seen>>>,
}

impl Follower {
    pub(crate) fn new(url: EnsembleUrl) -> Self {
        Self { url, session: Arc::default(), seen: None }
    }

    pub(crate) fn set_for_agent(&mut self) {
        self.seen = Some(Arc::default());
    }

    async fn fresh(&self) -> Option<String> {
        self.seen.as_ref()?.lock().await.fresh(Instant::now())
    }

    /// The leader's address. Without one, waits for the next leader for a while.
    pub(crate) async fn leader(&self, trust: Option<&Trust>) -> Result<String, NoLeader> {
        if let Some(place) = self.fresh().await {
            return Ok(place);
        }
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
            let place = match election::leader(&nodes) {
                None => None,
                Some(node) => match self.named(&client, node).await? {
                    None => continue,
                    place => place,
                },
            };
            if let Some(place) = self.fresh().await {
                return Ok(place);
            }
            if let Some(leader) = self.ask_until(changed, until, place, trust).await? {
                return Ok(leader);
            }
        }
    }

    /// Asks `place` until it serves, or returns None when the watch fires. The ensemble is busy with the new leader, and
    /// is not asked again before.
    async fn ask_until(
        &self,
        changed: OneshotWatcher,
        until: Instant,
        place: Option<String>,
        trust: Option<&Trust>,
    ) -> Result<Option<String>, NoLeader> {
        let mut changed = pin!(changed.changed());
        loop {
            let problem = match &place {
                None => NoLeader::Vacant(self.url.clone()),
                Some(place) => match follow(place.clone(), trust).await {
                    Ok(leader) => return Ok(Some(leader)),
                    Err(problem) => problem,
                },
            };
            // The node of a dead leader goes with its session. One that does not answer yet may
            // have been elected just now.
            let again = if problem.is_final() { until } else { Instant::now() + RETRY };
            let was_in_time = Instant::now() < until;
            let has_changed = timeout_at(again.min(until), &mut changed).await.is_ok();
            if self.seen.is_some() {
                sleep(part_of(SPREAD)).await;
            }
            if has_changed && was_in_time {
                return Ok(None);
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
                let place = address.ok_or_else(vacant)?.to_string();
                if let Some(seen) = &self.seen {
                    seen.lock().await.note(node, &place, Instant::now());
                }
                Ok(Some(place))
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
            || matches!(self, Self::Silent { source, .. } | Self::LeaderUnreachable { cause: source, .. } if refused(source))
    }
}

/// Without the session.
impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_has_just_replaced_another_is_fresh() {
        let mut seen = Seen::default();
        let now = Instant::now();
        for (node, after, expected) in [("1", 0, None), ("2", 0, Some("2")), ("2", 1, None)] {
            seen.note(node, node, now + FRESH * after);
            assert_eq!(seen.fresh(now + FRESH * after).as_deref(), expected);
        }
    }
}
