//! The wall clock.

use std::time::{Duration, UNIX_EPOCH};

#[must_use]
pub fn since_1970() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
