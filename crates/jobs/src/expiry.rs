//! The clock by which results, checkpoints, output and job records expire.
//!
//! It follows the wall clock, unless that jumps. Then it goes on by monotonic time, and takes over the new reading only
//! after a day of running. It is stored, so a jump between two leaders counts too. A long downtime looks the same, and
//! only delays expiry.

use headroom_types::time::{Time, millis};
use serde::{Deserialize, Serialize};

const MAX_DRIFT_MS: u64 = 3_600_000;
const PROBATION_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ExpiryClock {
    trusted_ms: u64,
    jump: Option<Jump>,
    #[serde(skip)]
    wall_ms: u64,
    #[serde(skip)]
    last_tick: Option<Time>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Jump {
    to_ms: u64,
    /// For how long leaders have run since.
    age_ms: u64,
}

impl ExpiryClock {
    pub(crate) fn starting_at(trusted_ms: u64) -> Self {
        Self { trusted_ms, ..Self::default() }
    }

    pub(crate) fn tick(&mut self, now: Time, wall_ms: u64) {
        let elapsed_ms = self.last_tick.replace(now).map_or(0, |last| millis(now.since(last)));
        self.wall_ms = wall_ms;
        self.trusted_ms += elapsed_ms;
        if wall_ms.abs_diff(self.trusted_ms) <= MAX_DRIFT_MS {
            self.trusted_ms = wall_ms;
            self.jump = None;
            return;
        }
        // A further jump ahead gets its own probation afterwards. So a machine that is off each night catches up.
        match &mut self.jump {
            Some(jump) if jump.to_ms + jump.age_ms <= wall_ms + MAX_DRIFT_MS => {
                jump.age_ms += elapsed_ms
            }
            _ => self.jump = Some(Jump { to_ms: wall_ms, age_ms: 0 }),
        }
        if let Some(jump) = self.jump.take_if(|jump| jump.age_ms >= PROBATION_MS) {
            self.trusted_ms = jump.to_ms + jump.age_ms;
        }
    }

    pub(crate) const fn trusted_ms(&self) -> u64 {
        self.trusted_ms
    }

    /// From when to count the retention of something new.
    pub(crate) fn latest_ms(&self, wall_ms: u64) -> u64 {
        if wall_ms + MAX_DRIFT_MS < self.trusted_ms {
            // Without a wall clock, it loses the time between two leaders.
            return self.trusted_ms + PROBATION_MS;
        }
        self.trusted_ms.max(wall_ms)
    }

    pub(crate) fn has_passed(&self, time_ms: u64) -> bool {
        self.trusted_ms.min(self.wall_ms) >= time_ms
    }

    /// By how much the wall clock is ahead.
    pub(crate) const fn offset_ms(&self) -> i64 {
        self.wall_ms.cast_signed() - self.trusted_ms.cast_signed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const DAY_MS: u64 = 24 * HOUR_MS;
    const START_MS: u64 = 100 * DAY_MS;

    /// A new leader runs for some hours.
    fn lead(clock: ExpiryClock, from_ms: u64, hours: u64) -> ExpiryClock {
        let stored = serde_json::to_string(&clock).unwrap();
        let mut clock: ExpiryClock = serde_json::from_str(&stored).unwrap();
        for hour in 0..=hours {
            clock.tick(Time::from_millis(hour * HOUR_MS), from_ms + hour * HOUR_MS);
        }
        clock
    }

    #[test]
    fn a_jump_ahead_counts_only_after_a_day() {
        let clock = ExpiryClock::starting_at(START_MS);
        let ahead = lead(clock, START_MS + 40 * DAY_MS, 23);
        assert!(ahead.has_passed(START_MS + 23 * HOUR_MS));
        assert!(!ahead.has_passed(START_MS + DAY_MS));
        assert!(!lead(ahead, START_MS + DAY_MS, 48).has_passed(START_MS + 4 * DAY_MS));
        assert!(lead(ahead, START_MS + 41 * DAY_MS, 2).has_passed(START_MS + 40 * DAY_MS));
    }

    #[test]
    fn what_is_stored_during_a_jump_back_gets_its_whole_retention() {
        let wrong_ms = START_MS - 40 * DAY_MS;
        let behind = lead(ExpiryClock::starting_at(START_MS), wrong_ms, 2);
        assert!(behind.latest_ms(wrong_ms) >= START_MS + 2 * HOUR_MS);
    }

    #[test]
    fn a_machine_that_is_off_each_night_stays_within_a_week() {
        let mut clock = ExpiryClock::starting_at(START_MS);
        for day in 0..60 {
            clock = lead(clock, START_MS + day * DAY_MS, 8);
        }
        assert!(clock.has_passed(START_MS + 53 * DAY_MS));
    }
}
