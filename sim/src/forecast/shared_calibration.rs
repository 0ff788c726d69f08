//! Headroom's predictor on all machines of a cluster, with one calibration for all of them.

use super::Fleet;
use headroom_agent_core::forecast::{Calibrations, HeadroomSettings, MachineForecast, Step};
use headroom_types::time::Time;
use std::time::Duration;

/// The forecasts of all machines, and their shared calibrations.
pub struct SharedCalibration {
    machines: Vec<MachineForecast>,
    calibrations: Calibrations,
    /// Machines that were observed in the current step.
    observed: Vec<usize>,
}

impl SharedCalibration {
    /// A number of machines with the same settings.
    #[must_use]
    pub fn new(machines: usize, settings: &HeadroomSettings) -> Self {
        let machines = (0..machines).map(|_| settings.machine()).collect();
        Self { machines, calibrations: settings.calibrations(), observed: Vec::new() }
    }
}

impl Fleet for SharedCalibration {
    fn observe(&mut self, machine: usize, step: &Step<'_>) {
        if let Some(forecast) = self.machines.get_mut(machine) {
            forecast.observe(step);
            self.calibrations.learn(forecast);
            self.observed.push(machine);
        }
    }

    fn finish_step(&mut self, now: Time) {
        self.calibrations.update_margin(now);
        for machine in self.observed.drain(..) {
            self.machines[machine].forecast(self.calibrations.all());
        }
    }

    fn peak(&self, machine: usize, horizon: Duration) -> f64 {
        let forecast = self.machines.get(machine);
        forecast.map_or(0.0, |forecast| forecast.peak(horizon).unwrap_or_else(|| forecast.limit()))
    }
}
