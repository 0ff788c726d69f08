//! Extracts from a machine's past what matters for its next hours: the peaks of the last day and
//! week, and those at the same time of day.
//!
//! The base of a forecast is the mean of two amounts. One is the seasonal peak: that of the same
//! half hours on the last seven days, or of the last two hours. The other is the mean of the day's
//! and the week's peak. On the Bitbrains trace the seasonal peak alone is best at a horizon of five
//! minutes, the week's peak at a day, and the mean of day and week at an hour. The mean of all
//! comes close to each (docs/guides/evaluating-forecasts.md).
//!
//! The scale estimates by how much the peak may exceed the base: the difference between the tasks'
//! own peaks and the base, plus a tenth of the limits. Tasks that peaked at different times may one
//! day peak together. A stable machine has little such difference.

use super::digest::{DAY_SLOTS, Digest, HalfHours, Recent, WEEK};
use std::time::Duration;

/// This share of the limits is always part of the scale, because even steady tasks can change.
const LIMIT_SHARE: f64 = 0.1;
/// The same hours of previous days count only after two days.
const SEASONAL_AFTER: Duration = Duration::from_secs(2 * 86_400);

/// What is known about a machine for one horizon. The calibration turns it into a forecast.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Features {
    /// Current usage.
    pub used: f64,
    /// Sum of the limits.
    pub limit: f64,
    /// The expected peak without margin.
    pub base: f64,
    /// The unit for forecast errors.
    pub scale: f64,
    /// Peak of the last day. It is the base until the margin is learnt.
    pub day_peak: f64,
    /// Sum of the tasks' own peaks. Each is at most the task's limit; young tasks count with their
    /// limit.
    pub own_peaks: f64,
    /// Measured time.
    pub history: Duration,
}

/// The machine's past as if the current tasks had always been present.
pub(super) struct Past<'a> {
    digest: &'a Digest,
    young: Duration,
    used: f64,
    limit: f64,
    own_peaks: f64,
    /// Arrival times of tasks, latest first. Each has the sum of the own peaks of all tasks that
    /// arrived then or later.
    arrivals: Vec<(u64, f64)>,
    day_peak: f64,
    week_peak: f64,
    recent_peak: f64,
}

impl<'a> Past<'a> {
    /// Summarizes `digest`. Tasks younger than `young` count with their limit.
    #[must_use]
    pub(super) fn new(digest: &'a Digest, young: Duration) -> Self {
        let tasks = &digest.tasks;
        let used = tasks.iter().map(|task| task.used).sum();
        let limit = tasks.iter().map(|task| task.limit).sum();
        let mut past = Self {
            digest,
            young,
            used,
            limit,
            own_peaks: 0.0,
            arrivals: Vec::new(),
            day_peak: used,
            week_peak: used,
            recent_peak: used,
        };
        past.add_arrivals();
        let newest = digest.half_hours.newest();
        let (mut day, mut week, mut recent) = (used, used, used);
        for (slot, maximum) in digest.half_hours.since(0) {
            let peak = past.with_later_arrivals(HalfHours::start_ns(slot), maximum);
            week = week.max(peak);
            day = if newest - slot <= DAY_SLOTS { day.max(peak) } else { day };
        }
        for (slot, maximum) in digest.recent.since(0) {
            recent = recent.max(past.with_later_arrivals(Recent::start_ns(slot), maximum));
        }
        (past.day_peak, past.week_peak, past.recent_peak) = (day, week, recent);
        past
    }

    fn add_arrivals(&mut self) {
        let now_ns = self.digest.newest_ns;
        let own = |task: &super::digest::TaskDigest| task.own_peak(now_ns, self.young);
        self.own_peaks =
            self.digest.tasks.iter().map(own).sum::<f64>().clamp(self.used, self.limit);
        let came = self.digest.tasks.iter();
        self.arrivals = came.filter_map(|task| Some((task.arrived_ns?, own(task)))).collect();
        self.arrivals.sort_by_key(|(arrived_ns, _)| std::cmp::Reverse(*arrived_ns));
        let mut sum = 0.0;
        for (_, peak) in &mut self.arrivals {
            sum += *peak;
            *peak = sum;
        }
    }

    /// Adds to a past maximum the own peaks of all tasks that arrived after the slot had started.
    /// At most the sum of all own peaks.
    fn with_later_arrivals(&self, start_ns: u64, maximum: f64) -> f64 {
        let later = self.arrivals.partition_point(|(arrived_ns, _)| *arrived_ns > start_ns);
        let added = later.checked_sub(1).map_or(0.0, |last| self.arrivals[last].1);
        (maximum + added).min(self.own_peaks)
    }

