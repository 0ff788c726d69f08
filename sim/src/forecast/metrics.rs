//! Metrics that show what forecasts save and risk.

use super::{Horizon, PlacedTrace, placed_trace::Grid};
use std::ops::Range;

/// Differences below this come from rounding, because sums are computed in different orders.
const ROUNDING: f64 = 1e-9;

/// The accuracy of one predictor at one horizon. All ratios are between 0 and 1. `docs/guides/evaluating-forecasts.md`
/// explains each metric.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct Metrics {
    /// Number of evaluated steps, summed over all machines.
    pub machine_steps: u64,
    /// Share of steps whose real peak exceeded the forecast: the mean over machines.
    pub violations: f64,
    /// The median of the same over machines.
    pub violations_median: f64,
    /// The 90th percentile of the same over machines.
    pub violations_p90: f64,
    /// Mean of `max(0, peak - forecast) / peak` over all steps.
    pub severity: f64,
    /// Mean over the steps with a violation. Absent if there were none.
    pub severity_when_violated: Option<f64>,
    /// Share of all limits that the forecast leaves free.
    pub savings: f64,
    /// The mean of the same over machines.
    pub savings_machine_mean: f64,
    /// Savings of the perfect forecast.
    pub oracle_savings: f64,
    /// Savings divided by those of the perfect forecast. Absent if those are zero.
    pub oracle_share: Option<f64>,
    /// Share of steps whose own usage exceeded the forecast.
    pub now_overload: f64,
    /// Forecast per unit of usage. Absent if nothing was used.
    pub held_per_used: Option<f64>,
    /// The savings if all forecasts were multiplied by the one factor that yields exactly the
    /// target violation rate.
    pub at_target: Option<AtTarget>,
}

/// See [`Metrics::at_target`].
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize)]
pub struct AtTarget {
    /// The common factor.
    pub factor: f64,
    /// The savings with this factor.
    pub savings: f64,
}

#[derive(Clone, Copy, Default)]
struct Machine {
    steps: u64,
    violations: u64,
    severity: f64,
    savings: f64,
    overloads: u64,
}

impl Metrics {
    /// Evaluates `predictions` in `steps`. `None` if no machine had tasks then.
    #[must_use]
    pub fn evaluate(
        placed_trace: &PlacedTrace<'_>,
        horizon: &Horizon,
        predictions: &Grid,
        steps: Range<usize>,
        target: f64,
    ) -> Option<Self> {
        let machines = judge_machines(placed_trace, horizon, predictions, steps.clone());
        let machines: Vec<Machine> = machines.into_iter().filter(|one| one.steps > 0).collect();
        if machines.is_empty() {
            return None;
        }
        let mean = |of: &dyn Fn(&Machine) -> f64| {
            machines.iter().map(|one| of(one) / one.steps as f64).sum::<f64>()
                / machines.len() as f64
        };
        let mut rates: Vec<f64> =
            machines.iter().map(|one| one.violations as f64 / one.steps as f64).collect();
        rates.sort_by(f64::total_cmp);
        let violations: u64 = machines.iter().map(|one| one.violations).sum();
        let severity: f64 = machines.iter().map(|one| one.severity).sum();
        let savings = saved(placed_trace, predictions, steps.clone(), 1.0);
        let oracle_savings = saved(placed_trace, &horizon.oracle, steps.clone(), 1.0);
        let span = steps.start * placed_trace.machines()..steps.end * placed_trace.machines();
        let (held, used): (f64, f64) =
            (predictions[span.clone()].iter().sum(), placed_trace.used[span].iter().sum());
        Some(Self {
            machine_steps: machines.iter().map(|one| one.steps).sum(),
            violations: mean(&|one| one.violations as f64),
            violations_median: percentile(&rates, 50.0),
            violations_p90: percentile(&rates, 90.0),
            severity: mean(&|one| one.severity),
            severity_when_violated: (violations > 0).then(|| severity / violations as f64),
            savings,
            savings_machine_mean: mean(&|one| one.savings),
            oracle_savings,
            oracle_share: (oracle_savings > 0.0).then(|| savings / oracle_savings),
            now_overload: mean(&|one| one.overloads as f64),
            held_per_used: (used > 0.0).then(|| held / used),
            at_target: at_target(placed_trace, horizon, predictions, steps, target),
        })
    }
}

fn judge_machines(
    placed_trace: &PlacedTrace<'_>,
    horizon: &Horizon,
    predictions: &Grid,
    steps: Range<usize>,
) -> Vec<Machine> {
    let count = placed_trace.machines();
    let mut machines = vec![Machine::default(); count];
    for step in steps {
        for (machine, metrics) in machines.iter_mut().enumerate() {
            let at = step * count + machine;
            let (limit, peak, oracle) =
                (placed_trace.limit[at], predictions[at], horizon.oracle[at]);
            if limit <= 0.0 {
                continue;
            }
            metrics.steps += 1;
            metrics.savings += (limit - peak) / limit;
            metrics.overloads += u64::from(above(placed_trace.used[at], peak));
            if above(oracle, peak) {
                metrics.violations += 1;
                metrics.severity += (oracle - peak) / oracle;
            }
        }
    }
    machines
}

