//! The client of one connection.

use headroom_server::connections;
use std::{
    net::SocketAddr,
    sync::{Mutex, PoisonError},
};

/// In the extensions of each request.
#[derive(Debug)]
pub struct Peer {
    /// The client's end of the connection.
    pub client: SocketAddr,
    /// The server's end.
    pub server: SocketAddr,
    pub(crate) connection: connections::Peer,
    /// The client's container, once the client has proven that it runs there.
    container: Mutex<Option<String>>,
}

impl Peer {
    /// The client of an accepted connection.
    #[must_use]
    pub fn new(connection: connections::Peer) -> Self {
        let (client, server) = (connection.client(), connection.server());
        Self { client, server, connection, container: Mutex::default() }
    }

    /// Notes that the client runs in this executor's container. Such a connection is never closed for a
    /// newer one.
    pub fn prove(&self, container: &str) {
        self.connection.keep();
        *self.container.lock().unwrap_or_else(PoisonError::into_inner) = Some(container.to_owned());
    }

    /// Whether that was noted of this container.
    #[must_use]
    pub fn is_in(&self, container: &str) -> bool {
        let proven = self.container.lock().unwrap_or_else(PoisonError::into_inner);
        proven.as_deref() == Some(container)
    }
}
