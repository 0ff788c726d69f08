//! `/health`, `/healthz` and `/version`.

use super::{response, sources::Sources};
use crate::link::registration::Registration;
use axum::{Router, extract::State, http::StatusCode, response::Response, routing::any};
use serde::Serialize;

/// The Mesos version whose API the agent implements. Clients parse the numbers, so it has no
/// suffix.
pub(super) const MESOS_VERSION: &str = "1.11.0";

#[derive(Serialize)]
struct Version {
    version: &'static str,
    build_date: &'static str,
    build_time: f64,
    build_user: &'static str,
    headroom_version: &'static str,
}

pub(super) fn router(sources: Sources) -> Router {
    Router::new()
        .route("/health", any(|| async { response::plain(StatusCode::OK, "") }))
        .route("/healthz", any(healthz))
        .route("/version", any(|query: response::Jsonp| async move { query.json(&version()) }))
        .with_state(sources)
}

/// Whether the node can run tasks. As in Mesos, `/health` says only that the agent answers.
async fn healthz(State(sources): State<Sources>) -> Response {
    if sources.view().await.is_none() {
        return response::unready();
    }
    if let Registration::Refused(reason) = &*sources.registration.borrow() {
        let text = format!("the cluster refuses this node: {reason}");
        return response::plain(StatusCode::SERVICE_UNAVAILABLE, &text);
    }
    let report = sources.report.borrow().clone().and_then(|report| report.node);
    match report.map(|node| node.refusing_work).filter(|reason| !reason.is_empty()) {
        Some(reason) => response::plain(
            StatusCode::SERVICE_UNAVAILABLE,
            &format!("it starts no tasks: {reason}"),
        ),
        None => response::plain(StatusCode::OK, "ok"),
    }
}

fn version() -> Version {
    Version {
        version: MESOS_VERSION,
        build_date: "",
        build_time: 0.0,
        build_user: "",
        headroom_version: env!("CARGO_PKG_VERSION"),
    }
}
