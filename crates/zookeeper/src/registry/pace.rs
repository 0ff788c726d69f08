//! Limits the rate of writes: each one makes all members of the ensemble sync their disks, which other
//! systems may use too.

use crate::lease::Moment;
use std::time::Duration;

/// Writes per second, on average. Records that come faster wait, and go together in the next write.
const RATE: u64 = 500;
/// Number of writes that may follow each other without a pause.
const BURST: u64 = 500;
const INTERVAL_NS: u64 = 1_000_000_000 / RATE;

/// The writes of one leader.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When all writes up to now would have been done at the average rate.
    done_at: u64,
}

impl Pace {
    /// Counts a write. Returns the time that it must wait.
    pub(super) fn next(&mut self, now: Moment) -> Duration {
        self.done_at = self.done_at.max(now.0) + INTERVAL_NS;
        Duration::from_nanos(self.done_at.saturating_sub(now.0 + BURST * INTERVAL_NS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_span_has_more_writes_than_burst_and_rate_allow() {
        let (mut pace, mut now, start) = (Pace::default(), Moment(5_000), 5_000);
        for writes in 1..3 * RATE {
            let wait = pace.next(now);
            now = now + wait;
            assert_eq!(wait.is_zero(), writes <= BURST, "write {writes}");
            assert!(writes <= BURST + (now.0 - start) / INTERVAL_NS);
        }
        let later = now + Duration::from_secs(60);
        assert!((0..BURST).all(|_| pace.next(later).is_zero()), "a pause allows the next burst");
    }
}
