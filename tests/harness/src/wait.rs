//! Polling with a deadline that only a hang reaches.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Much longer than any step of a test takes, also on a busy machine.
pub const LONG: Duration = Duration::from_secs(180);
pub const PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(400);

/// Polls until `is_so` holds. Returns false if it does not within [`LONG`].
pub fn wait_or(mut is_so: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    loop {
        let poll = Instant::now();
        if is_so() {
            return true;
        } else if began.elapsed() > LONG {
            return false;
        }
        // Most polls start a binary. They must leave the CPUs to what they wait for.
        let pause = (began.elapsed() / 10).clamp(PAUSE / 4, PAUSE * 5);
        sleep(pause.max(poll.elapsed() * 4).min(MAX_PAUSE));
    }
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
