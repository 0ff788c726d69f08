//! Who may connect, and what each caller may do.

pub mod listeners;
pub mod rights;
pub mod rule_files;
pub mod standby_keys;
pub(crate) mod unauthenticated;

use headroom_server::clock::since_1970;

/// The time, in seconds since 1970.
pub fn now_s() -> u64 {
    since_1970().as_secs()
}
