//! This machine's address, as a node reaches it.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use headroom_server::route::own_ip_towards;
use tokio::net::lookup_host;
use tokio::time::timeout;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The port `discard`. Connecting a UDP socket only selects the route and sends no packet.
const ANY_PORT: u16 = 9;

/// The address under which the node `node` reaches this machine, or else the one towards the
/// allocator.
pub(crate) async fn own_ip(node: &str, allocator: &str) -> io::Result<IpAddr> {
    match own_address((node, ANY_PORT)).await {
        Ok(own) => Ok(own),
        Err(_) => own_address(allocator).await,
    }
}

/// This machine's address on the route to `place`.
async fn own_address(place: impl tokio::net::ToSocketAddrs) -> io::Result<IpAddr> {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host(place)).await??.next();
    own_ip_towards(found.ok_or(io::ErrorKind::NotFound)?)
}
