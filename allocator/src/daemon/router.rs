//! Who answers on the listening sockets. That changes with the allocator's role: a standby, or the
//! leader. Connections end with the role that accepted them.
//!
//! Nothing is written after the allocator's lease has ended: another one may lead then.

use crate::daemon::serve_error::ServeError;
use axum::Router;
use headroom_allocator_service::{
    access::listeners::{ListenError, Socket},
    state::lease::Lease,
};
use headroom_server::connections::{Connection, Incoming};
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinHandle, time::timeout};
use tokio_stream::StreamExt as _;
use tonic::service::Routes;
use tower::ServiceExt as _;
use tracing::{debug, warn};

/// Maximum number of concurrent calls and streams on one connection.
pub(crate) const MAX_STREAMS: u32 = 1_024;
/// Interval of the pings on idle connections.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Time within which a ping must be answered. Otherwise the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Answers requests until it is closed.
#[derive(Debug)]
pub(crate) struct HttpServer {
    /// Each connection has a receiver.
    is_closed: watch::Sender<bool>,
    accepting: JoinHandle<()>,
}

impl HttpServer {
    /// Begins to answer. Nothing is written after the lease has ended. Connections are closed after
    /// `connection_age`, if there is one.
    pub(crate) fn open(
        socket: &Socket,
        routes: Routes,
        lease: Lease,
        connection_age: Option<Duration>,
    ) -> Result<Self, ServeError> {
        let broken = |source| ListenError::Listen { address: socket.address, source };
        let (listeners, added) = socket.share().map_err(broken)?;
        let (tls, table) = (Some(socket.tls.clone()), socket.table.clone());
        let incoming = Incoming::new(listeners, added, tls, table, Arc::new(move || lease.holds()));
        let router = routes.prepare().into_axum_router();
        let server = Arc::new(Server { protocols: protocols(), router, connection_age });
        let (is_closed, closing) = watch::channel(false);
        Ok(Self { is_closed, accepting: tokio::spawn(server.accept(incoming, closing)) })
    }

    /// Returns when the server has ended.
    pub(crate) async fn ended(&mut self) -> Result<(), ServeError> {
        (&mut self.accepting).await.map_err(|_| ServeError::CoreEnded)
    }

    /// Accepts no more connections and requests. Open requests go on.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// Closes, and waits for open requests, but no longer than `grace`.
    pub(crate) async fn finish(self, grace: Duration) {
        self.close();
        if timeout(grace, self.is_closed.closed()).await.is_err() {
            warn!("closed connections that did not finish in time");
        }
    }
}

/// Tonic's own server closes an HTTP/1 connection that is idle for 30 s, and has no setting for that. Mesos' clients
/// keep one for their calls, and fail when it is gone.
fn protocols() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().header_read_timeout(None);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    builder
}

/// What all connections share.
struct Server {
    protocols: Builder<TokioExecutor>,
    router: Router,
    connection_age: Option<Duration>,
}

impl Server {
    async fn accept(self: Arc<Self>, mut incoming: Incoming, mut is_closed: watch::Receiver<bool>) {
        loop {
            let connection = tokio::select! {
                Some(Ok(connection)) = incoming.next() => connection,
                () = closed(&mut is_closed) => return,
            };
            tokio::spawn(Arc::clone(&self).serve(connection, is_closed.clone()));
        }
    }

    async fn serve(self: Arc<Self>, connection: Connection, mut is_closed: watch::Receiver<bool>) {
        let peer = connection.peer().clone();
        let router = self.router.clone();
        let service = service_fn(move |mut request: hyper::Request<_>| {
            request.extensions_mut().insert(peer.clone());
            // HTTP/2 would keep the room for this future as long as the response streams.
            Box::pin(router.clone().oneshot(request))
        });
        let mut serving = pin!(self.protocols.serve_connection(TokioIo::new(connection), service));
        let age = self.connection_age.unwrap_or(Duration::MAX);
        let served = tokio::select! {
            served = &mut serving => served,
            _ = timeout(age, closed(&mut is_closed)) => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        };
        if let Err(error) = served {
            debug!("a connection broke: {error}");
        }
    }
}

/// A server that is dropped is closed too.
async fn closed(is_closed: &mut watch::Receiver<bool>) {
    let _ = is_closed.wait_for(|is_closed| *is_closed).await;
}
