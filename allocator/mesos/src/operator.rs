//! The operator API of Mesos: `POST /api/v1` and the legacy endpoints (docs/reference/mesos-api.md).
//!
//! Responses are encoded from a [view](headroom_allocator_service::state::view) of the cluster, one at a time.

mod authorization;
mod call;
mod events;
mod files;
mod framework_id;
mod framework_info;
mod legacy;
mod logging;
mod maintenance;
mod metrics;
mod responses;
mod snapshot;
mod states;
mod visibility;
mod writes;

use crate::{master::Master, paths::at};
use authorization::Api;
use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Extension},
    http::{HeaderMap, StatusCode},
    middleware::from_fn,
    response::Response,
    routing::post,
};
use files::Files;
use headroom_allocator_api::{agents::Directory, user_share::Slots};
use headroom_allocator_service::{
    access::rights::{Rights, visibility::ViewScope},
    config::Config,
    convert::refusal::refuse,
    driver::{CallError, Driver},
    state::view::View,
};
use headroom_authorization::{Action, Denied, Principal};
use headroom_server::clock::since_1970;
use metrics::ProcessMetrics;
use snapshot::Snapshot;
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::{Instant, SystemTime, UNIX_EPOCH},
};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tonic::transport::server::TcpConnectInfo;

/// Maximum size of a request body.
pub(crate) const MAX_CALL_BYTES: usize = 4 << 20;
/// Maximum number of subscribers to the event stream (as in Mesos).
pub(crate) const MAX_SUBSCRIBERS: usize = 1_000;

/// The latest response, for reuse by identical requests of callers who see the same.
#[derive(Debug)]
struct CachedResponse {
    request: String,
    visibility: ViewScope,
    /// When the view was asked for.
    asked_at: Instant,
    view: Arc<View>,
    text: Bytes,
}

/// Serves the operator API. Cheap to clone. For each request it has the caller's rights.
#[derive(Clone, Debug)]
pub struct MesosOperatorApi(Arc<Inner>, Option<Rights>);

#[derive(Debug)]
struct Inner {
    driver: Driver,
    directory: Directory,
    /// The lock for encoding responses, with the latest response.
    encoding_lock: Arc<Mutex<Option<CachedResponse>>>,
    subscribers: Slots<()>,
    epoch: u32,
    /// The configured address for others.
    advertise: Option<SocketAddr>,
    hostname: String,
    started: SystemTime,
    flags: BTreeMap<String, String>,
    files: Files,
}

impl MesosOperatorApi {
    /// `hostname`: the name of this machine in responses.
    #[must_use]
    pub fn new(
        driver: Driver,
        directory: Directory,
        epoch: u32,
        hostname: String,
        config: &Config,
    ) -> Self {
        let inner = Inner {
            encoding_lock: Arc::default(),
            driver,
            directory,
            subscribers: Slots::new(MAX_SUBSCRIBERS),
            epoch,
            advertise: config.advertise.as_ref().map(|advertise| advertise.address),
            hostname,
            started: SystemTime::now(),
            flags: flags(config),
            files: Files::of(config.log.file.clone()),
        };
        Self(Arc::new(inner), None)
    }

    /// The routes of all endpoints.
    pub fn routes(self) -> Router {
        let router = at(Router::new(), "/api/v1", &post(operator));
        let router = legacy::add(router).layer(from_fn(authorization::check));
        router.layer(DefaultBodyLimit::max(MAX_CALL_BYTES)).with_state(self)
    }

    /// Whether the caller may do this.
    fn check(&self, action: Action<'_>) -> Result<(), Box<Response>> {
        let asked = self.1.as_ref().map_or(Err(Denied::Unknown), |it| it.principal.may(action));
        asked.map_err(|denied| refuse(StatusCode::FORBIDDEN, denied.to_string()))
    }

