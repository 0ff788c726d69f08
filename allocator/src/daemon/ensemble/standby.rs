//! The answers of a standby: it names the leader, and says whether it could lead itself.

use super::standby_auth::{self, StandbyAuth};
use axum::{
    Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode, Uri, header},
    middleware::from_fn_with_state,
    response::{IntoResponse as _, Response},
    routing::{any, get},
};
use headroom_allocator_mesos::paths::at;
use headroom_allocator_service::{
    access::rule_files::RuleFiles,
    convert::{mesos::master::VERSION, refusal::refuse},
    state::peers::{Election, Peers},
};
use std::net::SocketAddr;
use tonic::{Status, service::Routes};

/// 307 for HTTP and UNAVAILABLE for gRPC, each with the leader's address.
pub(super) fn routes(
    peers: &Peers,
    own: SocketAddr,
    auth: &StandbyAuth,
    rules: &RuleFiles,
) -> Routes {
    let router = Router::new()
        .route("/", get(index))
        .route("/metrics", get(metrics))
        .route_layer(from_fn_with_state((auth.clone(), rules.clone()), standby_auth::check))
        .route("/healthz", get(health));
    let router = at(router, "/health", &any(|| async {}));
    // pymesos asks the node with the lowest number at once, which may not lead yet.
    let version = || async { Json(serde_json::json!({ "version": VERSION })) };
    let router = at(router, "/version", &any(version));
    let to_leader = move |State(peers): State<Peers>| async move { redirect(&peers, own, "") };
    let router = at(router, "/redirect", &any(to_leader));
    let refer = move |State(peers): State<Peers>, headers: HeaderMap, uri: Uri| async move {
        refer(&peers, own, &headers, &uri)
    };
    router.fallback(refer).with_state(peers.clone()).into()
}

/// The election names this standby until the session of its earlier process has expired, and just before it leads.
/// Clients would take an allocator that redirects to itself for the leader.
fn other_leader(peers: &Peers, own: SocketAddr) -> Option<SocketAddr> {
    peers.leader().filter(|leader| *leader != own)
}

fn redirect(peers: &Peers, own: SocketAddr, rest: &str) -> Response {
    let Some(leader) = other_leader(peers, own) else {
        return *refuse(StatusCode::SERVICE_UNAVAILABLE, "no allocator leads; try again soon");
    };
    // Without a scheme, as in Mesos.
    let location = [(header::LOCATION, format!("//{leader}{rest}"))];
    (StatusCode::TEMPORARY_REDIRECT, location).into_response()
}

/// The state of this standby in one line.
fn describe(election: &Election) -> (StatusCode, String) {
    match election {
        Election::Among(candidates) => {
            let leader = candidates.leader.map(|leader| format!("the leader is {leader}"));
            let leader = leader.unwrap_or("no allocator leads".to_owned());
            (StatusCode::OK, format!("standby; {leader}\n"))
        }
        Election::Outside(reason) => {
            let text = format!("standby that cannot lead: {reason}; it tries again\n");
            (StatusCode::SERVICE_UNAVAILABLE, text)
        }
        Election::None => (StatusCode::OK, "standby\n".to_owned()),
    }
}

async fn health(State(peers): State<Peers>) -> (StatusCode, String) {
    describe(&peers.election())
}

async fn index(State(peers): State<Peers>) -> String {
    let election = peers.election();
    let (version, (_, state)) = (env!("CARGO_PKG_VERSION"), describe(&election));
    let mut page = format!("Headroom allocator {version}: {state}");
    if let Election::Among(candidates) = election {
        page += "\nStandbys, the next leader first:\n";
        page.extend(candidates.standbys.iter().map(|standby| format!("  http://{standby}\n")));
    }
    page + "\nHere are only /healthz and /metrics. All other requests are redirected to the leader.\n"
}

async fn metrics(State(peers): State<Peers>) -> String {
    let metrics = [
        ("leader", "Whether this allocator leads", 0),
        ("allocators", "Allocators that lead or can lead next; 0: this one cannot", peers.count()),
    ];
    let lines = metrics.map(|(name, help, value)| {
        format!(
            "# HELP headroom_{name} {help}.\n# TYPE headroom_{name} gauge\nheadroom_{name} {value}\n"
        )
    });
    lines.concat() + "# EOF\n"
}

fn refer(peers: &Peers, own: SocketAddr, headers: &HeaderMap, uri: &Uri) -> Response {
    let is_grpc = headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if !is_grpc {
        return redirect(peers, own, uri.path_and_query().map_or("", |path| path.as_str()));
    }
    let problem = match other_leader(peers, own) {
        Some(leader) => format!(
            "this allocator is a standby; http://{leader} leads: use that address, or those of all allocators"
        ),
        None => "this allocator is a standby, and none leads yet; try again soon".to_owned(),
    };
    Status::unavailable(problem).into_http::<axum::body::Body>()
}
