//! Headroom's own predictor: it combines the past peaks of day, week and season, and adds a margin
//! that is calibrated online to the operator's violation rate.
//!
//! [`MachineForecast`] covers one machine, and many machines can share [`Calibrations`].
//! [`Headroom`] combines both for a single machine.

use super::{Predictor, Step, calibration::Calibration, machine::MachineForecast};
use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Settings of the predictor.
#[derive(Clone, Debug, PartialEq)]
pub struct HeadroomSettings {
    /// Horizons to predict. What can be reclaimed at once needs a short one, everything else a long
    /// one.
    pub horizons: Vec<Duration>,
    /// Target violation rate: the share of forecasts that the real peak may exceed.
    pub target: f64,
    /// How long a new task counts with its limit (the warm-up in Bashir et al., EuroSys 2021).
    pub young: Duration,
}

impl Default for HeadroomSettings {
    fn default() -> Self {
        Self {
            horizons: vec![Duration::from_secs(600), Duration::from_secs(86_400)],
            target: 0.01,
            young: Duration::from_secs(2 * 3_600),
        }
    }
}

impl HeadroomSettings {
    fn sorted_horizons(&self) -> Vec<Duration> {
        let mut horizons = self.horizons.clone();
        horizons.sort_unstable();
        horizons.dedup();
        horizons
    }

    /// A forecast for one machine with these settings.
    #[must_use]
    pub fn machine(&self) -> MachineForecast {
        MachineForecast::new(&self.sorted_horizons(), self.young)
    }

    /// New calibrations with these settings.
    #[must_use]
    pub fn calibrations(&self) -> Calibrations {
        let calibration = |horizon| Calibration::new(horizon, self.target);
        Calibrations(self.sorted_horizons().into_iter().map(calibration).collect())
    }
}

/// One calibration for each horizon, shortest first. Many machines can share them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Calibrations(Vec<Calibration>);

impl Calibrations {
    /// Records the outcomes of a machine's latest step.
    pub fn learn(&mut self, machine: &MachineForecast) {
        for (number, calibration) in self.0.iter_mut().enumerate() {
            machine.outcomes(number).iter().for_each(|outcome| calibration.record(outcome));
        }
    }

    /// Recomputes the margins, after [`Self::learn`] for all machines of the step.
    pub fn update_margin(&mut self, now: Time) {
        self.0.iter_mut().for_each(|calibration| calibration.update_margin(now));
    }

    /// Changes the target violation rate.
    pub fn set_target(&mut self, target: f64) {
        self.0.iter_mut().for_each(|calibration| calibration.set_target(target));
    }

    /// The calibrations, shortest horizon first.
    #[must_use]
    pub fn all(&self) -> &[Calibration] {
        &self.0
    }
}

/// The predictor for a single machine. Its serialized form is a complete checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Headroom {
    #[serde(rename = "outlook")]
    machine: MachineForecast,
    calibrations: Calibrations,
}

impl Headroom {
    /// A predictor without data.
    #[must_use]
    pub fn new(settings: &HeadroomSettings) -> Self {
        Self { machine: settings.machine(), calibrations: settings.calibrations() }
    }

    /// The margins, shortest horizon first.
    #[must_use]
    pub const fn calibrations(&self) -> &Calibrations {
        &self.calibrations
    }

    /// The forecasts of the machine.
    #[must_use]
    pub const fn machine(&self) -> &MachineForecast {
        &self.machine
    }

    /// Forgets past usage. The margins start again too, because a surprising peak has raised them.
    pub fn forget_peaks(&mut self) {
        self.machine.forget_peaks();
        for calibration in &mut self.calibrations.0 {
            *calibration = Calibration::new(calibration.horizon(), calibration.target());
        }
    }

    /// Changes the settings. Observed usage is kept, and so are the margins if the horizons are the
    /// same.
    pub fn adapt(&mut self, settings: &HeadroomSettings) {
        let horizons = settings.sorted_horizons();
        self.machine.adapt(&horizons, settings.young);
        if self.calibrations.0.iter().map(Calibration::horizon).eq(horizons) {
            self.calibrations.set_target(settings.target);
        } else {
            self.calibrations = settings.calibrations();
        }
    }
}

impl Predictor for Headroom {
    fn observe(&mut self, step: &Step<'_>) {
        self.machine.observe(step);
        self.calibrations.learn(&self.machine);
        self.calibrations.update_margin(step.now);
        self.machine.forecast(self.calibrations.all());
    }

    fn peak(&self, horizon: Duration) -> f64 {
        self.machine.peak(horizon).unwrap_or_else(|| self.machine.limit())
    }
}
