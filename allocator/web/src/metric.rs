//! Metrics that may be absent. Then they carry the reason, and never become zero.

use serde::Serialize;

/// For the web UI: a number, or a text that says why there is none.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(super) enum Metric {
    Known(f64),
    Absent(&'static str),
}

impl Metric {
    pub(super) fn of(value: Option<f64>, why_not: &'static str) -> Self {
        value.map_or(Self::Absent(why_not), Self::Known)
    }

    /// From thousandths.
    pub(super) fn milli(value: Option<u64>, why_not: &'static str) -> Self {
        Self::of(value.map(|milli| milli as f64 / 1e3), why_not)
    }
}
