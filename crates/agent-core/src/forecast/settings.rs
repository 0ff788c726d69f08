//! How a node forecasts. The defaults are those of the agent and of the simulator.

use super::{Averaging, HeadroomSettings, NodeForecast};
use std::time::Duration;

/// The agent's settings `forecast_*`.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub target: f64,
    pub horizon_s: u64,
    pub memory_horizon_s: u64,
    pub young_s: u64,
    pub memory_young_s: u64,
    pub average_s: u64,
}

impl Settings {
    pub const DEFAULT: Self = Self {
        target: 0.01,
        horizon_s: 600,
        memory_horizon_s: 3_600,
        young_s: 600,
        memory_young_s: 7_200,
        average_s: 10,
    };

    /// Goes on with an earlier forecast, or starts without data. CPU is forecast for a short time, as it
    /// is taken back at once; memory for a short time until enough was seen for a long one.
    #[must_use]
    pub fn forecast(&self, earlier: Option<NodeForecast>) -> (NodeForecast, Averaging) {
        let of = |horizons: &[u64], young_s| HeadroomSettings {
            horizons: horizons.iter().copied().map(Duration::from_secs).collect(),
            target: self.target,
            young: Duration::from_secs(young_s),
        };
        let cpus = of(&[self.horizon_s], self.young_s);
        let memory = of(&[self.horizon_s, self.memory_horizon_s], self.memory_young_s);
        let mut forecast = earlier.unwrap_or_else(|| NodeForecast::new(&cpus, &memory));
        forecast.adapt(&cpus, &memory);
        (forecast, Averaging::over(Duration::from_secs(self.average_s)))
    }
}