    /// The highest usage on the last seven days during the hours that the forecast covers, and that
    /// of the last two hours.
    fn same_hours(&self, horizon: Duration) -> f64 {
        let half_hours = &self.digest.half_hours;
        let newest = half_hours.newest();
        let ahead = horizon.as_nanos().min(u128::from(u64::MAX / 2)) as u64;
        let last = HalfHours::slot(self.digest.newest_ns.saturating_add(ahead)).max(newest);
        let mut peak = self.recent_peak;
        for days in 1..=7 {
            let Some(from) = newest.checked_sub(days * DAY_SLOTS) else { break };
            let to = (last - days * DAY_SLOTS).min(newest);
            for slot in from..=to {
                if let Some(maximum) = half_hours.at(slot) {
                    peak = peak.max(self.with_later_arrivals(HalfHours::start_ns(slot), maximum));
                }
            }
        }
        peak
    }

    /// Computes the inputs of a forecast for one horizon.
    #[must_use]
    pub(super) fn features(&self, horizon: Duration) -> Features {
        let history = self.digest.history();
        let reached = f64::midpoint(self.day_peak, self.week_peak);
        let seasonal =
            if history < SEASONAL_AFTER { self.week_peak } else { self.same_hours(horizon) };
        let base = f64::midpoint(reached, seasonal).clamp(self.used, self.limit);
        let room = (self.own_peaks - base).max(0.0) + LIMIT_SHARE * self.limit;
        let scale = room * record_growth(horizon, history);
        let (used, limit, day_peak, own_peaks) =
            (self.used, self.limit, self.day_peak, self.own_peaks);
        Features { used, limit, base, scale, day_peak, own_peaks, history }
    }
}

/// Expected growth of a record during `horizon`, relative to the growth after a week of history.
///
/// The largest of n samples with an exponential tail grows as ln n. The maximum of `history` is
/// therefore exceeded during the next `horizon` by about ln(1 + horizon / history) (extreme-value
/// theory; see Coles 2001, chapter 3).
fn record_growth(horizon: Duration, history: Duration) -> f64 {
    let after =
        |history: Duration| (horizon.as_secs_f64() / history.as_secs_f64().max(1.0)).ln_1p();
    after(history) / after(WEEK).max(f64::MIN_POSITIVE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forecast::{Step, TaskSample};
    use headroom_types::{ids::TaskHandle, time::Time};

    const HALF_HOUR_NS: u64 = 1_800_000_000_000;

    fn observe(digest: &mut Digest, slot: u64, tasks: &[(u64, f64)]) {
        let now_ns = (slot + 1) * HALF_HOUR_NS;
        let one = |(task, used): &(u64, f64)| TaskSample {
            task: TaskHandle::from_number(*task),
            limit: 10.0,
            used: *used,
        };
        let present: Vec<_> = tasks.iter().map(one).collect();
        digest.observe(now_ns, &Step { now: Time::from_nanos(now_ns), present: &present });
    }

    #[test]
    fn a_daily_peak_is_expected_at_its_hour() {
        let mut digest = Digest::default();
        for slot in 0..48 * 5 {
            observe(&mut digest, slot, &[(1, if slot % 48 == 20 { 8.0 } else { 1.0 })]);
        }
        let past = Past::new(&digest, Duration::ZERO);
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        assert_eq!(past.same_hours(hours(1)), 1.0);
        assert_eq!(
            past.same_hours(hours(11)),
            8.0,
            "slot 20 of tomorrow is within 11 h of slot 47"
        );
        assert_eq!(past.features(hours(1)).base, 4.5);
        assert_eq!(past.features(hours(24)).base, 8.0);
    }

    #[test]
    fn later_arrivals_are_added_to_past_maxima() {
        let mut digest = Digest::default();
        observe(&mut digest, 0, &[(1, 6.0)]);
        observe(&mut digest, 1, &[(1, 1.0)]);
        observe(&mut digest, 3, &[(1, 2.0), (2, 3.0)]);
        observe(&mut digest, 4, &[(1, 2.0), (2, 1.0)]);
        let features = Past::new(&digest, Duration::ZERO).features(Duration::from_secs(3_600));
        assert_eq!((features.day_peak, features.own_peaks), (9.0, 9.0));
        let young =
            Past::new(&digest, Duration::from_secs(86_400)).features(Duration::from_secs(60));
        assert_eq!(young.day_peak, 16.0, "6 and the limit of the young task");
        observe(&mut digest, 5, &[(2, 1.0)]);
        let features = Past::new(&digest, Duration::ZERO).features(Duration::from_secs(3_600));
        assert_eq!(features.day_peak, 3.0, "at most the remaining task's own peak");
    }
}