    fn master(&self, connection: Option<Extension<TcpConnectInfo>>) -> Master {
        let local = connection.and_then(|Extension(connection)| connection.local_addr());
        Master {
            epoch: self.0.epoch,
            address: local.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
            hostname: self.0.hostname.clone(),
            directory: self.0.directory.clone(),
        }
    }

    /// Start time in seconds since 1970.
    fn started_s(&self) -> f64 {
        self.0.started.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
    }

    fn process_metrics(&self) -> ProcessMetrics {
        ProcessMetrics {
            uptime_s: since_1970().as_secs_f64() - self.started_s(),
            subscribers: self.0.subscribers.count() as usize,
        }
    }

    /// Encodes a response from the current state, on a thread for blocking work. The state is at
    /// least as new as the request.
    ///
    /// Responses are encoded one at a time, so that polling uses at most one CPU. Identical
    /// requests that arrive while others wait share one response.
    async fn encode_response(
        &self,
        request: String,
        write: impl FnOnce(&Snapshot) -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes, CallError> {
        self.encode(request, Snapshot::seen_with, write).await
    }

    /// `seen`: leaves out what the caller may not see.
    async fn encode(
        &self,
        request: String,
        seen: fn(Snapshot, &ViewScope) -> Snapshot,
        write: impl FnOnce(&Snapshot) -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes, CallError> {
        let received_at = Instant::now();
        let principal = self.1.as_ref().map_or(Principal::Nobody, |it| it.principal.clone());
        let mut encoding_lock = self.encoding_lock().await;
        let last = encoding_lock.as_ref().filter(|last| last.asked_at >= received_at);
        let (asked_at, view) = match last {
            Some(last) => (last.asked_at, Arc::clone(&last.view)),
            None => (Instant::now(), self.0.driver.view().await?),
        };
        // The lock is held until the response is encoded, even if the client has disconnected.
        let encoding = tokio::task::spawn_blocking(move || {
            let visibility = ViewScope::of(&principal, &view.state);
            if let Some(last) = &*encoding_lock
                && (last.asked_at, &last.request, &last.visibility)
                    == (asked_at, &request, &visibility)
            {
                return last.text.clone();
            }
            let text = Bytes::from(write(&seen(Snapshot::of(&view), &visibility)));
            let response =
                CachedResponse { request, visibility, asked_at, view, text: text.clone() };
            *encoding_lock = Some(response);
            text
        });
        encoding.await.map_err(|_| CallError::Stopped)
    }

    async fn encoding_lock(&self) -> OwnedMutexGuard<Option<CachedResponse>> {
        Arc::clone(&self.0.encoding_lock).lock_owned().await
    }
}

/// Converts to seconds since 1970. 0: has not happened yet.
fn seconds(ms: Option<u64>) -> f64 {
    ms.unwrap_or_default() as f64 / 1_000.0
}

/// The settings that exist in Mesos, by their names there.
fn flags(config: &Config) -> BTreeMap<String, String> {
    let span = |span| humantime::format_duration(span).to_string();
    let flags = [
        ("ip", config.listen.ip().to_string()),
        ("port", config.listen.port().to_string()),
        ("work_dir", config.state_dir.display().to_string()),
        ("offer_timeout", span(config.offer_timeout)),
        ("agent_ping_timeout", span(config.agent_timeout)),
        ("allocation_interval", span(config.step)),
        ("max_completed_frameworks", config.completed.frameworks.to_string()),
        ("max_completed_tasks_per_framework", config.completed.tasks_per_framework.to_string()),
    ];
    let log = config.log.file.iter();
    let log = log.map(|file| ("external_log_file", file.display().to_string()));
    flags.into_iter().chain(log).map(|(name, value)| (name.to_owned(), value)).collect()
}

async fn operator(
    Api(api): Api,
    connection: Option<Extension<TcpConnectInfo>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let master = api.master(connection);
    api.call(&headers, &body, master).await.unwrap_or_else(|refusal| *refusal)
}
