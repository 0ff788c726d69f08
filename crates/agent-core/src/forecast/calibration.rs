//! The safety margin of forecasts, learnt online from the errors of earlier forecasts with the same
//! horizon.
//!
//! This is online conformal prediction. Each error is divided by a predicted scale (Papadopoulos et
//! al. 2008, Lei et al. 2018). The margin is a quantile of these scores, chosen so that the
//! operator's target share of forecasts is violated (Vovk, Gammerman, Shafer 2005). Adaptive
//! conformal inference adjusts that share by the violations that really occurred (Gibbs and Candès
//! 2021). Here the adjustment is logarithmic and bounded, so the share cannot exceed 1 or drift
//! away.
//!
//! An error counts only after its horizon has passed. One calibration serves one resource and
//! horizon, for all machines that share it. During the first day, a fixed cautious margin applies
//! instead ([`uncalibrated_peak`]).

use super::{score_histogram::ScoreHistogram, seasonal::Features};
use headroom_types::{forecast::Accuracy, time::Time};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const HOUR_S: f64 = 3_600.0;
const DAY_S: f64 = 86_400.0;
/// Errors lose half their weight in two weeks: two of the weekly cycles that most loads have.
const HALF_LIFE_S: f64 = 14.0 * DAY_S;
/// The margin is learnt once errors cover a whole daily cycle.
const WARM_S: f64 = DAY_S;
/// Strength of the adjustment. After a horizon and a day at twice the target rate, the aim is a
/// tenth lower.
const STEERING: f64 = 0.1;
/// Bounds of the aim, as multiples of the target.
const AIM: (f64, f64) = (0.05, 3.0);
/// Errors within one horizon are hardly independent. While few horizons have passed, the aim is
/// therefore multiplied by `passed / (passed + CAUTION_HORIZONS)`.
const CAUTION_HORIZONS: f64 = 8.0;
/// Share of the horizon that must have been observed before a forecast: two hours do not predict a
/// day.
const HISTORY_SHARE: f64 = 1.0 / 3.0;
/// The uncalibrated margin at a horizon of six hours. It grows with the square root of the horizon,
/// like the peak of a random walk.
const COLD_MARGIN: f64 = 0.17;
const COLD_HORIZON_S: f64 = 6.0 * HOUR_S;

/// A forecast whose horizon has passed, and the real peak.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The base of the forecast, without margin ([`Features::base`]).
    pub base: f64,
    /// The unit for its error ([`Features::scale`]).
    pub scale: f64,
    /// Usage when the forecast was made.
    pub used: f64,
    /// Sum of the limits at that time.
    pub limit: f64,
    /// The forecast peak.
    pub forecast: f64,
    /// The real peak of the tasks that were present when the forecast was made.
    pub peak: f64,
    /// Whether the forecast used a learnt margin.
    pub calibrated: bool,
}

impl Outcome {
    /// Whether the real peak exceeded the forecast.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        self.forecast < self.peak
    }

    /// The error in units of the scale. Minus infinity if usage never rose: any forecast would have
    /// held.
    fn score(&self) -> f64 {
        if self.peak <= self.used {
            return f64::NEG_INFINITY;
        }
        (self.peak - self.base) / self.scale.max(f64::MIN_POSITIVE)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sums {
    forecasts: f64,
    violations: f64,
    severity: f64,
    held: f64,
    used: f64,
    limit: f64,
}

/// Learns the margin for one resource and one horizon.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Calibration {
    horizon: Duration,
    target: f64,
    scores: ScoreHistogram,
    /// How long the target was exceeded, in seconds at twice the target rate. Negative if
    /// violations were rarer.
    debt_s: f64,
    /// Time covered by the errors, in seconds.
    settled_s: f64,
    closed_ns: Option<u64>,
    /// Calibrated forecasts since the last [`Self::update_margin`], and the violations among them.
    batch: (f64, f64),
    fresh: bool,
    margin: Option<f64>,
    sums: Sums,
}

