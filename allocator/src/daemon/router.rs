//! Who answers on the listening sockets. That changes with the allocator's role: a standby, or the
//! leader. Connections end with the role that accepted them.
//!
//! Nothing is written after the allocator's lease has ended: another one may lead then.

use crate::access::listeners::ListenError;
use crate::{access::listeners::Socket, daemon::serve_error::ServeError, state::lease::Lease};
use headroom_server::connections::Incoming;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};
use tonic::{service::Routes, transport::Server};
use tracing::warn;

/// Maximum number of concurrent calls and streams on one connection.
pub(crate) const MAX_STREAMS: u32 = 1_024;
/// Interval of the pings on idle connections.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Time within which a ping must be answered. Otherwise the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Answers requests until it is closed.
#[derive(Debug)]
pub(crate) struct HttpServer {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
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
        let (stop, stopped) = oneshot::channel();
        let mut server = Server::builder();
        if let Some(age) = connection_age {
            server = server.max_connection_age(age);
        }
        let server = server
            .accept_http1(true)
            .max_concurrent_streams(MAX_STREAMS)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .add_routes(routes);
        let broken = |source| ListenError::Listen { address: socket.address, source };
        let (listeners, added) = socket.share().map_err(broken)?;
        let (tls, table) = (Some(socket.tls.clone()), socket.table.clone());
        let incoming = Incoming::new(listeners, added, tls, table, Arc::new(move || lease.holds()));
        let serving = tokio::spawn(server.serve_with_incoming_shutdown(incoming, async {
            // An error means that the sender was dropped, which also stops the server.
            let _ = stopped.await;
        }));
        Ok(Self { address: socket.address, stop: Some(stop), serving })
    }

    /// Returns when the server has ended.
    pub(crate) async fn ended(&mut self) -> Result<(), ServeError> {
        match (&mut self.serving).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(source)) => Err(ServeError::Transport { address: self.address, source }),
            Err(_) => Err(ServeError::CoreEnded),
        }
    }

    /// Accepts no more connections and requests. Open requests go on.
    pub(crate) fn close(&mut self) {
        let _ = self.stop.take().map(|stop| stop.send(()));
    }

    /// Closes, and waits for open requests, but no longer than `grace`.
    pub(crate) async fn finish(mut self, grace: Duration) {
        self.close();
        if timeout(grace, &mut self.serving).await.is_err() {
            warn!("closed connections that did not finish in time");
            self.serving.abort();
        }
    }
}
