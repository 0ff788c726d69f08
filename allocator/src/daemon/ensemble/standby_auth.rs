//! A standby of a closed cluster asks for the same proof as the leader.
//!
//! It has not loaded the registry, so it reads the records that a request depends on from the ensemble. While
//! that is away, what it read last counts: monitoring needs its metrics most at that time.

use axum::{
    extract::{Request, State},
    http::StatusCode,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use headroom_allocator_core::{
    access::{Access, Closing},
    record::Record,
};
use headroom_allocator_service::{
    access::{rights::middleware, rule_files::RuleFiles},
    state::registry::candidacy::Candidacy,
};
use headroom_server::connections::Peer;
use headroom_zookeeper::{Failure, Session as _, registry::record_path};
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::timeout;

/// Time for the ensemble to answer.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// What a standby knows of who is let in. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct StandbyAuth(Arc<Mutex<Known>>);

#[derive(Debug)]
struct Known {
    session: Option<Candidacy>,
    /// Only credentials that were presented here, so no more than the registry has had.
    access: Access,
}

/// Until it is dropped, records are read through a session.
pub(super) struct Reading<'a>(&'a StandbyAuth);

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.0.known().session = None;
    }
}

impl StandbyAuth {
    /// `is_open`: what counts until the ensemble has answered.
    pub(super) fn new(is_open: bool) -> Self {
        let mut access = Access::default();
        access.closing = Some(if is_open { Closing::Open } else { Closing::Closed });
        Self(Arc::new(Mutex::new(Known { session: None, access })))
    }

    pub(super) fn read_through(&self, session: &Candidacy) -> Reading<'_> {
        self.known().session = Some(session.clone());
        Reading(self)
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn is_closed(&self) -> bool {
        self.refresh(Record::Closing(Closing::Open, String::new())).await;
        self.known().access.is_closed()
    }

    /// Reads a record again. `absent`: what counts if the registry lacks it.
    async fn refresh(&self, absent: Record) {
        let Some(session) = self.known().session.clone() else { return };
        let (key, path) = (absent.key(), record_path(&absent.key()));
        let record = match timeout(READ_TIMEOUT, session.content(&path)).await {
            Ok(Ok(value)) => Record::read(&key, &value).ok(),
            Ok(Err(Failure::Missing)) => Some(absent),
            _ => None,
        };
        let access = &mut self.known().access;
        match record {
            Some(Record::Closing(closing, _)) => access.closing = Some(closing),
            Some(Record::Credential(key, Some(found))) => _ = access.credentials.insert(key, found),
            Some(Record::Credential(key, None)) => _ = access.credentials.remove(&key),
            _ => {}
        }
    }
}

/// The middleware before a standby's pages.
pub(super) async fn check(
    State((auth, rules)): State<(StandbyAuth, RuleFiles)>,
    request: Request,
    next: Next,
) -> Response {
    let Some(peer) = request.extensions().get::<Peer>().cloned() else {
        return StatusCode::FORBIDDEN.into_response();
    };
    let headers = request.headers().clone();
    // Users of this machine may read sums in any case.
    if !peer.caller().is_on_this_machine() {
        auth.refresh(Record::Closing(Closing::Open, String::new())).await;
        for fingerprint in middleware::fingerprints(&peer, &headers) {
            auth.refresh(Record::Credential(fingerprint, None)).await;
        }
    }
    let access = auth.known().access.clone();
    match middleware::refuse_stranger(&peer, &headers, &access, &rules.rules()).await {
        Some(refusal) => refusal,
        None => next.run(request).await,
    }
}
