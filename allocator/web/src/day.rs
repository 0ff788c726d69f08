//! The last day of the whole cluster. It is stored every 60 steps, in the state directory of each allocator.

use super::series::{Mean, Series, curves};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const FILE: &str = "last-day.json";
const POINT_MS: u64 = 120_000;
const POINTS: u64 = 24 * 3_600_000 / POINT_MS;
pub(super) const NAMES: [&str; 6] = [
    "reserved_cpus",
    "used_cpus",
    "lent_cpus",
    "reserved_memory_mib",
    "used_memory_mib",
    "lent_memory_mib",
];

/// By the point's number since 1970.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Day(BTreeMap<u64, [Mean; NAMES.len()]>);

impl Day {
    pub(super) fn add(&mut self, now_ms: u64, values: [Option<f32>; NAMES.len()]) {
        let now = now_ms / POINT_MS;
        if !self.0.contains_key(&now) {
            // The clock may have been set back.
            self.0.retain(|point, _| now.abs_diff(*point) < POINTS);
        }
        self.0.entry(now).or_default().iter_mut().zip(values).for_each(|(mean, it)| mean.add(it));
    }

    /// From the first point that was measured.
    pub(super) fn series(&self, now_ms: u64) -> Series {
        let now = now_ms / POINT_MS;
        let first =
            self.0.range(now.saturating_sub(POINTS - 1)..).next().map_or(now, |(at, _)| *at);
        let point = |at| self.0.get(&at).copied().unwrap_or_default().map(Mean::value);
        Series {
            until_ms: now_ms,
            point_ms: POINT_MS,
            curves: curves(NAMES, (first..=now).map(point)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_day_goes_on_after_a_gap_and_is_bounded() {
        let stored = r#"{"10":[[6.0,2],[1.0,1],[0.0,0],[0.0,0],[0.0,0],[0.0,0]]}"#;
        let mut day: Day = serde_json::from_str(stored).unwrap();
        day.add(12 * POINT_MS, [Some(5.0); 6]);
        assert_eq!(day.series(12 * POINT_MS).curves["reserved_cpus"], [Some(3.0), None, Some(5.0)]);
        (13..2 * POINTS).for_each(|point| day.add(point * POINT_MS, [None; 6]));
        assert_eq!(day.0.len() as u64, POINTS);
    }
}
