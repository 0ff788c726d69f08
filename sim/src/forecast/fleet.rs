//! The interface of predictors for all machines of a cluster. A predictor may learn from all of
//! them together.

use headroom_agent_core::forecast::{Predictor, Step};
use headroom_types::time::Time;
use std::time::Duration;

/// A predictor for all machines. In each step the caller calls `observe` for each machine with
/// tasks, then `finish_step`, then `peak` for each machine and horizon.
pub trait Fleet: Send {
    /// Records a step of one machine.
    fn observe(&mut self, machine: usize, step: &Step<'_>);

    /// Called after all machines have been observed in the step that ends at `now`.
    fn finish_step(&mut self, now: Time) {
        let _ = now;
    }

    /// The predicted peak of a machine, like [`Predictor::peak`].
    fn peak(&self, machine: usize, horizon: Duration) -> f64;
}

/// Machines with separate predictors.
pub struct Independent<E>(Vec<E>);

impl<E: Predictor> Independent<E> {
    /// Creates a predictor for each machine.
    pub fn new(machines: usize, make: impl Fn() -> E) -> Self {
        Self((0..machines).map(|_| make()).collect())
    }
}

impl<E: Predictor> Fleet for Independent<E> {
    fn observe(&mut self, machine: usize, step: &Step<'_>) {
        self.0[machine].observe(step);
    }

    fn peak(&self, machine: usize, horizon: Duration) -> f64 {
        self.0[machine].peak(horizon)
    }
}
