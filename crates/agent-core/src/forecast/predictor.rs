//! The interface of rules that predict a machine's peak usage.
//!
//! A predictor handles one resource of one machine. It receives each step, and never the future.
//! The simulator and the agent use the same predictors. The simulator judges them; the
//! allocator decides how much to lend.

use headroom_types::{ids::TaskHandle, time::Time};
use std::time::Duration;

/// The usage of one task in one step. Amounts may be in any unit (thousandths of a CPU, bytes,
/// MHz), but must be finite and not negative.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TaskSample {
    /// Unique: a handle is never reused for another task.
    pub task: TaskHandle,
    /// The maximum usage of the task. It may change from step to step.
    pub limit: f64,
    /// Usage in the step, at most `limit`.
    pub used: f64,
}

/// One step of one machine.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// End of the step. It is later than that of the previous step.
    pub now: Time,
    /// All tasks on the machine, sorted by [`TaskSample::task`] without duplicates.
    pub present: &'a [TaskSample],
}

impl Step<'_> {
    /// Sum of the limits of all tasks: the highest possible usage.
    #[must_use]
    pub fn limit(&self) -> f64 {
        self.present.iter().map(|task| task.limit).sum()
    }

    /// Sum of the usage of all tasks.
    #[must_use]
    pub fn used(&self) -> f64 {
        self.present.iter().map(|task| task.used).sum()
    }
}

/// A rule that predicts the peak usage of one resource of one machine.
pub trait Predictor: Send {
    /// Records a step. Steps arrive in order, but some may be missing.
    fn observe(&mut self, step: &Step<'_>);

    /// The predicted peak of the tasks in the latest step, from that step (included) until
    /// `horizon` later. At most the sum of their limits, and zero before the first step.
    ///
    /// A published rule predicts as published, even below the current usage. Headroom's own
    /// predictor never does.
    fn peak(&self, horizon: Duration) -> f64;
}

impl<E: Predictor + ?Sized> Predictor for Box<E> {
    fn observe(&mut self, step: &Step<'_>) {
        (**self).observe(step);
    }

    fn peak(&self, horizon: Duration) -> f64 {
        (**self).peak(horizon)
    }
}
