//! What every request passes first: it must not come from a foreign web page, and its caller gets
//! their [`Rights`]. What needs an operator ends here for everybody else.

use super::{
    Rights, Settings,
    authentication::{Recognised, recognise},
    bodies::read_short_ones,
    credentials::presented,
    methods::{Need, need},
};
use crate::{
    access::{now_s, rule_files::Rules},
    convert::refusal::refuse,
};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header},
    middleware::{Next, from_fn, from_fn_with_state},
    response::Response,
};
use headroom_allocator_core::access::Access;
use headroom_authorization::{Action, Denied, Principal};
use headroom_server::{connections::Peer, log::AUDIT, origin};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use tonic::{Status, transport::server::TcpConnectInfo};
use tracing::{Instrument as _, Span, info_span};

/// Paths that need no rights: for load balancers, and clients that look for the leader or are about to sign in.
const FREE: [&str; 6] =
    ["/health", "/healthz", "/redirect", "/version", "/v1/authority", "/v1/openapi.json"];
/// How long the answer to a wrong secret takes. Secrets of Mesos' files may be easy to guess.
const WRONG_SECRET: Duration = Duration::from_secs(1);

/// Puts the middleware before all services.
pub fn guard(services: Router, settings: Settings) -> Router {
    let settings = Arc::new(settings);
    tokio::spawn(super::job_credentials::close_expired(Arc::downgrade(&settings)));
    let guarded = services.layer(from_fn_with_state(settings, enter));
    guarded.layer(from_fn(read_short_ones))
}

async fn enter(
    State(settings): State<Arc<Settings>>,
    mut request: Request,
    next: Next,
) -> Response {
    let Some(peer) = request.extensions_mut().remove::<Peer>() else {
        return refused(request.headers(), &Denied::Unknown);
    };
    let (local_addr, remote_addr) = (Some(peer.server()), Some(peer.client()));
    request.extensions_mut().insert(TcpConnectInfo { local_addr, remote_addr });
    let path = request.uri().path();
    let path = path.strip_prefix("/master").unwrap_or(path).to_owned();
    if FREE.iter().any(|free| path == *free || path.strip_prefix(free) == Some("/")) {
        return next.run(request).await;
    }
    let (need, changes) = (need(&path), is_change_by_get(&path, request.uri().query()));
    if let Err(foreign) = origin::check(&request, peer.caller().is_local(), changes) {
        return *refuse(StatusCode::FORBIDDEN, foreign.to_string());
    }
    let from = peer.client().ip();
    let is_change = need.is_change() && (changes || request.method() != Method::GET);
    let (who, answer) = answer(&settings, peer, (need, &path), request, next).await;
    if let Some(who) = who.filter(|_| is_change) {
        let call = info_span!(target: AUDIT, "call", who = &*who, %from);
        // The rest of that path is a secret.
        let path = if need == Need::Invitation { "an invitation" } else { &path };
        call.in_scope(|| settings.refusals.record(path, &answer));
    }
    answer
}

/// The answer, and who gets it. `None`: somebody without any proof, whom the strangers' list has.
async fn answer(
    settings: &Arc<Settings>,
    peer: Peer,
    (need, path): (Need, &str),
    mut request: Request,
    next: Next,
) -> (Option<Arc<str>>, Response) {
    match recognised(settings, &peer, request.headers(), need).await {
        Ok(rights) if rights.principal == Principal::Nobody && need != Need::Invitation => {
            let denied = if need == Need::Link { Denied::NoMember } else { Denied::Nobody };
            (None, refused(request.headers(), &denied))
        }
        Ok(rights) => {
            let who = Arc::clone(&rights.who);
            request.extensions_mut().insert(peer);
            (Some(who), pass(rights, need, path, request, next).await)
        }
        Err(denied) => (Some("".into()), refused_slowly(request.headers(), &denied).await),
    }
}

