//! Signs a browser in, by the link of `headroom invite --person`. The link only shows a button, because
//! programs that preview links would use the invitation up.

use crate::access::now_s;
use crate::{access::rights::COOKIE, convert::refusal::refuse, driver::Driver};
use axum::{
    Router,
    extract::{Extension, Path, State},
    http::{StatusCode, header},
    response::{Html, IntoResponse as _, Response},
    routing::get,
};
use headroom_allocator_core::{
    access::{AccessChange, Guest, Holder, Joining},
    command::Command,
};
use headroom_server::{connections::Peer, log::AUDIT};
use headroom_tls::{Fingerprint, Secret};
use tracing::info;

/// How long a browser is signed in.
const SESSION_S: u64 = 30 * 86_400;

const BUTTON: &str = "<!doctype html><meta charset=utf-8><title>Headroom</title>\
    <meta name=viewport content=\"width=device-width\">\
    <form method=post><button autofocus>Sign in to Headroom</button></form>";

pub(crate) fn routes(driver: Driver) -> Router {
    let page = get(|| async { Html(BUTTON) }).post(sign_in);
    Router::new().route("/sign-in/{secret}", page).with_state(driver)
}

async fn sign_in(
    State(driver): State<Driver>,
    Extension(peer): Extension<Peer>,
    Path(secret): Path<String>,
) -> Response {
    if !peer.caller().is_encrypted() && !peer.caller().is_on_this_machine() {
        return *refuse(StatusCode::FORBIDDEN, "open this link with https");
    }
    let invitation = Fingerprint::of(secret.as_bytes()).to_string();
    let invited = driver.access().find(&invitation, 0).map(|invited| invited.holder.clone());
    let Some(Holder::Guest { guest: Guest::Person(name), .. }) = invited else {
        let gone =
            "this link was used, or has expired; `headroom invite --person NAME` makes a new one";
        return *refuse(StatusCode::GONE, gone);
    };
    let Ok(session) = Secret::new() else {
        return *refuse(StatusCode::INTERNAL_SERVER_ERROR, "the system gives no random numbers");
    };
    let now_s = now_s();
    let joining = Joining {
        invitation,
        key: session.fingerprint().to_string(),
        hostname: String::new(),
        agent: None,
        until_s: Some(now_s + SESSION_S),
        now_s,
    };
    let joined = driver.call(Command::Access(AccessChange::Join(Box::new(joining)))).await;
    if let Err(error) = joined {
        return *refuse(StatusCode::GONE, error.to_string());
    }
    info!(target: AUDIT, name, "somebody has signed a browser in");
    // Lax: a link in a message finds its reader signed in. What changes something is refused to other pages.
    let cookie = format!(
        "{COOKIE}={}; Path=/; Max-Age={SESSION_S}; HttpOnly; SameSite=Lax; Secure",
        session.reveal()
    );
    let headers = [(header::SET_COOKIE, cookie), (header::LOCATION, "/".to_owned())];
    (StatusCode::SEE_OTHER, headers).into_response()
}
