//! Polling with a deadline that only a hang reaches.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Much longer than any step of a test takes, also on a busy machine.
pub const LONG: Duration = Duration::from_secs(180);
pub const PAUSE: Duration = Duration::from_millis(20);
/// Most polls start a binary, which takes a CPU for 20 ms. A long wait must leave the CPUs to the other tests.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Polls until `is_so` holds. Returns false if it does not within [`LONG`].
pub fn wait_or(mut is_so: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !is_so() {
        if began.elapsed() > LONG {
            return false;
        }
        sleep((began.elapsed() / 10).clamp(PAUSE, MAX_PAUSE));
    }
    true
}

/// Polls until `poll` returns a value.
///
/// # Panics
/// There is no value within [`LONG`].
pub fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    wait_or(|| {
        found = poll();
        found.is_some()
    });
    found.unwrap_or_else(|| panic!("gave up after {} s: {what}", LONG.as_secs()))
}

/// Polls until `is_so` holds.
///
/// # Panics
/// It does not hold within [`LONG`].
pub fn wait_until(what: &str, is_so: impl FnMut() -> bool) {
    assert!(wait_or(is_so), "gave up after {} s: {what}", LONG.as_secs());
}
