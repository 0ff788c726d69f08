//! Koordinator's predictor: a percentile of a decayed histogram plus 10 %, for each task and for
//! all tasks together.
//!
//! Source: koordinator-sh/koordinator, pkg/koordlet/prediction (config.go, peak_predictor.go).
//! Buckets are 5 % wide. The half-life is 12 h for CPU and 24 h for memory; the percentile is p95
//! for CPU and p98 for memory. Koordinator lends the smaller of two amounts: what single pods
//! leave, and what their class leaves. The predicted peak is therefore the larger one. A pod counts
//! with its request for the first 24 h.
//!
//! With the margin a peak may exceed a pod's request, because Koordinator subtracts peaks from the
//! node's capacity. That capacity is here the sum of the limits.

use super::{decayed_histogram::DecayedHistogram, tasks::Tasks};
use headroom_agent_core::forecast::{Predictor, Step};
use headroom_types::time::Time;
use std::time::Duration;

const MARGIN: f64 = 1.10;
const HOUR: Duration = Duration::from_secs(3_600);

/// A percentile of past usage plus 10 %.
#[derive(Clone, Debug)]
pub struct KoordinatorLike {
    percent: f64,
    half_life: Duration,
    cold: Duration,
    tasks: Tasks<(Time, DecayedHistogram)>,
    machine: Option<DecayedHistogram>,
    peak: f64,
}

impl KoordinatorLike {
    /// Koordinator's defaults for CPU.
    #[must_use]
    pub fn cpu() -> Self {
        Self::new(95.0, HOUR * 12)
    }

    /// Koordinator's defaults for memory.
    #[must_use]
    pub fn memory() -> Self {
        Self::new(98.0, HOUR * 24)
    }

    fn new(percent: f64, half_life: Duration) -> Self {
        let (tasks, cold) = (Tasks::default(), HOUR * 24);
        Self { percent, half_life, cold, tasks, machine: None, peak: 0.0 }
    }

    /// Shortens the first 24 h for traces of a day, which they would cover completely.
    #[must_use]
    pub const fn cold_for(mut self, cold: Duration) -> Self {
        self.cold = cold;
        self
    }
}

impl Predictor for KoordinatorLike {
    fn observe(&mut self, step: &Step<'_>) {
        let half_life = self.half_life;
        let states = self
            .tasks
            .align(step.present, |task| (step.now, DecayedHistogram::new(half_life, task.limit)));
        let (mut capped, mut uncapped) = (0.0, 0.0);
        for ((first, histogram), task) in states.iter_mut().zip(step.present) {
            histogram.push(step.now, task.used);
            let cold = step.now.since(*first) < self.cold;
            let peak = if cold { 0.0 } else { histogram.percentile(self.percent) * MARGIN };
            capped += if cold { task.limit } else { peak.min(task.limit) };
            uncapped += peak;
        }
        let machine =
            self.machine.get_or_insert_with(|| DecayedHistogram::new(half_life, step.limit()));
        machine.push(step.now, step.used());
        let class_peak = machine.percentile(self.percent) * MARGIN;
        self.peak = capped.max(uncapped).max(class_peak).min(step.limit());
    }

    fn peak(&self, _horizon: Duration) -> f64 {
        self.peak
    }
}
