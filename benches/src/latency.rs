//! Latencies in a histogram with three significant digits, and their quantiles.

use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::Duration;

/// Longer latencies are recorded as this value.
const LONGEST: Duration = Duration::from_secs(60);
const SIGNIFICANT_DIGITS: u8 = 3;

/// A histogram of latencies.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

/// Quantiles of the recorded latencies, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Latency {
    /// Number of samples.
    pub count: u64,
    pub p50_us: f64,
    /// The 90th percentile.
    pub p90_us: f64,
    /// The 99th percentile.
    pub p99_us: f64,
    /// The 99.9th percentile.
    pub p999_us: f64,
    pub max_us: f64,
}

impl Default for Latencies {
    fn default() -> Self {
        let longest = u64::try_from(LONGEST.as_nanos()).unwrap_or(u64::MAX);
        Self(
            Histogram::new_with_bounds(1, longest, SIGNIFICANT_DIGITS)
                .expect("bounds and digits are constants in range"),
        )
    }
}

impl Latencies {
    pub fn record(&mut self, took: Duration) {
        self.0.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// The quantiles of all recorded latencies.
    #[must_use]
    pub fn summary(&self) -> Latency {
        let us = |ns: u64| ns as f64 / 1e3;
        let quantile = |part| us(self.0.value_at_quantile(part));
        Latency {
            count: self.0.len(),
            p50_us: quantile(0.5),
            p90_us: quantile(0.9),
            p99_us: quantile(0.99),
            p999_us: quantile(0.999),
            max_us: us(self.0.max()),
        }
    }
}

/// Median and maximum.
pub(crate) fn ms(of: &Latency) -> String {
    format!("{:.1} (longest {:.1})", of.p50_us / 1e3, of.max_us / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hundred_latencies_have_their_quantiles() {
        let mut latencies = Latencies::default();
        (1..=100).for_each(|us| latencies.record(Duration::from_micros(us)));
        let reported = latencies.summary();
        assert_eq!(reported.count, 100);
        for (value, expected) in
            [(reported.p50_us, 50.0), (reported.p99_us, 99.0), (reported.max_us, 100.0)]
        {
            assert!((value - expected).abs() < 0.2, "{reported:?}");
        }
    }
}
