//! The forecasts of one resource of one machine, and their evaluation once their horizon has
//! passed.

use super::{
    Step,
    calibration::{Calibration, Outcome},
    digest::{Digest, HalfHours, WEEK},
    seasonal::{Features, Past},
};
use headroom_types::{forecast::DayPeak, ids::TaskHandle};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Maximum number of pending forecasts for one horizon, evenly spread over it.
const PENDING: usize = 96;
/// After a gap this long, pending forecasts are dropped: the real peak may have gone unnoticed.
const SILENCE: Duration = Duration::from_secs(1_800);

/// A forecast whose horizon has not passed yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pending {
    made_ns: u64,
    due_ns: u64,
    /// Whether any step was observed since the forecast.
    seen: bool,
    outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct HorizonForecast {
    horizon: Duration,
    pending: std::collections::VecDeque<Pending>,
    settled: Vec<Outcome>,
    peak: f64,
    /// Whether the machine was observed for long enough to predict this horizon.
    known: bool,
}

/// The forecasts of one resource of one machine. In each step call [`Self::observe`], pass
/// [`Self::outcomes`] to the calibrations, then call [`Self::forecast`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MachineForecast {
    young: Duration,
    clock: Clock,
    digest: Digest,
    ahead: Vec<HorizonForecast>,
}

impl MachineForecast {
    /// A forecast without data. Tasks younger than `young` count with their limit.
    #[must_use]
    pub fn new(horizons: &[Duration], young: Duration) -> Self {
        let ahead = horizons.iter().map(|horizon| HorizonForecast::new(*horizon)).collect();
        Self { young, clock: Clock::default(), digest: Digest::default(), ahead }
    }

    /// Changes the settings. Observed usage is kept; pending forecasts are dropped if the horizons
    /// change.
    pub(super) fn adapt(&mut self, horizons: &[Duration], young: Duration) {
        self.young = young;
        if !self.ahead.iter().map(|ahead| &ahead.horizon).eq(horizons) {
            self.ahead = horizons.iter().map(|horizon| HorizonForecast::new(*horizon)).collect();
        }
    }

    /// Records a step. If the clock was set back, time stands still.
    pub fn observe(&mut self, step: &Step<'_>) {
        let (now_ns, passed) = self.clock.advance(step.now.as_nanos());
        self.digest.observe(now_ns, step);
        let together = UsageByArrival::new(&self.digest);
        for ahead in &mut self.ahead {
            if passed > SILENCE {
                ahead.pending.clear();
            }
            ahead.evaluate(now_ns, &together);
        }
    }

    /// The forecasts that came due in the last step, for the horizon with this index.
    pub fn outcomes(&self, number: usize) -> &[Outcome] {
        self.ahead.get(number).map_or(&[], |ahead| &ahead.settled)
    }

    /// Predicts the peak for each horizon, using the calibration with the same index. The forecast
    /// for a longer horizon is never lower than that for a shorter one.
    pub fn forecast(&mut self, calibrations: &[Calibration]) {
        let now_ns = self.digest.newest_ns;
        let past = Past::new(&self.digest, self.young);
        let mut floor = 0.0_f64;
        for (ahead, calibration) in self.ahead.iter_mut().zip(calibrations) {
            let features = past.features(ahead.horizon);
            ahead.peak = calibration.peak(&features).max(floor);
            floor = ahead.peak;
            ahead.known = calibration.has_enough_history(&features);
            ahead.remember(now_ns, &features, calibration.is_warm());
        }
    }

    /// The latest forecast for the shortest horizon that is at least `horizon`. Absent if there is
    /// none.
    #[must_use]
    pub fn peak(&self, horizon: Duration) -> Option<f64> {
        let long = self.ahead.iter().filter(|ahead| ahead.horizon >= horizon);
        long.min_by_key(|ahead| ahead.horizon).map(|ahead| ahead.peak)
    }

    /// Whether the machine was observed for long enough to predict the horizon with this index.
    #[must_use]
    pub fn is_predictable(&self, number: usize) -> bool {
        self.ahead.get(number).is_some_and(|ahead| ahead.known)
    }

    /// The longest horizon that can be predicted. For longer ones the forecast is the sum of the
    /// limits.
    #[must_use]
    pub fn longest_predictable_horizon(&self) -> Option<Duration> {
        self.ahead.iter().rev().find(|ahead| ahead.known).map(|ahead| ahead.horizon)
    }

    /// The highest usage expected of a task alone, or its limit while it is young.
    #[must_use]
    pub fn own_peak(&self, task: TaskHandle) -> Option<f64> {
        let tasks = &self.digest.tasks;
        let at = tasks.binary_search_by_key(&task.number(), |digest| digest.task).ok()?;
        let own = tasks[at].own_peak(self.digest.newest_ns, self.young);
        Some(own.max(tasks[at].used))
    }

