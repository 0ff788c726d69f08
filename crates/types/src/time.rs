//! Points in time that do not depend on a real clock, so that tests and simulations can choose
//! them.

use std::{ops::Add, time::Duration};

/// Nanoseconds since a moment that the caller chose, such as its own start or the boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    /// The chosen moment itself.
    pub const ZERO: Self = Self(0);

    /// `nanos` after the chosen moment.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// `millis` after the chosen moment.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since the chosen moment.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// No earlier than [`Self::ZERO`].
    #[must_use]
    pub fn earlier_by(self, span: Duration) -> Self {
        Self::ZERO + self.since(Self::ZERO).saturating_sub(span)
    }

    /// The time since `earlier`; zero if `earlier` is in the future.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;
    fn add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Whole milliseconds, at most the largest number.
#[must_use]
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
