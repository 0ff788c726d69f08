//! How long the agent may sleep between two checks: the farther a threshold is, the longer.

use super::{Reclaimer, Signals, idle_milli};
use std::time::Duration;

/// The interval under pressure.
pub const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval far from all thresholds.
pub const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// About how fast one CPU clears huge pages, which is the fastest way to take memory.
const FILL_MIB_PER_CPU_S: u64 = 8 << 10;
/// With less than this share of the CPUs idle, owners may soon need all. In thousandths.
const BUSY_IDLE_MILLI: u64 = 250;

/// The time in which all CPUs together could fill this much memory.
#[must_use]
pub fn time_to_fill(mib: u64, cpus_milli: u64) -> Duration {
    let mib_per_s = FILL_MIB_PER_CPU_S.saturating_mul(cpus_milli.max(1_000)) / 1_000;
    Duration::from_millis(mib.saturating_mul(1_000) / mib_per_s)
}

impl Reclaimer {
    /// The time until the next check, after one with these signals. However fast memory is allocated,
    /// crossing a threshold is noticed within [`MIN_CHECK_INTERVAL`].
    #[must_use]
    pub fn next_check(&self, signals: &Signals<'_>) -> Duration {
        let is_calm = self.lending && self.frozen_since.is_none();
        if !is_calm || idle_milli(signals) < BUSY_IDLE_MILLI {
            return MIN_CHECK_INTERVAL;
        }
        let available = signals.memory_available_milli.unwrap_or_default();
        let spare_milli = available.saturating_sub(self.policy.memory_low_milli);
        let spare_mib = signals.memory_total_mib.saturating_mul(spare_milli) / 1_000;
        let time = time_to_fill(spare_mib, signals.capacity_cpus_milli);
        time.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }
}
