//! How likely a node is to take lent resources back.
//!
//! Servers that were busy are busy again. So the risk is the share of last week's half hours in which the owners' peak
//! left little. What a node uses at the moment says much less (docs/guides/simulating-schedules.md).

use super::digest::HalfHours;
use headroom_types::report::UNKNOWN_RISK_MILLI;

/// A half hour counts in part if its peak is above this share of the node, and in full from the next one on.
const CALM_SHARE: f64 = 0.7;
const BUSY_SHARE: f64 = 0.9;
/// What is assumed of an unknown node weighs as much as so many half hours.
const PRIOR_HALF_HOURS: f64 = 4.0;

/// In thousandths. Each resource has its maxima and the node's total.
pub(super) fn risk_milli(resources: [(&HalfHours, u64); 2]) -> u16 {
    let busy = |slot| {
        let share =
            |(maxima, total): &(&HalfHours, u64)| Some(maxima.at(slot)? / (*total).max(1) as f64);
        let peak = resources.iter().filter_map(share).fold(0.0, f64::max);
        ((peak - CALM_SHARE) / (BUSY_SHARE - CALM_SHARE)).clamp(0.0, 1.0)
    };
    let prior = (PRIOR_HALF_HOURS * f64::from(UNKNOWN_RISK_MILLI) / 1e3, PRIOR_HALF_HOURS);
    let slots = resources[0].0.since(0).map(|(slot, _)| slot);
    let (sum, count) = slots.fold(prior, |(sum, count), slot| (sum + busy(slot), count + 1.0));
    (sum / count * 1e3).round() as u16
}
