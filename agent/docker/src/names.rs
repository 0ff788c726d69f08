//! Gives a container the names of the other services of its job, before its program can ask for them.

use std::fs;
use std::io;
use std::time::Duration;

use headroom_agent_runtime::{
    containers::docker::Addresses,
    peers::{Forwarder, SocketLookup},
    supervisor::Members,
};
use tokio::time::sleep;

use super::DockerError;
use super::error::refused;

/// Docker takes tens of milliseconds from the container's first process to its program.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits for the container's first process, and catches the connections of its network.
pub(super) async fn catch_early(members: &Members) -> io::Result<SocketLookup> {
    loop {
        if let Some(pid) = members.pids().into_iter().find(|pid| is_first_of_its_namespace(*pid)) {
            return SocketLookup::attach(pid);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Runc makes the network's namespace before it starts this process.
fn is_first_of_its_namespace(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let numbers = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
    numbers.and_then(|numbers| numbers.split_whitespace().next_back()) == Some("1")
}

/// Begins to forward, and adds what the others need to know to `addresses`.
pub(super) fn forward(
    forwarder: Forwarder,
    lookup: io::Result<SocketLookup>,
    addresses: &mut Addresses,
) -> Result<(), DockerError> {
    // Without an address it has ended already.
    let Some(own) = addresses.ip_addresses.first().and_then(|own| own.parse().ok()) else {
        return Ok(());
    };
    addresses.peer_key = forwarder.key();
    lookup.and_then(|lookup| forwarder.start(lookup, own)).map_err(|error| {
        let words = format!("{error}; that needs root and Linux 5.9, or run the job on one node");
        refused("give it the names of its job", &words)
    })
}
