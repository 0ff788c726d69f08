//! The highest recent usage of the whole machine, times a factor.
//!
//! No paper proposes this rule, but it is the one to beat. On the Bitbrains trace, at a horizon of
//! an hour, a window of a day and a factor of 1.1 cause half as many violations as the EuroSys 2021
//! max predictor and save more.

use super::window::MaximumWindow;
use headroom_agent_core::forecast::{Predictor, Step};
use std::time::Duration;

/// The highest recent usage, times a factor.
#[derive(Clone, Debug)]
pub struct MachineMaximum {
    factor: f64,
    window: MaximumWindow,
    limit: f64,
}

impl MachineMaximum {
    /// The maximum of the last `history`, times `factor`.
    #[must_use]
    pub fn new(history: Duration, factor: f64) -> Self {
        Self { factor, window: MaximumWindow::new(history), limit: 0.0 }
    }
}

impl Predictor for MachineMaximum {
    fn observe(&mut self, step: &Step<'_>) {
        self.window.push(step.now, step.used());
        self.limit = step.limit();
    }

    fn peak(&self, _horizon: Duration) -> f64 {
        (self.window.maximum() * self.factor).min(self.limit)
    }
}
