//! The connections of the agent's server, and what each request passes first.

use super::{WebListener, middleware};
use crate::link::membership::Closed;
use crate::tasks::executors::peer::Peer;
use axum::{Router, body::Body};
use headroom_server::{
    callers::Callers,
    connections::{Connection, Incoming, Listener, Table, no_more},
};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::{convert::Infallible, io, pin::pin, sync::Arc};
use tokio_stream::StreamExt as _;
use tower::ServiceExt as _;
use tracing::{debug, error};

/// The connections at most. For one more the server closes the one that was used longest ago, unless an
/// executor has it.
pub const MAX_CONNECTIONS: usize = 512;

/// Serves `router` for ever. `closed`: callers of other machines get nothing then.
pub async fn run(listener: WebListener, router: Router, closed: Closed) {
    let listener = listener.into_listener().and_then(|socket| {
        let callers = Callers::of(socket.local_addr()?);
        Ok::<_, io::Error>(Listener { socket, callers })
    });
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => return error!("the agent's HTTP server can't run: {error}"),
    };
    let table = Table::new(|| MAX_CONNECTIONS);
    let incoming = Incoming::new(vec![listener], no_more(), None, table, Arc::new(|| true));
    let mut incoming = pin!(incoming);
    while let Some(Ok(connection)) = incoming.next().await {
        tokio::spawn(serve(connection, router.clone(), closed.clone()));
    }
}

async fn serve(connection: Connection, router: Router, closed: Closed) {
    let peer = Arc::new(Peer::new(connection.peer().clone()));
    let service = service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
        let (router, mut request) = (router.clone(), middleware::strip(request.map(Body::new)));
        let (peer, is_closed) = (Arc::clone(&peer), closed.is_set());
        async move {
            Ok::<_, Infallible>(match middleware::enter(peer, &mut request, is_closed).await {
                Ok(()) => router.oneshot(request).await.unwrap_or_else(never),
                Err(refusal) => *refusal,
            })
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        // Mesos' executors take the end of an idle connection for the end of the agent.
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(connection), service);
    if let Err(error) = served.await {
        debug!("a connection broke: {error}");
    }
}

fn never<T>(infallible: Infallible) -> T {
    match infallible {}
}