impl Calibration {
    /// A calibration without data, for a target violation rate.
    #[must_use]
    pub fn new(horizon: Duration, target: f64) -> Self {
        Self {
            horizon,
            target: target.clamp(1e-6, 0.5),
            scores: ScoreHistogram::default(),
            debt_s: 0.0,
            settled_s: 0.0,
            closed_ns: None,
            batch: (0.0, 0.0),
            fresh: false,
            margin: None,
            sums: Sums::default(),
        }
    }

    /// How far ahead it looks.
    #[must_use]
    pub const fn horizon(&self) -> Duration {
        self.horizon
    }

    /// The target violation rate.
    #[must_use]
    pub const fn target(&self) -> f64 {
        self.target
    }

    /// Changes the target violation rate without losing the learnt errors.
    pub fn set_target(&mut self, target: f64) {
        self.target = target.clamp(1e-6, 0.5);
    }

    /// Whether the margin is learnt. Before, the fixed margin applies.
    #[must_use]
    pub fn is_warm(&self) -> bool {
        self.settled_s >= WARM_S
    }

    /// Records a forecast whose horizon has passed.
    pub fn record(&mut self, outcome: &Outcome) {
        self.scores.push(outcome.score(), 1.0);
        self.fresh = true;
        let violation = f64::from(u8::from(outcome.is_violation()));
        if outcome.calibrated {
            self.batch = (self.batch.0 + 1.0, self.batch.1 + violation);
        }
        let missed = (outcome.peak - outcome.forecast).max(0.0);
        self.sums.forecasts += 1.0;
        self.sums.violations += violation;
        self.sums.severity += if missed > 0.0 { missed / outcome.peak } else { 0.0 };
        self.sums.held += outcome.forecast;
        self.sums.used += outcome.used;
        self.sums.limit += outcome.limit;
    }

    /// Recomputes the margin. Call this once a step, after [`Self::record`] for all outcomes of the
    /// step.
    pub fn update_margin(&mut self, now: Time) {
        let now_ns = now.as_nanos();
        if !std::mem::take(&mut self.fresh) {
            return;
        }
        // Gaps without outcomes do not count as calibrated time. At most an hour counts.
        let past_ns = self.closed_ns.replace(now_ns).map_or(0, |last| now_ns.saturating_sub(last));
        let seconds = (past_ns as f64 / 1e9).min(HOUR_S);
        self.settled_s += seconds;
        let (forecasts, violations) = std::mem::take(&mut self.batch);
        if forecasts > 0.0 {
            self.debt_s += (violations / forecasts / self.target - 1.0) * seconds;
        }
        let unit_s = (self.horizon.as_secs_f64() + DAY_S) / STEERING;
        self.debt_s = self.debt_s.clamp(-unit_s * AIM.1.ln(), -unit_s * AIM.0.ln());
        self.fade(0.5_f64.powf(seconds / HALF_LIFE_S));
        let seen = self.settled_s / self.horizon.as_secs_f64().max(1.0);
        let aim = self.target * (-self.debt_s / unit_s).exp() * seen / (seen + CAUTION_HORIZONS);
        self.margin = self.scores.quantile_above(aim);
    }

    fn fade(&mut self, share: f64) {
        self.scores.fade(share);
        let sums = &mut self.sums;
        for sum in [
            &mut sums.forecasts,
            &mut sums.violations,
            &mut sums.severity,
            &mut sums.held,
            &mut sums.used,
            &mut sums.limit,
        ] {
            *sum *= share;
        }
    }

    /// The forecast for a machine: at least its current usage, at most the sum of its limits.
    #[must_use]
    pub fn peak(&self, features: &Features) -> f64 {
        let learned = self.margin.map(|margin| features.base + margin * features.scale);
        let peak = match learned {
            Some(peak) if self.is_warm() => peak,
            learned => uncalibrated_peak(features, self.horizon).max(learned.unwrap_or(0.0)),
        };
        // Rounding can lift a sum above the limits, and a limit can be lowered below the usage.
        if self.has_enough_history(features) {
            peak.min(features.limit).max(features.used)
        } else {
            features.limit.max(features.used)
        }
    }

