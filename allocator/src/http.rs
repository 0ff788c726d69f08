//! The pages for browsers, Prometheus and load balancers: `/`, `/metrics` and `/healthz`.

use axum::{
    Router,
    extract::{Extension, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use headroom_allocator_api::{
    events::{EventLog, Webhooks},
    metrics::{
        Snapshot,
        jobs::{Activity, MAX_MEASURED_JOBS},
        store::StoreActivity,
    },
    store::FileStore,
};
use headroom_allocator_service::{
    access::rights::Rights,
    driver::{Driver, metrics::DriverMetrics},
    jobs::{self, Jobs},
    state::{history::now_ms, peers::Peers},
};
use std::sync::Arc;

const INDEX: &str = concat!(
    "Headroom allocator ",
    env!("CARGO_PKG_VERSION"),
    "\n\nThis port serves gRPC (headroom.v1, with reflection) to agents, frameworks and the\n\
      command line. For an overview, run `headroom top`, `headroom ps` or `headroom why`.\n\n\
      /api/v1    Mesos' HTTP API, with its legacy endpoints (/state, /metrics/snapshot, ...)\n\
      /metrics   metrics for Prometheus\n\
      /healthz   200 if the allocator is healthy, otherwise 503 and the reason\n"
);

/// The media type of `prometheus-client`'s output: OpenMetrics text.
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN_METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Clone)]
pub(crate) struct Pages {
    pub(crate) driver: Driver,
    pub(crate) metrics: Arc<DriverMetrics>,
    pub(crate) peers: Peers,
    pub(crate) events: EventLog,
    pub(crate) webhooks: Webhooks,
    pub(crate) store: FileStore,
}

/// Adds the pages to `router`. Unknown paths return 404, or UNIMPLEMENTED for gRPC.
pub(crate) fn add(router: Router, pages: Pages) -> Router {
    let pages = Router::new()
        .route("/", get(index))
        .route("/metrics", get(metrics_page))
        .route("/healthz", get(health_page))
        .with_state(pages);
    router.merge(pages).fallback(not_found)
}

/// Browsers get the page, and other programs a text.
async fn index(headers: HeaderMap) -> Response {
    if headroom_allocator_web::is_wanted(&headers) {
        headroom_allocator_web::answer(&headers)
    } else {
        INDEX.into_response()
    }
}

async fn metrics_page(
    State(web): State<Pages>,
    Extension(rights): Extension<Rights>,
    headers: HeaderMap,
) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|types| types.to_str().ok()).unwrap_or("");
    let is_plain = accepted.contains("text/plain") && !accepted.contains("openmetrics");
    let ok = web.driver.trouble().is_none();
    let viewer = rights.viewer("");
    let usage = move |state: &_, known: &Jobs| {
        jobs::usage::usage(state, &known.engine, &viewer, now_ms(), MAX_MEASURED_JOBS)
    };
    let uploads = web.driver.peek_jobs(|_, jobs| jobs.engine.upload_metrics(now_ms())).await.ok();
    let activity = Activity {
        jobs: web.driver.peek_jobs(usage).await.unwrap_or_default(),
        waiting_tasks: web
            .driver
            .peek_jobs(|state, known| jobs::queue::waiting_tasks(state, &known.engine))
            .await
            .ok(),
        events: web.events.counts(),
        webhooks: web.webhooks,
        store: StoreActivity { files: web.store.metrics(), uploads },
    };
    let view = web.driver.undurable_view().await;
    let snapshot = view.map(|view| Snapshot::of(&view, rights.see_others(), activity));
    let encode = |mut snapshot: Snapshot| snapshot.encode(&web.metrics, ok, web.peers.count());
    let text = snapshot.map_err(|stopped| stopped.to_string());
    let text = text.and_then(|snapshot| encode(snapshot).map_err(|error| error.to_string()));
    match text {
        Ok(text) if is_plain => {
            ([(header::CONTENT_TYPE, PLAIN_METRICS_TYPE)], plain(text)).into_response()
        }
        Ok(text) => ([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response(),
        Err(problem) => (StatusCode::SERVICE_UNAVAILABLE, problem + "\n").into_response(),
    }
}

/// Prometheus' older format describes a counter by the name of its samples, and has no last line.
fn plain(mut text: String) -> String {
    let counters =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
    for name in counters.map(str::to_owned).collect::<Vec<_>>() {
        for word in ["HELP", "TYPE"] {
            text =
                text.replacen(&format!("# {word} {name} "), &format!("# {word} {name}_total "), 1);
        }
    }
    text.strip_suffix("# EOF\n").unwrap_or(&text).to_owned()
}

async fn health_page(State(web): State<Pages>) -> (StatusCode, String) {
    let mut reasons: Vec<_> = web.driver.trouble().into_iter().collect();
    // The core must answer, so this also shows that its thread is running.
    if let Err(stopped) = web.driver.peek(|_, _| ()).await {
        reasons.push(stopped.to_string());
    }
    if reasons.is_empty() {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    (StatusCode::SERVICE_UNAVAILABLE, reasons.join("\n") + "\n")
}

async fn not_found(headers: HeaderMap) -> Response {
    let grpc = headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if grpc {
        return tonic::Status::unimplemented("unknown gRPC service")
            .into_http::<axum::body::Body>();
    }
    (StatusCode::NOT_FOUND, "not found; / lists the available pages\n").into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plain_format_describes_counters_by_their_samples() {
        let gauge = "# HELP kills_now Now.\n# TYPE kills_now gauge\nkills_now 1\n";
        let counter = |name| format!("# HELP {name} All.\n# TYPE {name} counter\nkills_total 7\n");
        let open = format!("{gauge}{}# EOF\n", counter("kills"));
        assert_eq!(plain(open), format!("{gauge}{}", counter("kills_total")));
    }
}
