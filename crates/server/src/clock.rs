//! The wall clock.

use headroom_types::time::millis;
use std::time::{Duration, UNIX_EPOCH};

#[must_use]
pub fn since_1970() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Milliseconds since 1970.
#[must_use]
pub fn unix_ms() -> u64 {
    millis(since_1970())
}
