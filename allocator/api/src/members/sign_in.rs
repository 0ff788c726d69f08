//! Signs a person in over HTTP, by the invitation of `headroom invite --person`: a browser, or a client that proves a
//! secret instead of a key. The browser's link only shows a button, because programs that preview links would use the
//! invitation up.

use axum::{
    Json, Router,
    extract::{Extension, Path, State},
    http::{HeaderMap, StatusCode, header},
    response::{Html, IntoResponse as _, Redirect, Response},
    routing::{get, post},
};
use headroom_allocator_core::{
    access::{AccessChange, Guest, Holder, Joining, Revoked},
    command::Command,
};
use headroom_allocator_service::{
    access::{
        now_s,
        rights::{COOKIE, session_of_browser},
    },
    convert::refusal::refuse,
    driver::Driver,
};
use headroom_server::{connections::Peer, log::AUDIT};
use headroom_tls::{Authority, Fingerprint, Secret};
use serde::Deserialize;
use serde_json::json;
use tracing::info;

/// How long a browser is signed in.
const SESSION_S: u64 = 30 * 86_400;

const PAGE: &str = include_str!("sign_in.html");
const BUTTON: &str = r#"<form method="post"><button autofocus>Sign in to Headroom</button></form>"#;
const GONE: &str =
    "this invitation was used, or has expired; `headroom invite --person NAME` makes a new one";

pub fn routes(driver: Driver, authority: &Authority) -> Router {
    let page = get(show_button).post(sign_in_browser);
    // A guest compares its key with the fingerprint in the invitation, before it sends the secret.
    let pem = authority.pem().unwrap_or_default();
    Router::new()
        .route("/sign-in/{secret}", page)
        .route("/v1/authority", get(async move || Json(json!({ "pem": pem }))))
        .route("/sign-out", get(show_sign_out).post(sign_out))
        .route("/v1/sign-in", post(sign_in_client))
        .with_state(driver)
}

/// As in access.proto.
#[derive(Deserialize)]
struct SignInRequest {
    invitation: String,
    fingerprint: Fingerprint,
}

fn invited_person(driver: &Driver, fingerprint: &str) -> Option<String> {
    match &driver.access().find(fingerprint, 0)?.holder {
        Holder::Guest { guest: Guest::Person(name), .. } => Some(name.clone()),
        _ => None,
    }
}

fn page(text: &str, form: &str) -> Html<String> {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    Html(PAGE.replace("FORM", form).replace("TEXT", &text))
}

/// The fingerprint of the request's cookie, if that is a person's session.
fn session(driver: &Driver, headers: &HeaderMap) -> Option<String> {
    let fingerprint = session_of_browser(headers)?;
    let is_person =
        matches!(driver.access().find(&fingerprint, now_s())?.holder, Holder::Person { .. });
    is_person.then_some(fingerprint)
}

async fn show_button(
    State(driver): State<Driver>,
    Path(invitation): Path<String>,
    headers: HeaderMap,
) -> Response {
    match invited_person(&driver, &Fingerprint::of(invitation.as_bytes()).to_string()) {
        Some(name) => {
            let days = SESSION_S / 86_400;
            page(&format!("This browser will be signed in as {name} for {days} days."), BUTTON)
                .into_response()
        }
        None if session(&driver, &headers).is_some() => Redirect::to("/").into_response(),
        None => page(&format!("You cannot sign in: {GONE}."), "").into_response(),
    }
}

/// Ends the session in the registry too, so that no copy of the cookie works.
async fn sign_out(State(driver): State<Driver>, headers: HeaderMap) -> Response {
    if let Some(fingerprint) = session(&driver, &headers) {
        let noted =
            AccessChange::NoteRevocations(vec![Revoked::Credential(fingerprint.clone())], now_s());
        for change in [noted, AccessChange::Expel(vec![fingerprint])] {
            if let Err(error) = driver.call(Command::Access(change)).await {
                return *refuse(
                    StatusCode::SERVICE_UNAVAILABLE,
                    format!("cannot sign out: {error}"),
                );
            }
        }
        info!(target: AUDIT, "somebody has signed a browser out");
    }
    StatusCode::NO_CONTENT.into_response()
}

async fn show_sign_out(State(driver): State<Driver>, headers: HeaderMap) -> Response {
    if session(&driver, &headers).is_some() {
        let text = "This browser is still signed in.";
        return page(text, r#"<a href="/">Go back, and try again</a>"#).into_response();
    }
    let cookie = format!("{COOKIE}=; Path=/; Max-Age=0; HttpOnly; SameSite=Lax; Secure");
    let text = "This browser is signed out. A new invitation signs it in again.";
    ([(header::SET_COOKIE, cookie)], page(text, "")).into_response()
}

/// Returns the person's name.
async fn join(
    driver: &Driver,
    peer: &Peer,
    request: SignInRequest,
    valid_s: Option<u64>,
) -> Result<String, Box<Response>> {
    if !peer.caller().is_encrypted() && !peer.caller().is_on_this_machine() {
        return Err(refuse(StatusCode::FORBIDDEN, "open this link with https"));
    }
    let invitation = Fingerprint::of(request.invitation.as_bytes()).to_string();
    let (access, key) = (driver.access(), request.fingerprint.to_string());
    let name = invited_person(driver, &invitation).ok_or_else(|| refuse(StatusCode::GONE, GONE))?;
    // The caller has not proved it, and must not replace the credential of somebody else.
    if access.credentials.contains_key(&key) || key == access.cluster {
        return Err(refuse(StatusCode::CONFLICT, "this fingerprint is taken; make a new secret"));
    }
    let now_s = now_s();
    let until_s = valid_s.map(|valid_s| now_s + valid_s);
    let joining = Joining { invitation, key, hostname: String::new(), agent: None, until_s, now_s };
    let joined = driver.call(Command::Access(AccessChange::Join(Box::new(joining)))).await;
    joined.map(|_| name).map_err(|error| refuse(StatusCode::GONE, error.to_string()))
}

async fn sign_in_client(
    State(driver): State<Driver>,
    Extension(peer): Extension<Peer>,
    Json(request): Json<SignInRequest>,
) -> Response {
    match join(&driver, &peer, request, None).await {
        Ok(name) => {
            info!(target: AUDIT, name, "somebody has signed a client in");
            Json(json!({ "name": name })).into_response()
        }
        Err(refusal) => *refusal,
    }
}

async fn sign_in_browser(
    State(driver): State<Driver>,
    Extension(peer): Extension<Peer>,
    Path(invitation): Path<String>,
) -> Response {
    let Ok(session) = Secret::new() else {
        return *refuse(StatusCode::INTERNAL_SERVER_ERROR, "the system gives no random numbers");
    };
    let request = SignInRequest { invitation, fingerprint: session.fingerprint() };
    match join(&driver, &peer, request, Some(SESSION_S)).await {
        Ok(name) => info!(target: AUDIT, name, "somebody has signed a browser in"),
        Err(refusal) => return *refusal,
    }
    // Lax: a link in a message finds its reader signed in. What changes something is refused to other pages.
    let cookie = format!(
        "{COOKIE}={}; Path=/; Max-Age={SESSION_S}; HttpOnly; SameSite=Lax; Secure",
        session.reveal()
    );
    let headers = [(header::SET_COOKIE, cookie), (header::LOCATION, "/".to_owned())];
    (StatusCode::SEE_OTHER, headers).into_response()
}
