//! The session timeout that the ensemble grants.
//!
//! With each new connection, the ensemble may grant another one, but the client does not say which. So
//! the members are asked then. Until the answer is there, the old timeout counts: if the allocator is cut
//! off within that time, the next one may lead before the lease ends.

use headroom_client::discovery::EnsembleUrl;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;
use tracing::warn;
use zookeeper_client::{Client, SessionState};

/// Pause before the members are asked again, if none answers.
const RETRY: Duration = Duration::from_millis(200);

/// The shortest timeout that a session was granted, in milliseconds. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct GrantedTimeout(Arc<AtomicU64>);

impl GrantedTimeout {
    /// Learns it anew after each connection of the client, until the session ends.
    pub(crate) fn follow(url: &EnsembleUrl, client: &Client) -> Self {
        // A clone of the client would keep the session open.
        let (mut states, first) = (client.state_watcher(), client.session_timeout());
        let shortest = Self(Arc::new(AtomicU64::new(milliseconds(first))));
        let (url, followed) = (url.clone(), shortest.clone());
        tokio::spawn(async move {
            loop {
                match states.changed().await {
                    SessionState::SyncConnected => {}
                    state if state.is_terminated() => return,
                    _ => continue,
                }
                let mut granted = url.least_timeout(first).await;
                while granted.is_none() && !states.peek_state().is_terminated() {
                    sleep(RETRY).await;
                    granted = url.least_timeout(first).await;
                }
                followed.shorten(granted.unwrap_or(first));
            }
        });
        shortest
    }

    fn shorten(&self, granted: Duration) {
        let granted_ms = milliseconds(granted);
        if granted_ms < self.0.fetch_min(granted_ms, Ordering::AcqRel) {
            warn!("the ensemble now allows a session_timeout of {granted:?} only");
        }
    }

    pub(crate) fn get(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Acquire))
    }
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
