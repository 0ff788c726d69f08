//! A trace whose tasks are assigned to machines, with the usage of each machine and its real future
//! peaks.

use super::{Fleet, ForecastError, Placement, PresentTasks, oracle};
use crate::trace::Trace;
use headroom_agent_core::forecast::Step;
use headroom_types::time::Time;
use std::time::Duration;

/// Maximum of machines x steps x horizons. A predictor needs half a GB for it.
const MAX_CELLS: usize = 1 << 26;

/// A value for each step and machine. That of machine `m` in step `t` has the index `t * machines +
/// m`.
pub type Grid = Vec<f64>;

/// A forecast horizon, with the perfect forecast for it.
#[derive(Clone, Debug)]
pub struct Horizon {
    /// Length of the horizon.
    pub length: Duration,
    /// Length in steps, rounded up.
    pub steps: usize,
    /// The perfect forecast: the real peaks.
    pub oracle: Grid,
}

/// A trace whose tasks are assigned to machines.
#[derive(Clone, Debug)]
pub struct PlacedTrace<'a> {
    pub trace: &'a Trace,
    /// The machine of each task.
    pub placement: &'a Placement,
    /// Sum of the limits of the tasks on each machine.
    pub limit: Grid,
    /// Sum of their usage.
    pub used: Grid,
    /// The horizons to evaluate.
    pub horizons: Vec<Horizon>,
}

impl<'a> PlacedTrace<'a> {
    /// Computes the sums and the perfect forecasts.
    pub fn new(
        trace: &'a Trace,
        placement: &'a Placement,
        horizons: &[Duration],
    ) -> Result<Self, ForecastError> {
        let machines = placement.machines.len();
        let cells = trace.steps.saturating_mul(machines);
        if cells.saturating_mul(horizons.len().max(1)) > MAX_CELLS {
            return Err(ForecastError::TooLarge { steps: trace.steps, machines, most: MAX_CELLS });
        }
        let (mut limit, mut used) = (vec![0.0; cells], vec![0.0; cells]);
        for (machine, tasks) in placement.machines.iter().enumerate() {
            let mut present_tasks = PresentTasks::new(trace, tasks);
            for step in 0..trace.steps {
                let present = present_tasks.at(step);
                limit[step * machines + machine] = present.iter().map(|task| task.limit).sum();
                used[step * machines + machine] = present.iter().map(|task| task.used).sum();
            }
        }
        let horizons = horizons
            .iter()
            .map(|length| {
                let steps = length.as_nanos().div_ceil(trace.step.as_nanos().max(1)) as usize;
                let mut oracle = vec![0.0; cells];
                for (machine, tasks) in placement.machines.iter().enumerate() {
                    let peaks = oracle::peaks(trace, tasks, steps);
                    for (step, peak) in peaks.into_iter().enumerate() {
                        oracle[step * machines + machine] = peak;
                    }
                }
                Horizon { length: *length, steps, oracle }
            })
            .collect();
        Ok(Self { trace, placement, limit, used, horizons })
    }

    /// Number of machines.
    #[must_use]
    pub const fn machines(&self) -> usize {
        self.placement.machines.len()
    }

    /// Runs a predictor over all steps in order. Returns its forecasts for each horizon.
    pub fn predict(&self, fleet: &mut dyn Fleet, mut after_step: impl FnMut()) -> Vec<Grid> {
        let machines = self.machines();
        let mut predictions = vec![vec![0.0; self.limit.len()]; self.horizons.len()];
        let mut presences: Vec<_> = self
            .placement
            .machines
            .iter()
            .map(|tasks| PresentTasks::new(self.trace, tasks))
            .collect();
        for step in 0..self.trace.steps {
            // A step's usage is known when the step has ended.
            let now = Time::ZERO + self.trace.step * (step as u32 + 1);
            let mut occupied = Vec::with_capacity(machines);
            for (machine, present_tasks) in presences.iter_mut().enumerate() {
                let present = present_tasks.at(step);
                if !present.is_empty() {
                    fleet.observe(machine, &Step { now, present });
                    occupied.push(machine);
                }
            }
            fleet.finish_step(now);
            for (horizon, grid) in self.horizons.iter().zip(&mut predictions) {
                for machine in &occupied {
                    grid[step * machines + machine] = fleet.peak(*machine, horizon.length);
                }
            }
            after_step();
        }
        predictions
    }
}
