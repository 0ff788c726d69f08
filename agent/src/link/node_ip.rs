//! The node's own address.

use headroom_server::route::own_ip_towards;
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{net::lookup_host, time::timeout};

/// Names of hosts are usually known by then. Otherwise the agent keeps the address that it had.
const RESOLVER_TIMEOUT: Duration = Duration::from_secs(1);

/// The address by which others reach the node, whether the HTTP server listens there or not.
/// `server`: the server's own address. `allocator`: a `host:port` in the allocators' network. None if the
/// resolver does not answer.
pub(super) async fn node_ip(server: Option<SocketAddr>, allocator: &str) -> Option<IpAddr> {
    if let Some(server) = server.filter(|server| !server.ip().is_loopback()) {
        return Some(server.ip());
    }
    let found = timeout(RESOLVER_TIMEOUT, lookup_host(allocator)).await.ok()?;
    own_ip_towards(found.ok()?.next()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn others_reach_the_node_where_it_reaches_the_allocator() {
        let at = |address: &str| Some(address.parse().unwrap());
        let ip = |ip: &str| Some(ip.parse().unwrap());
        assert_eq!(node_ip(at("192.0.2.7:5051"), "127.0.0.9:5050").await, ip("192.0.2.7"));
        let local = node_ip(at("127.0.0.1:5051"), "127.0.0.9:5050").await;
        assert_eq!(local, ip("127.0.0.1"));
        // A machine with a network has another address on that route.
        if let Ok(out) = own_ip_towards("192.0.2.1:5050".parse().unwrap()) {
            assert_eq!(node_ip(at("127.0.0.1:5051"), "192.0.2.1:5050").await, Some(out));
            assert!(!out.is_loopback());
        }
    }
}
