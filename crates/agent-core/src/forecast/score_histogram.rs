//! A histogram of forecast errors that gives old errors less weight. It takes about 6 KB.

use serde::{Deserialize, Serialize};

/// Below this error buckets are equally wide. Above, each is 2 % wider than the one before. The
/// resolution must be this fine because a scale is thousands of times larger after minutes than
/// after a week.
const EVEN: f64 = 1e-5;
const STEP: f64 = 0.02;
/// Number of buckets on each side of zero. The outermost ones start at about 16 scales and include
/// all larger errors.
const REACH: i32 = 749;
const BUCKETS: usize = (2 * REACH + 1) as usize;
/// Limit for `gain`. Beyond it all weights are scaled down, to keep the precision of a float.
const HEAVIEST: f64 = 1e6;

/// Weighted counts of forecast errors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(super) struct ScoreHistogram {
    weights: Vec<f32>,
    /// Weight of a new error. It grows instead of the old weights shrinking.
    gain: f64,
}

impl Default for ScoreHistogram {
    fn default() -> Self {
        Self { weights: vec![0.0; BUCKETS], gain: 1.0 }
    }
}

impl ScoreHistogram {
    /// Adds an error. Minus infinity means that no margin could have caused a violation.
    pub(super) fn push(&mut self, score: f64, weight: f64) {
        self.weights[bucket(score)] += (weight * self.gain) as f32;
    }

    /// Multiplies the weight of all earlier errors by `share`.
    pub(super) fn fade(&mut self, share: f64) {
        self.gain /= share.clamp(0.01, 1.0);
        if self.gain > HEAVIEST {
            let gain = self.gain as f32;
            self.weights.iter_mut().for_each(|weight| *weight /= gain);
            self.gain = 1.0;
        }
    }

    /// The score that the given share of errors exceeds. Absent while the histogram is empty.
    pub(super) fn quantile_above(&self, share: f64) -> Option<f64> {
        let total: f64 = self.weights.iter().map(|weight| f64::from(*weight)).sum();
        if total <= 0.0 {
            return None;
        }
        let mut left = share * total;
        for (number, weight) in self.weights.iter().enumerate().rev() {
            let weight = f64::from(*weight);
            if weight > left {
                // Assumes that errors are evenly distributed within their bucket.
                return Some(edge(number as f64 + 1.0 - left / weight));
            }
            left -= weight;
        }
        Some(edge(0.0))
    }
}

fn bucket(score: f64) -> usize {
    let number = ((score / EVEN).asinh() / STEP).floor().clamp(f64::from(-REACH), f64::from(REACH));
    (number as i32 + REACH) as usize
}

fn edge(number: f64) -> f64 {
    EVEN * ((number - f64::from(REACH)) * STEP).sinh()
}

/// The serialized form: only non-empty buckets.
#[derive(Serialize, Deserialize)]
struct Stored {
    weights: Vec<(u16, f32)>,
    gain: f64,
}

impl From<ScoreHistogram> for Stored {
    fn from(histogram: ScoreHistogram) -> Self {
        let weights = histogram.weights.iter().enumerate();
        let filled = weights.filter(|(_, weight)| **weight > 0.0);
        let weights = filled.map(|(number, weight)| (number as u16, *weight)).collect();
        Self { weights, gain: histogram.gain }
    }
}

impl From<Stored> for ScoreHistogram {
    /// Ignores impossible values instead of failing, because the margin can be learnt again.
    fn from(stored: Stored) -> Self {
        let mut histogram = Self::default();
        if stored.gain.is_finite() && stored.gain >= 1.0 {
            histogram.gain = stored.gain;
        }
        for (number, weight) in stored.weights {
            if let Some(kept) = histogram.weights.get_mut(usize::from(number)) {
                *kept = if weight.is_finite() { weight.max(0.0) } else { 0.0 };
            }
        }
        histogram
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_given_share_of_errors_is_above_the_quantile() {
        let mut histogram = ScoreHistogram::default();
        assert_eq!(histogram.quantile_above(0.1), None);
        let scores: Vec<f64> = (0..1_000).map(|n| f64::from(n) / 1_000.0).collect();
        scores.iter().for_each(|score| histogram.push(*score, 1.0));
        for share in [0.5, 0.1, 0.01] {
            let quantile_above = histogram.quantile_above(share).unwrap();
            let above =
                scores.iter().filter(|score| **score > quantile_above).count() as f64 / 1_000.0;
            assert!((above - share).abs() < 0.005, "asked {share}, got {above}");
        }
    }

    #[test]
    fn errors_of_minus_infinity_count_as_no_violation() {
        let mut histogram = ScoreHistogram::default();
        (0..99).for_each(|_| histogram.push(f64::NEG_INFINITY, 1.0));
        histogram.push(3.0, 1.0);
        assert!(histogram.quantile_above(0.005).unwrap() > 2.9);
        assert!(histogram.quantile_above(0.02).unwrap() < -10.0);
    }

    #[test]
    fn old_errors_lose_weight_and_weights_stay_finite() {
        let mut histogram = ScoreHistogram::default();
        (0..100).for_each(|_| histogram.push(5.0, 1.0));
        for _ in 0..2_000 {
            histogram.push(0.1, 1.0);
            histogram.fade(0.9);
        }
        assert!((histogram.quantile_above(0.01).unwrap() - 0.1).abs() < 0.01);
    }
}
