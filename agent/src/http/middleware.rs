//! What every request passes first: it must not come from a foreign web page, and it carries its
//! caller.

use super::response;
use crate::tasks::executors::peer::Peer;
use axum::{
    body::Body,
    http::{Request, StatusCode, Uri, uri::PathAndQuery},
    response::Response,
};
use headroom_authorization::Principal;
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

/// The actor's name, plain and with encoded parentheses.
const PREFIXES: [&str; 2] = ["/slave(1)", "/slave%281%29"];

/// Removes the actor's name from the path of a request.
pub(super) fn strip<B>(mut request: Request<B>) -> Request<B> {
    if let Some(shorter) = shorter(request.uri()) {
        *request.uri_mut() = shorter;
    }
    request
}

fn shorter(uri: &Uri) -> Option<Uri> {
    let whole = uri.path_and_query()?.as_str();
    let rest = PREFIXES.iter().find_map(|prefix| whole.strip_prefix(prefix))?;
    let rest = match rest.bytes().next() {
        Some(b'/') => rest.to_owned(),
        None | Some(b'?') => format!("/{rest}"),
        Some(_) => return None,
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(rest).ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_goes_and_nothing_else() {
        let of = |text: &'static str| shorter(&Uri::from_static(text)).map(|uri| uri.to_string());
        assert_eq!(of("/slave(1)/state?jsonp=a").as_deref(), Some("/state?jsonp=a"));
        assert_eq!(of("/slave%281%29/files/read?path=/a").as_deref(), Some("/files/read?path=/a"));
        assert_eq!(of("/slave(1)").as_deref(), Some("/"));
        assert_eq!(of("/slave(1)x/state"), None);
        assert_eq!(of("/state"), None);
    }
}
