//! The stream of snapshots of the cluster: server-sent events.
//!
//! One look is computed for all readers, and only while there are some. A slow reader misses looks,
//! and gets the newest one next.

use super::{Page, bundle, cluster::Cluster, requests::ApiError};
use axum::{
    body::{Body, Bytes},
    extract::{Extension, State},
    http::header,
    response::{IntoResponse, Response},
};
use headroom_allocator_service::{access::rights::Rights, driver::CallError};
use headroom_authorization::{Action, Object, acls::Act};
use serde::Serialize;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
    time::{Instant, sleep_until},
};
use tokio_stream::{StreamExt as _, once, wrappers::WatchStream};
use tracing::debug;

/// Readers get the event `gone` and call again, while another allocator may lead.
const GONE: Bytes = Bytes::from_static(b"event: gone\ndata: {}\n\n");
/// A browser calls again after a break, in milliseconds.
const RETRY: &str = "retry: 1000\n";

/// Looks take one in so many parts of a core.
const PART: u32 = 100;
/// The longest time between two looks.
const MAX_PACE: Duration = Duration::from_secs(10);
/// What the switch needs, as `rights/methods.rs` says.
const SWITCH: Action<'_> = Action::Operate(Act::UpdateQuotas, Object::All);

#[derive(Debug)]
pub(super) struct Live {
    snapshots: watch::Sender<Snapshot>,
    /// A reader has come, or something was switched.
    hurry: Notify,
}

#[derive(Clone, Debug, Default)]
enum Snapshot {
    #[default]
    None,
    Taken(Arc<Events>),
    /// The allocator ends.
    Over,
}

/// A look as an event.
#[derive(Debug)]
struct Events {
    whole: Bytes,
    without_names: Bytes,
}

impl Default for Live {
    fn default() -> Self {
        Self { snapshots: watch::Sender::new(Snapshot::None), hurry: Notify::new() }
    }
}

impl Live {
    /// Has the next look taken now.
    pub(super) fn hurry(&self) {
        self.hurry.notify_one();
    }
}

/// The first event of a stream.
#[derive(Debug, Serialize)]
struct Reader<'a> {
    build: &'static str,
    who: &'a str,
    /// The owner of the reader's jobs.
    user: String,
    /// May use the switch.
    may_switch: bool,
    may_drain: bool,
    may_sign_out: bool,
    warning: Option<&'static str>,
}

/// Takes looks until the allocator ends.
pub(super) async fn run(page: Arc<Page>) {
    loop {
        if page.live.snapshots.receiver_count() == 0 {
            // The next reader must not get an old one first.
            page.live.snapshots.send_replace(Snapshot::None);
        }
        // Who comes after this finds none, and says so.
        if page.live.snapshots.receiver_count() == 0 {
            tokio::select! {
                () = page.live.hurry.notified() => {}
                () = page.driver.stopped() => break,
            }
        }
        let begun = Instant::now();
        let Ok((cluster, pace)) = snapshot(&page).await else { break };
        let events = Events {
            whole: event("cluster", &cluster),
            without_names: event("cluster", &cluster.without_names()),
        };
        page.live.snapshots.send_replace(Snapshot::Taken(Arc::new(events)));
        tokio::select! {
            () = sleep_until(begun + pace) => {}
            () = page.live.hurry.notified() => {}
            () = page.driver.stopped() => break,
        }
    }
    debug!("the page ends");
    page.live.snapshots.send_replace(Snapshot::Over);
}

/// A new look, and the time until the next one.
async fn snapshot(page: &Arc<Page>) -> Result<(Cluster, Duration), CallError> {
    let view = loop {
        match page.snapshots.anew().await {
            Err(CallError::Stopped) => return Err(CallError::Stopped),
            // Its records could not be stored: the next term begins at once.
            Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
            Ok(view) => break view,
        }
    };
    let pace = page.snapshots.pace(&view);
    let (said, trouble) = (page.directory.snapshot(), page.operator.trouble());
    let cluster = spawn_blocking(move || {
        let begun = Instant::now();
        (Cluster::of(&view, &said, trouble), begun.elapsed())
    });
    let (mut cluster, took) = cluster.await.map_err(|_| CallError::Stopped)?;
    let pace = pace.max((took * PART).min(MAX_PACE));
    cluster.pace_ms = headroom_allocator_service::convert::millis(pace);
    Ok((cluster, pace))
}

fn event(name: &str, data: &impl Serialize) -> Bytes {
    // Text in JSON has no line breaks, so one line suffices.
    let data = serde_json::to_string(data).unwrap_or_else(|_| "null".to_owned());
    format!("event: {name}\ndata: {data}\n\n").into()
}

fn sees_names(rights: &Rights) -> bool {
    rights.principal.may(Action::See).is_ok()
}

pub(super) async fn stream(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    headers: axum::http::HeaderMap,
) -> Response {
    let reader = Reader {
        build: bundle::hash(),
        who: &rights.who,
        user: rights.viewer("").name,
        may_switch: rights.principal.may(SWITCH).is_ok(),
        may_drain: rights.principal.may(Action::Operate(Act::DrainAgents, Object::All)).is_ok(),
        may_sign_out: headroom_allocator_service::access::rights::session_of_browser(&headers)
            .is_some()
            && !rights.proved_name().is_empty(),
        warning: rights.warning(),
    };
    let first = [RETRY.as_bytes(), &event("reader", &reader)].concat();
    let sees_names = sees_names(&rights);
    let snapshots = WatchStream::new(page.live.snapshots.subscribe());
    // A reader gets the newest look at once, if there is one.
    if matches!(*page.live.snapshots.borrow(), Snapshot::None) {
        page.live.hurry();
    }
    let snapshots = snapshots.filter_map(move |snapshot| match snapshot {
        Snapshot::None => None,
        Snapshot::Taken(events) if sees_names => Some(events.whole.clone()),
        Snapshot::Taken(events) => Some(events.without_names.clone()),
        Snapshot::Over => Some(GONE),
    });
    let mut is_over = false;
    let snapshots =
        snapshots.take_while(move |event| !std::mem::replace(&mut is_over, *event == GONE));
    let events = once(Bytes::from(first)).chain(snapshots).map(Ok::<_, Infallible>);
    let headers =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-store")];
    (headers, Body::from_stream(events)).into_response()
}

/// One look, for programs without streams.
pub(super) async fn once_only(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
) -> Result<axum::Json<Cluster>, ApiError> {
    let (cluster, _) = snapshot(&page).await?;
    Ok(axum::Json(if sees_names(&rights) { cluster } else { cluster.without_names() }))
}
