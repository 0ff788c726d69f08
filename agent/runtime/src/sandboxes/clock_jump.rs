//! Notices when the wall clock leaps. The ages of sandboxes are measured by it, and a wrong date must
//! not delete them.

use headroom_linux::{boot::boot_id, clock};
use serde::{Deserialize, Serialize};

/// Smaller corrections of the clock are part of the age.
const TOLERANCE_MS: i64 = 60_000;

/// The clocks at one moment, as the agent stores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Moment {
    unix_ms: u64,
    /// Since the boot.
    up_ms: u64,
    boot_id: String,
}

impl Moment {
    pub(super) fn now() -> Self {
        let up_ms = clock::now().as_nanos() / 1_000_000;
        Self {
            unix_ms: headroom_server::clock::unix_ms(),
            up_ms,
            boot_id: boot_id().unwrap_or_default(),
        }
    }

    /// By how many milliseconds the wall clock has leapt since `earlier`; negative if back. The time for
    /// which the node was off counts as a leap, because nobody can tell the two apart.
    pub(super) fn leap_since(&self, earlier: &Self) -> i64 {
        let is_same_boot = !self.boot_id.is_empty() && self.boot_id == earlier.boot_id;
        let real = self.up_ms.saturating_sub(if is_same_boot { earlier.up_ms } else { 0 });
        let shown = self.unix_ms.cast_signed().saturating_sub(earlier.unix_ms.cast_signed());
        let leap = shown.saturating_sub(real.cast_signed());
        if leap.abs() < TOLERANCE_MS { 0 } else { leap }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn only_what_the_monotonic_clock_denies_is_a_leap() {
        let moment = |days, up_days, boot: &str| Moment {
            unix_ms: days * DAY_MS,
            up_ms: up_days * DAY_MS,
            boot_id: boot.to_owned(),
        };
        let leap = |then: Moment, now: Moment| now.leap_since(&then) / DAY_MS.cast_signed();
        assert_eq!(leap(moment(100, 5, "a"), moment(103, 8, "a")), 0);
        assert_eq!(leap(moment(100, 5, "a"), moment(160, 5, "a")), 60);
        assert_eq!(leap(moment(160, 5, "a"), moment(100, 5, "a")), -60);
        assert_eq!(leap(moment(100, 5, "a"), moment(160, 1, "b")), 59, "it was off, or is wrong");
    }
}