    /// For how much longer a task counts with its limit. One that was not measured yet has all of that
    /// time before it.
    #[must_use]
    pub fn young_for(&self, task: TaskHandle) -> Option<Duration> {
        let tasks = &self.digest.tasks;
        match tasks.binary_search_by_key(&task.number(), |digest| digest.task) {
            Ok(at) => tasks[at].young_for(self.digest.newest_ns, self.young),
            Err(_) => Some(self.young),
        }
    }

    /// The measured time without gaps.
    #[must_use]
    pub fn history(&self) -> Duration {
        self.digest.history()
    }

    pub(super) const fn half_hours(&self) -> &HalfHours {
        &self.digest.half_hours
    }

    /// Forgets past usage, and the pending forecasts that rest on it.
    pub(super) fn forget_peaks(&mut self) {
        self.digest.forget_peaks();
        self.ahead.iter_mut().for_each(|ahead| ahead.pending.clear());
    }

    /// The highest usage of the last day, and the part of `system`.
    #[must_use]
    pub fn day_peak(&self, system: TaskHandle) -> Option<DayPeak> {
        self.digest.day_peak(system.number())
    }

    /// Sum of the limits of all tasks.
    #[must_use]
    pub fn limit(&self) -> f64 {
        self.digest.tasks.iter().map(|task| task.limit).sum()
    }
}

impl HorizonForecast {
    fn new(horizon: Duration) -> Self {
        let pending = std::collections::VecDeque::new();
        Self { horizon, pending, settled: Vec::new(), peak: 0.0, known: false }
    }

    /// Updates the real peaks of pending forecasts, and moves those that are due to `settled`.
    fn evaluate(&mut self, now_ns: u64, together: &UsageByArrival) {
        self.settled.clear();
        for pending in &mut self.pending {
            if now_ns <= pending.due_ns && now_ns > pending.made_ns {
                let used = together.used_by_tasks_since_before(pending.made_ns);
                pending.outcome.peak = pending.outcome.peak.max(used);
                pending.seen = true;
            }
        }
        while self.pending.front().is_some_and(|pending| pending.due_ns <= now_ns) {
            let due = self.pending.pop_front();
            self.settled.extend(due.filter(|due| due.seen).map(|due| due.outcome));
        }
    }

    fn remember(&mut self, now_ns: u64, features: &Features, calibrated: bool) {
        let horizon_ns = u64::try_from(self.horizon.min(WEEK).as_nanos()).unwrap_or(u64::MAX);
        let apart_ns = horizon_ns / PENDING as u64;
        let last = self.pending.back().map(|pending| pending.made_ns);
        if last.is_some_and(|last| now_ns < last.saturating_add(apart_ns.max(1))) {
            return;
        }
        if self.pending.len() > PENDING {
            self.pending.pop_front();
        }
        let Features { used, limit, base, scale, .. } = *features;
        let outcome =
            Outcome { base, scale, used, limit, forecast: self.peak, peak: used, calibrated };
        let due_ns = now_ns.saturating_add(horizon_ns);
        self.pending.push_back(Pending { made_ns: now_ns, due_ns, seen: false, outcome });
    }
}

/// Cumulative usage of the current tasks, sorted by arrival time.
struct UsageByArrival(Vec<(u64, f64)>);

impl UsageByArrival {
    fn new(digest: &Digest) -> Self {
        let came = |task: &super::digest::TaskDigest| (task.arrived_ns.unwrap_or(0), task.used);
        let mut sums: Vec<(u64, f64)> = digest.tasks.iter().map(came).collect();
        sums.sort_by_key(|(arrived_ns, _)| *arrived_ns);
        let mut sum = 0.0;
        for (_, used) in &mut sums {
            sum += *used;
            *used = sum;
        }
        Self(sums)
    }

    /// Joint usage of the tasks that were already present at `then_ns`.
    fn used_by_tasks_since_before(&self, then_ns: u64) -> f64 {
        let count = self.0.partition_point(|(arrived_ns, _)| *arrived_ns <= then_ns);
        count.checked_sub(1).map_or(0.0, |last| self.0[last].1)
    }
}

/// A clock that never goes backwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Clock {
    told_ns: Option<u64>,
    behind_ns: u64,
}

impl Clock {
    /// The corrected time, and the time since the last call.
    fn advance(&mut self, told_ns: u64) -> (u64, Duration) {
        let last_ns = self.told_ns.replace(told_ns).unwrap_or(told_ns);
        self.behind_ns = self.behind_ns.saturating_add(last_ns.saturating_sub(told_ns));
        let passed = Duration::from_nanos(told_ns.saturating_sub(last_ns));
        (told_ns.saturating_add(self.behind_ns), passed)
    }
}
