//! Accuracy of a node's recent forecasts: the risk and gain of overcommitting.

use super::Calibration;
use headroom_types::forecast::{Quality, Resource};

/// `known`: whether the node was observed for long enough.
pub(super) fn quality(
    resource: Resource,
    calibration: &Calibration,
    peak: Option<u64>,
    known: bool,
) -> Quality {
    let horizon = calibration.horizon();
    let accuracy = calibration.accuracy();
    let what = match resource {
        Resource::Cpus => "CPU",
        Resource::Memory => "memory",
    };
    let seconds = horizon.as_secs();
    let reason = match (peak, accuracy) {
        (None, _) => format!("the node's {what} usage is not measured"),
        (_, None) if !known => {
            // A third of the horizon: `calibration::HISTORY_SHARE`.
            let needed = seconds.div_ceil(3);
            format!("full requests count until usage has been observed for {needed} s")
        }
        (_, None) => format!("no forecast for {seconds} s ahead has come due yet"),
        _ => String::new(),
    };
    let (target, calibrated) = (calibration.target(), calibration.is_warm());
    Quality { resource, horizon, peak, target, calibrated, accuracy, reason }
}
