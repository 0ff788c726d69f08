//! What every request passes first: it must not come from a foreign web page, and it carries its
//! caller.

use super::{peer::Peer, response};
use axum::{
    body::Body,
    http::{Request, StatusCode},
    response::Response,
};
use headroom_allocator_core::authorize::Principal;
use headroom_server::origin;
use std::sync::Arc;

/// Paths that anybody may ask, whoever they are.
const FREE: [&str; 3] = ["/health", "/healthz", "/version"];

pub(super) async fn enter(
    peer: Arc<Peer>,
    request: &mut Request<Body>,
    is_closed: bool,
) -> Result<(), Box<Response>> {
    let caller = peer.connection.caller();
    let is_free = FREE.contains(&request.uri().path());
    if !is_free {
        // No GET changes anything here.
        let checked = origin::check(request, caller.is_local(), false);
        let refusal = |foreign: origin::Foreign| {
            Box::new(response::plain(StatusCode::FORBIDDEN, &foreign.to_string()))
        };
        checked.map_err(refusal)?;
    }
    let principal = caller.principal(is_closed).await;
    if principal == Principal::Nobody && !is_free {
        let refusal = "the cluster is closed, and this port is for programs of its own machine: use \
                       `headroom logs` and `headroom ps`";
        return Err(Box::new(response::plain(StatusCode::FORBIDDEN, refusal)));
    }
    request.extensions_mut().insert(principal);
    request.extensions_mut().insert(peer);
    Ok(())
}
