//! N-sigma: the mean of the machine's relative usage plus n standard deviations.
//!
//! Source: Bashir et al., *Take it to the Limit*, EuroSys 2021, and `n_sigma` in
//! googleinterns/cluster-resource-forecast: `r(t) = sum U_i / sum L_i` over the last h, `P = min(1,
//! mean(r) + n * deviation(r)) * sum L_i`. Tasks that are still warming up are excluded from `r`
//! and count with their limit. The deviation is that of a sample.

use super::{rc_like::WARM_UP, tasks::Tasks, window::Window};
use headroom_agent_core::forecast::{Predictor, Step};
use headroom_types::time::Time;
use std::time::Duration;

/// The mean relative usage plus n standard deviations.
#[derive(Clone, Debug)]
pub struct NSigma {
    deviations: f64,
    shares: Window,
    firsts: Tasks<Time>,
    peak: f64,
}

impl NSigma {
    /// The mean of the last `history` plus `deviations` standard deviations.
    #[must_use]
    pub fn new(deviations: f64, history: Duration) -> Self {
        Self { deviations, shares: Window::new(history), firsts: Tasks::default(), peak: 0.0 }
    }

    fn share(&self) -> f64 {
        let samples = self.shares.samples();
        let count = samples.len() as f64;
        if count == 0.0 {
            return 1.0;
        }
        let mean = samples.clone().map(f64::from).sum::<f64>() / count;
        let squares: f64 = samples.map(|sample| (f64::from(sample) - mean).powi(2)).sum();
        let deviation = (squares / (count - 1.0).max(1.0)).sqrt();
        (mean + self.deviations * deviation).min(1.0)
    }
}

impl Predictor for NSigma {
    fn observe(&mut self, step: &Step<'_>) {
        let firsts = self.firsts.align(step.present, |_| step.now);
        let (mut young_limit, mut warm_limit, mut warm_used) = (0.0, 0.0, 0.0);
        for (first, task) in firsts.iter().zip(step.present) {
            if step.now.since(*first) >= WARM_UP {
                warm_limit += task.limit;
                warm_used += task.used;
            } else {
                young_limit += task.limit;
            }
        }
        if warm_limit > 0.0 {
            self.shares.push(step.now, (warm_used / warm_limit) as f32, |_| ());
        }
        self.peak = young_limit + self.share() * warm_limit;
    }

    fn peak(&self, _horizon: Duration) -> f64 {
        self.peak
    }
}
