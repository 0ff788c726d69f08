//! A measured metric beside its target, its lower bound and Mesos' metric.

use crate::timing::Took;
use hdrhistogram::Histogram;
use serde::Serialize;
use std::fmt::{self, Display};

/// One measured metric. Target, bound and Mesos' metric have the same unit; each is absent if there
/// is none.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Metric {
    pub(crate) case: String,
    pub(crate) shape: String,
    pub(crate) value: f64,
    pub(crate) unit: &'static str,
    /// The share of a time that was spent on a CPU.
    pub(crate) on_cpu: Option<f64>,
    pub(crate) target: Option<f64>,
    /// The least value that this machine allows, computed from the costs of single operations.
    pub(crate) bound: Option<f64>,
    /// The metric of Mesos' own allocator at this shape, taken on another machine of the same kind
    /// (docs/performance.md).
    pub(crate) mesos: Option<f64>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Metrics(Vec<Metric>);

impl Metrics {
    /// Adds a metric that has no target, bound or Mesos' metric yet.
    pub(crate) fn add(
        &mut self,
        case: impl Into<String>,
        shape: impl Display,
        value: f64,
        unit: &'static str,
    ) -> &mut Metric {
        let (case, shape) = (case.into(), shape.to_string());
        let (on_cpu, target, bound, mesos) = (None, None, None, None);
        self.0.push(Metric { case, shape, value, unit, on_cpu, target, bound, mesos });
        self.0.last_mut().expect("one was just added")
    }

    pub(crate) fn time(
        &mut self,
        case: impl Into<String>,
        shape: impl Display,
        took: Took,
    ) -> &mut Metric {
        let metric = self.add(case, shape, took.wall.as_secs_f64() * 1e3, "ms");
        metric.on_cpu = Some(took.cpu.as_secs_f64() * 1e3);
        metric
    }
}

impl Metric {
    pub(crate) fn target(&mut self, target: impl Into<Option<f64>>) -> &mut Self {
        self.target = target.into();
        self
    }

    pub(crate) fn bound(&mut self, bound: impl Into<Option<f64>>) -> &mut Self {
        self.bound = bound.into();
        self
    }

    pub(crate) fn mesos(&mut self, mesos: impl Into<Option<f64>>) -> &mut Self {
        self.mesos = mesos.into();
        self
    }
}

impl Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<46} {:>13} {:>10} {:<9} {:>9} {:>9} {:>9} {:>9}",
            "case", "shape", "value", "", "on CPU", "target", "bound", "Mesos"
        )?;
        let text = |of: Option<f64>| of.map_or_else(|| "-".to_owned(), format_value);
        for metric in &self.0 {
            let Metric { case, shape, value, unit, on_cpu, target, bound, mesos } = metric;
            writeln!(
                f,
                "{case:<46} {shape:>13} {:>10} {unit:<9} {:>9} {:>9} {:>9} {:>9}",
                format_value(*value),
                text(*on_cpu),
                text(*target),
                text(*bound),
                text(*mesos)
            )?;
        }
        Ok(())
    }
}

/// Formats three significant digits, or all digits before the decimal point if there are more.
fn format_value(value: f64) -> String {
    let digits = match value.abs() {
        v if v >= 100.0 => 0,
        v if v >= 10.0 => 1,
        v if v >= 1.0 => 2,
        v if v >= 0.1 => 3,
        _ => 4,
    };
    format!("{value:.digits$}")
}

/// Longer latencies are recorded as this value.
const LONGEST_NS: u64 = 60_000_000_000;

/// An empty histogram for latencies in nanoseconds, with three significant digits.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LONGEST_NS, 3).expect("bounds and digits are in range")
}

/// Quantiles of a histogram in nanoseconds, converted to microseconds.
pub(crate) fn quantiles(of: &Histogram<u64>) -> [(&'static str, f64); 4] {
    [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999)]
        .map(|(name, part)| (name, of.value_at_quantile(part) as f64 / 1e3))
}
