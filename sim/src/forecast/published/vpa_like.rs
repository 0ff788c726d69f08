//! Kubernetes' vertical pod autoscaler: the sum of the 90th percentile of each task's decayed
//! histogram plus 15 %.
//!
//! Source: kubernetes/autoscaler, vertical-pod-autoscaler/pkg/recommender: target p90, margin 15 %,
//! buckets of 5 %, half-life 24 h. For memory the samples are the peaks of whole days. Two parts
//! are left out: the minimum for each pod, which matters only for small pods, and the growth after
//! OOM kills, which is about limits. As in the original, a target may exceed the limit.

use super::{decayed_histogram::DecayedHistogram, rc_like::WARM_UP, tasks::Tasks};
use headroom_agent_core::forecast::{Predictor, Step};
use headroom_types::time::Time;
use std::time::Duration;

const PERCENT: f64 = 90.0;
const MARGIN: f64 = 1.15;
const DAY: Duration = Duration::from_secs(86_400);

/// The sum of a percentile of each task's usage plus 15 %.
#[derive(Clone, Debug)]
pub struct VpaLike {
    peaks_of: Option<Duration>,
    tasks: Tasks<Usage>,
    peak: f64,
}

#[derive(Clone, Debug)]
struct Usage {
    first: Time,
    interval_start: Time,
    interval_peak: f64,
    histogram: DecayedHistogram,
}

impl VpaLike {
    /// The rule for CPU: every sample counts.
    #[must_use]
    pub fn cpu() -> Self {
        Self { peaks_of: None, tasks: Tasks::default(), peak: 0.0 }
    }

    /// The rule for memory: the peak of each day counts, including the current one.
    #[must_use]
    pub fn memory() -> Self {
        Self { peaks_of: Some(DAY), ..Self::cpu() }
    }
}

impl Usage {
    fn new(now: Time, limit: f64) -> Self {
        let histogram = DecayedHistogram::new(DAY, limit);
        Self { first: now, interval_start: now, interval_peak: 0.0, histogram }
    }

    fn push(&mut self, now: Time, used: f64, peaks_of: Option<Duration>) {
        let Some(interval) = peaks_of else {
            self.histogram.push(now, used);
            return;
        };
        if now.since(self.interval_start) >= interval {
            self.histogram.push(now, self.interval_peak);
            (self.interval_start, self.interval_peak) = (now, 0.0);
        }
        self.interval_peak = self.interval_peak.max(used);
    }

    fn target(&self) -> f64 {
        let running = self.interval_peak;
        (self.histogram.percentile(PERCENT).max(running)) * MARGIN
    }
}

impl Predictor for VpaLike {
    fn observe(&mut self, step: &Step<'_>) {
        let peaks_of = self.peaks_of;
        let states = self.tasks.align(step.present, |task| Usage::new(step.now, task.limit));
        self.peak = 0.0;
        for (usage, task) in states.iter_mut().zip(step.present) {
            usage.push(step.now, task.used, peaks_of);
            let warm = step.now.since(usage.first) >= WARM_UP;
            self.peak += if warm { usage.target() } else { task.limit };
        }
        self.peak = self.peak.min(step.limit());
    }

    fn peak(&self, _horizon: Duration) -> f64 {
        self.peak
    }
}
