//! Families of metrics whose values are read from a list of rows.

use super::registry::Registry;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use std::{fmt::Debug, hash::Hash, sync::atomic::AtomicU64};

/// A metric's name, its help text, and its value in a row.
pub(super) type Metric<Row> = (&'static str, &'static str, fn(&Row) -> Option<f64>);

pub(super) trait Labels:
    Clone + Debug + Eq + Hash + EncodeLabelSet + Send + Sync + 'static
{
}
impl<L: Clone + Debug + Eq + Hash + EncodeLabelSet + Send + Sync + 'static> Labels for L {}

/// Registers gauges. Rows with equal labels are joined by `join`.
pub(super) fn gauges<L: Labels, Row>(
    registry: &mut Registry,
    metrics: &[Metric<Row>],
    rows: &[(L, Row)],
    join: fn(f64, f64) -> f64,
) {
    for (name, help, read) in metrics {
        let family = Family::<L, Gauge<f64, AtomicU64>>::default();
        for (labels, row) in rows {
            if let Some(value) = read(row) {
                let gauge = family.get_or_create(labels);
                gauge.set(join(gauge.get(), value));
            }
        }
        registry.register(name, help, family);
    }
}

/// Registers gauges without labels. One without a value is an empty family, which a scrape omits.
pub(super) fn optional_gauges<Row>(
    registry: &mut Registry,
    metrics: &[Metric<Row>],
    row: Option<&Row>,
) {
    for (name, help, read) in metrics {
        match row.and_then(read) {
            Some(value) => gauge(name, help, value).register(registry),
            None => {
                registry.register(name, help, Family::<Vec<(String, String)>, Gauge>::default())
            }
        }
    }
}

/// Registers counters. Rows with equal labels are added.
pub(super) fn counters<L: Labels, Row>(
    registry: &mut Registry,
    metrics: &[Metric<Row>],
    rows: &[(L, Row)],
) {
    for (name, help, read) in metrics {
        let family = Family::<L, Counter<f64, AtomicU64>>::default();
        for (labels, row) in rows {
            if let Some(value) = read(row) {
                family.get_or_create(labels).inc_by(value);
            }
        }
        registry.register(name, help, family);
    }
}

pub(super) struct SimpleGauge {
    name: &'static str,
    help: &'static str,
    value: f64,
}

pub(super) const fn gauge(name: &'static str, help: &'static str, value: f64) -> SimpleGauge {
    SimpleGauge { name, help, value }
}

impl SimpleGauge {
    pub(super) fn register(self, registry: &mut Registry) {
        let gauge = Gauge::<f64, AtomicU64>::default();
        gauge.set(self.value);
        registry.register(self.name, self.help, gauge);
    }
}
