//! The most that a node has lent within a day or two.

use headroom_types::time::Time;
use std::time::Duration;

/// Owners have their busy and their quiet hours within this time.
pub const MEMORY_WINDOW: Duration = Duration::from_secs(24 * 3_600);

/// The largest amounts of the present window and of the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentMaximum {
    since: Time,
    before: u64,
    present: u64,
}

impl RecentMaximum {
    pub(crate) fn note(&mut self, now: Time, amount: u64) {
        if now.since(self.since) >= MEMORY_WINDOW {
            *self = Self { since: now, before: self.present, present: 0 };
        }
        self.present = self.present.max(amount);
    }

    pub(crate) fn get(self) -> u64 {
        self.before.max(self.present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maximum_is_forgotten_after_two_windows() {
        let mut most = RecentMaximum::default();
        let seen = [(0, 9), (1, 2), (2, 3), (4, 1)].map(|(halves, amount)| {
            most.note(Time::ZERO + MEMORY_WINDOW * halves / 2, amount);
            most.get()
        });
        assert_eq!(seen, [9, 9, 9, 3]);
    }
}