    /// Whether the machine was observed for long enough to predict this horizon.
    #[must_use]
    pub fn has_enough_history(&self, features: &Features) -> bool {
        features.history.as_secs_f64() >= self.horizon.as_secs_f64() * HISTORY_SHARE
    }

    /// How long a machine must have been observed for that.
    #[must_use]
    pub fn needed_history(&self) -> Duration {
        self.horizon.mul_f64(HISTORY_SHARE)
    }

    /// Accuracy of recent forecasts. Absent until a horizon has passed.
    #[must_use]
    pub fn accuracy(&self) -> Option<Accuracy> {
        let sums = &self.sums;
        (sums.forecasts > 0.0).then(|| Accuracy {
            forecasts: sums.forecasts,
            violation_rate: sums.violations / sums.forecasts,
            severity: sums.severity / sums.forecasts,
            savings: if sums.limit > 0.0 { 1.0 - sums.held / sums.limit } else { 0.0 },
            held_per_used: (sums.used > 0.0).then(|| sums.held / sums.used),
        })
    }
}

/// The forecast before the margin is learnt: the peak of the last day plus a margin. The margin is
/// a share of the geometric mean of two amounts: the limits, and the difference between the tasks'
/// own peaks and the day's peak.
///
/// Of the scales tried, this one has the most similar 99th percentile on a calm cluster and on
/// single erratic machines.
fn uncalibrated_peak(features: &Features, horizon: Duration) -> f64 {
    let room = (features.own_peaks - features.day_peak).max(0.0);
    let margin = COLD_MARGIN * (horizon.as_secs_f64() / COLD_HORIZON_S).sqrt();
    features.day_peak + margin * (room * features.limit).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(peak: f64) -> Outcome {
        let (base, scale, used, limit) = (1.0, 1.0, 0.5, 10.0);
        Outcome { base, scale, used, limit, forecast: 2.0, peak, calibrated: true }
    }

    #[test]
    fn accuracy_summarizes_the_outcomes() {
        let mut calibration = Calibration::new(Duration::from_secs(60), 0.01);
        assert_eq!(calibration.accuracy(), None);
        [1.0, 1.0, 1.0, 4.0].iter().for_each(|peak| calibration.record(&outcome(*peak)));
        let accuracy = calibration.accuracy().unwrap();
        assert_eq!((accuracy.violation_rate, accuracy.severity), (0.25, 0.125));
        assert_eq!((accuracy.savings, accuracy.held_per_used), (0.8, Some(4.0)));
    }

    #[test]
    fn the_margin_follows_the_violations() {
        let margin_after = |peak: fn(u64) -> f64| {
            let mut calibration = Calibration::new(Duration::from_secs(300), 0.05);
            for step in 0..4_000 {
                calibration.record(&outcome(peak(step)));
                calibration.update_margin(Time::from_millis(step * 300_000));
            }
            assert!(calibration.is_warm());
            calibration.margin.unwrap()
        };
        let calm = margin_after(|_| 1.1);
        let wild = margin_after(|step| if step % 10 == 0 { 5.0 } else { 1.1 });
        assert!(calm < 0.2 && wild > 3.5, "{calm} {wild}");
    }

    #[test]
    fn a_new_machine_is_predicted_to_use_its_limits() {
        let calibration = Calibration::new(Duration::from_secs(3_600), 0.01);
        let history = Duration::from_secs(600);
        let features = Features {
            used: 1.0,
            limit: 10.0,
            base: 1.0,
            scale: 1.0,
            day_peak: 1.0,
            own_peaks: 2.0,
            history,
        };
        assert_eq!(calibration.peak(&features), 10.0);
        let known = Features { history: history * 3, ..features };
        assert!(calibration.peak(&known) < 5.0);
    }
}
