//! The node's clocks, for decisions that take the time as an argument.

use headroom_server::clock::since_1970;
use headroom_types::time::{Time, millis};
use nix::time::{ClockId, clock_gettime};
use std::{future::pending, time::Duration};
use tokio::time::sleep;

/// Time since boot without suspensions. It is the same for all processes of the node.
pub(crate) fn now() -> Time {
    Time::ZERO + clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

/// Milliseconds since 1970.
pub(crate) fn unix_ms() -> u64 {
    millis(since_1970())
}

/// Returns at a moment, or never.
pub(crate) async fn until(at: Option<Time>) {
    match at {
        Some(at) => sleep(at.since(now())).await,
        None => pending().await,
    }
}