/// Hands a request to its service, if the caller may make it at all.
async fn pass(
    rights: Rights,
    need: Need,
    path: &str,
    mut request: Request,
    next: Next,
) -> Response {
    if let Err(denied) = need.action().map_or(Ok(()), |action| rights.principal.may(action)) {
        return refused(request.headers(), &denied);
    }
    // In the records of what somebody changes.
    let call = match (need, request.extensions().get::<Peer>()) {
        (Need::Link, _) | (_, None) => Span::none(),
        _ if path.starts_with("/headroom.v1.Scheduler") => Span::none(),
        (_, Some(peer)) => {
            info_span!(target: AUDIT, "call", who = &*rights.who, from = %peer.client().ip())
        }
    };
    request.extensions_mut().insert(rights);
    next.run(request).instrument(call).await
}

/// The caller's rights.
async fn recognised(
    settings: &Arc<Settings>,
    peer: &Peer,
    headers: &HeaderMap,
    need: Need,
) -> Result<Rights, Denied> {
    let (access, rules) = (settings.driver.access(), settings.socket.rules.rules());
    let mut recognised = recognise(peer, headers, &access, &rules, now_s()).await?;
    if recognised.principal == Principal::Nobody
        && let Some(job) = settings.recognise_job(peer, headers).await
    {
        recognised = job;
    }
    let Recognised { mut principal, mut who, has_proved, is_lasting, local_user } = recognised;
    if let Principal::User(user) = &mut principal
        && peer.caller().is_on_this_machine()
    {
        user.launcher = settings.launcher(peer.caller().confinement().await).await;
        if let Some(launcher) = user.launcher.as_ref().filter(|named| !named.name.is_empty()) {
            who = format!("{who} (a task of {})", launcher.name);
        }
        if let Some(person) = settings.without_account(user) {
            principal = person;
        }
    }
    if !is_lasting && need != Need::Invitation {
        settings.socket.strangers.note(peer, headers, need == Need::Link, now_s());
    }
    let settings = Arc::clone(settings);
    Ok(Rights { principal, who: who.into(), has_proved, is_lasting, local_user, settings })
}

/// The fingerprints of the keys and secrets that a request may prove.
pub fn fingerprints(peer: &Peer, headers: &HeaderMap) -> Vec<String> {
    let secret = presented(headers).map(|it| it.fingerprint());
    peer.caller().key().map(str::to_owned).into_iter().chain(secret).collect()
}

/// The refusal of a caller who may not read sums and addresses. For a standby, which has no [`Settings`].
pub async fn refuse_stranger(
    peer: &Peer,
    headers: &HeaderMap,
    access: &Access,
    rules: &Rules,
) -> Option<Response> {
    let caller = recognise(peer, headers, access, rules, now_s()).await;
    let denied = caller.and_then(|caller| caller.principal.may(Action::ViewCluster)).err()?;
    Some(refused_slowly(headers, &denied).await)
}

async fn refused_slowly(headers: &HeaderMap, denied: &Denied) -> Response {
    if matches!(denied, Denied::WrongSecret(_)) {
        sleep(WRONG_SECRET).await;
    }
    refused(headers, denied)
}

/// As in Mesos, a GET can change the log level.
fn is_change_by_get(path: &str, query: Option<&str>) -> bool {
    path.starts_with("/logging/toggle") && query.is_some_and(|query| !query.is_empty())
}

fn refused(headers: &HeaderMap, denied: &Denied) -> Response {
    let kind = headers.get(header::CONTENT_TYPE);
    let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    match denied {
        _ if is_grpc => Status::permission_denied(denied.to_string()).into_http(),
        // Tools that have a secret then send it, and browsers ask for one.
        Denied::Nobody | Denied::NoMember | Denied::WrongSecret(_) => {
            let mut response = *refuse(StatusCode::UNAUTHORIZED, denied.to_string());
            let asked = HeaderValue::from_static("Basic realm=\"headroom\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, asked);
            response
        }
        denied => *refuse(StatusCode::FORBIDDEN, denied.to_string()),
    }
}
