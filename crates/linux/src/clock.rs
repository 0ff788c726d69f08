//! The node's clocks, for decisions that take the time as an argument.

use headroom_types::time::Time;
use nix::{
    time::{ClockId, clock_gettime},
    unistd::{SysconfVar, sysconf},
};
use std::{future::pending, time::Duration};
use tokio::time::sleep;

/// Time since boot without suspensions. It is the same for all processes of the node.
pub fn now() -> Time {
    Time::ZERO + clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

/// Returns at a moment, or never.
pub async fn until(at: Option<Time>) {
    match at {
        Some(at) => sleep(at.since(now())).await,
        None => pending().await,
    }
}

/// The unit of CPU times in `/proc` and in `cpuacct.stat`.
#[must_use]
pub fn ticks_per_second() -> Option<u64> {
    let ticks = sysconf(SysconfVar::CLK_TCK).ok().flatten()?;
    u64::try_from(ticks).ok()
}