fn above(need: f64, forecast: f64) -> bool {
    need > forecast * (1.0 + ROUNDING) + f64::MIN_POSITIVE
}

/// The mean over steps of the share of all limits that stays free with `factor` times the forecast.
fn saved(
    placed_trace: &PlacedTrace<'_>,
    predictions: &Grid,
    steps: Range<usize>,
    factor: f64,
) -> f64 {
    let count = placed_trace.machines();
    let (mut saved, mut counted) = (0.0, 0u64);
    for step in steps {
        let row = step * count..(step + 1) * count;
        let limit: f64 = placed_trace.limit[row.clone()].iter().sum();
        if limit > 0.0 {
            let rows = predictions[row.clone()].iter().zip(&placed_trace.limit[row]);
            let held: f64 = rows.map(|(peak, limit)| (peak * factor).min(*limit)).sum();
            saved += (limit - held) / limit;
            counted += 1;
        }
    }
    saved / counted.max(1) as f64
}

fn at_target(
    placed_trace: &PlacedTrace<'_>,
    horizon: &Horizon,
    predictions: &Grid,
    steps: Range<usize>,
    target: f64,
) -> Option<AtTarget> {
    let span = steps.start * placed_trace.machines()..steps.end * placed_trace.machines();
    let mut ratios: Vec<f64> = span
        .filter(|at| placed_trace.limit[*at] > 0.0)
        .map(|at| (horizon.oracle[at], predictions[at]))
        .map(|(oracle, peak)| match (oracle > 0.0, peak > 0.0) {
            (false, _) => 0.0,
            (true, true) => oracle / peak,
            (true, false) => f64::INFINITY,
        })
        .collect();
    ratios.sort_by(f64::total_cmp);
    // All but the target share of the ratios must be at most the factor.
    let allowed = (ratios.len() as f64 * target).floor() as usize;
    let factor = *ratios.get(ratios.len().checked_sub(1 + allowed)?)?;
    factor
        .is_finite()
        .then(|| AtTarget { factor, savings: saved(placed_trace, predictions, steps, factor) })
}

fn percentile(sorted: &[f64], percent: f64) -> f64 {
    let rank = (sorted.len() - 1) as f64 * percent / 100.0;
    let (low, high) = (sorted[rank.floor() as usize], sorted[rank.ceil() as usize]);
    low + (high - low) * rank.fract()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        forecast::{Placement, Rule},
        trace::tests::trace_of,
    };
    use std::time::Duration;

    #[test]
    fn metrics_match_results_computed_by_hand() {
        // One task with limit 10 on one machine, and a horizon of two steps. The peaks in steps
        // 0..4 are 4 8 8 8.
        let trace = trace_of(&[(0, vec![4, 1, 4, 8, 2, 2])]);
        let placement = Placement::new(&trace, Rule::Spread { machines: 1 }, 1);
        let horizons = [Duration::from_secs(600)];
        let placed_trace = PlacedTrace::new(&trace, &placement, &horizons).expect("a cell");
        let predictions = vec![4.0, 6.0, 3.0, 8.0, 0.0, 0.0];
        let horizon = &placed_trace.horizons[0];
        let metrics =
            Metrics::evaluate(&placed_trace, horizon, &predictions, 0..4, 0.25).expect("metrics");
        let close = |a: f64, b: f64| assert!((a - b).abs() < 1e-12, "{a} is not {b}");
        assert_eq!(metrics.machine_steps, 4);
        close(metrics.violations, 0.5);
        close(metrics.severity, (2.0 / 8.0 + 5.0 / 8.0) / 4.0);
        close(metrics.severity_when_violated.expect("some"), (2.0 / 8.0 + 5.0 / 8.0) / 2.0);
        close(metrics.savings, (6.0 + 4.0 + 7.0 + 2.0) / 40.0);
        close(metrics.oracle_savings, (6.0 + 2.0 + 2.0 + 2.0) / 40.0);
        close(metrics.now_overload, 0.25);
        close(metrics.held_per_used.expect("some"), 21.0 / 17.0);
        // One of four steps may be violated, so the factor is the second largest of 1, 8/6, 8/3 and
        // 1.
        let at = metrics.at_target.expect("a factor");
        close(at.factor, 8.0 / 6.0);
        close(at.savings, (40.0 - 16.0 / 3.0 - 8.0 - 4.0 - 10.0) / 40.0);
    }
}
