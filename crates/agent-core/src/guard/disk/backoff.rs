//! Makes the bursts that pacing cannot split rare, such as the metadata that a `sync` writes.
//!
//! All clients of a database wait behind such a burst, but the database counts one slow commit, which breaks no
//! rule of its budget. So lent tasks back off after it, until the delay is a small share of the time.

use headroom_types::time::Time;
use std::time::Duration;

/// A backoff is so many times as long as the delay. One burst delays several commits in a row, and only the longest
/// is known, so this keeps all of them within about 0.5 % of the time.
const FACTOR: u32 = 400;
/// Up to this much of the time before a burst counts towards its backoff.
const CREDIT: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(3);
/// Bursts are blamed when their delays are less likely than this to be the owners' own.
const MAX_CHANCE: f64 = 0.03;
/// The weight of one window in the owners' own share of delays.
const WINDOW_WEIGHT: f64 = 0.01;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    pub(super) until: Time,
    /// The share of the windows without a burst in which an owner was delayed.
    own_share: f64,
    /// So many bursts in a row came with a delay.
    streak: i32,
}

impl Backoff {
    /// Takes a window. `delay`: the owners' longest wait in it, if that was far beyond their budget.
    pub(super) fn observe(&mut self, now: Time, has_overshoot: bool, delay: Option<Duration>) {
        match (has_overshoot, delay) {
            (false, _) => {
                self.own_share += (f64::from(delay.is_some()) - self.own_share) * WINDOW_WEIGHT;
            }
            (true, None) => self.streak = 0,
            (true, Some(delay)) => {
                self.streak = self.streak.saturating_add(1);
                if self.own_share.powi(self.streak) < MAX_CHANCE {
                    let idle = now.since(self.until).saturating_sub(CREDIT);
                    self.until = (self.until + idle + delay * FACTOR).min(now + MAX_BACKOFF);
                }
            }
        }
    }
}
