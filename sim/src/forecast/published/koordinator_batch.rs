//! The rule of Koordinator's batch tier: current usage plus a fixed share of the machine.
//!
//! Source: koordinator-sh/koordinator, slo-controller/noderesource/plugins/batchresource: `batch =
//! C - C * (1 - threshold) - used`, with a threshold of 60 % for CPU and 65 % for memory. The
//! capacity `C` is here the sum of the limits.

use headroom_agent_core::forecast::{Predictor, Step};
use std::time::Duration;

/// Current usage plus a fixed share of the limits.
#[derive(Clone, Debug)]
pub struct KoordinatorBatch {
    margin: f64,
    peak: f64,
}

impl KoordinatorBatch {
    /// Koordinator's default for CPU: 40 % stay free.
    #[must_use]
    pub const fn cpu() -> Self {
        Self { margin: 0.40, peak: 0.0 }
    }

    /// Koordinator's default for memory: 35 % stay free.
    #[must_use]
    pub const fn memory() -> Self {
        Self { margin: 0.35, peak: 0.0 }
    }
}

impl Predictor for KoordinatorBatch {
    fn observe(&mut self, step: &Step<'_>) {
        let limit = step.limit();
        self.peak = (step.used() + self.margin * limit).min(limit);
    }

    fn peak(&self, _horizon: Duration) -> f64 {
        self.peak
    }
}
