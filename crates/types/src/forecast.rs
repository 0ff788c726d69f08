//! What an agent reports about its forecasts. They are made in the node's own crate.

use std::time::Duration;

/// A resource with a forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// In thousandths of a CPU.
    Cpus,
    /// In thousandths of a MiB.
    Memory,
}

/// The half hour of the last day with the highest usage. It is the main reason why an idle node
/// lends little. Amounts are in the resource's unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DayPeak {
    /// Joint usage of all tasks and the system.
    pub peak: f64,
    /// The highest usage of the system alone in that half hour.
    pub system: f64,
    /// Time since the peak.
    pub age: Duration,
    /// Time until the peak counts less.
    pub fades_in: Duration,
}

/// What the forecast of one resource counts in full, because it has not been measured for long enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Warmup {
    /// Time until the node has its first forecast. Zero: it has one.
    pub node: Duration,
    /// The requests of guaranteed tasks that are too young for a forecast, in the resource's unit.
    pub young_requested: u64,
    /// Time until the oldest of these tasks has one.
    pub oldest_young: Duration,
}

/// Accuracy of recent forecasts, weighted as in the calibration: the risk and gain of
/// overcommitting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Accuracy {
    /// Weighted number of forecasts.
    pub forecasts: f64,
    /// Share of forecasts that the real peak exceeded.
    pub violation_rate: f64,
    /// Mean of `max(0, peak - forecast) / peak` over all forecasts.
    pub severity: f64,
    /// Share of the limits that was not kept free.
    pub savings: f64,
    /// Forecast per unit of real usage. Absent while nothing was used.
    pub held_per_used: Option<f64>,
}

/// Accuracy for one resource and one horizon.
#[derive(Clone, Debug, PartialEq)]
pub struct Quality {
    /// The resource.
    pub resource: Resource,
    /// The horizon.
    pub horizon: Duration,
    /// The current forecast in the resource's unit. Absent if the node is not measured.
    pub peak: Option<u64>,
    /// The target violation rate.
    pub target: f64,
    /// Whether the margin is learnt. Before, a fixed margin applies.
    pub calibrated: bool,
    /// Absent until a horizon has passed.
    pub accuracy: Option<Accuracy>,
    /// Why `peak` or `accuracy` is absent. Empty if both are set.
    pub reason: String,
}
