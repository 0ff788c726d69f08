//! The largest of several predictions.
//!
//! Source: Bashir et al., *Take it to the Limit*, EuroSys 2021. Their "max predictor" combines
//! N-sigma and RC-like.

use headroom_agent_core::forecast::{Predictor, Step};
use std::time::Duration;

/// The largest of several predictions.
pub struct Largest(Vec<Box<dyn Predictor>>);

impl Largest {
    /// Combines these predictors.
    #[must_use]
    pub fn new(predictors: Vec<Box<dyn Predictor>>) -> Self {
        Self(predictors)
    }
}

impl Predictor for Largest {
    fn observe(&mut self, step: &Step<'_>) {
        self.0.iter_mut().for_each(|predictor| predictor.observe(step));
    }

    fn peak(&self, horizon: Duration) -> f64 {
        self.0.iter().fold(0.0, |largest, predictor| largest.max(predictor.peak(horizon)))
    }
}
