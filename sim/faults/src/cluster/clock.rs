//! The clocks of a machine: one that never goes back, and the time of day, which somebody sets.

use headroom_zookeeper::lease::Moment;
use std::time::Duration;

/// What both clocks show at the beginning, in milliseconds.
const START_MS: u64 = 10_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Of a thousand: how fast it goes.
    pub(crate) speed: u64,
    /// How much the time of day was set ahead, and back.
    pub(crate) ahead_ms: u64,
    pub(crate) back_ms: u64,
}

impl Default for Clock {
    fn default() -> Self {
        Self::with(1_000)
    }
}

impl Clock {
    pub(crate) const fn with(speed: u64) -> Self {
        Self { speed, ahead_ms: 0, back_ms: 0 }
    }

    /// The steady clock at this moment of the simulation.
    pub(crate) const fn steady(&self, now: u64) -> Moment {
        Moment((START_MS + now * self.speed / 1_000) * 1_000_000)
    }

    pub(crate) const fn time_of_day(&self, now: u64) -> Moment {
        Moment(self.steady(now).0 + self.ahead_ms * 1_000_000 - self.back_ms * 1_000_000)
    }

    /// How long it takes until the steady clock has gone on by `span`.
    pub(crate) fn real_ms(&self, span: Duration) -> u64 {
        (span.as_millis() as u64 * 1_000).div_ceil(self.speed)
    }
}
