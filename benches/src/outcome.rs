//! The outcome of one benchmark.

use crate::fault::Fault;
use serde::Serialize;

/// The metrics of a benchmark, or the reason why there are none.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Outcome<T> {
    Metrics(T),
    /// The machine lacks something that the benchmark needs.
    Absent {
        absent: String,
    },
    /// The benchmark failed though the machine has all it needs.
    Failed {
        failed: String,
    },
}

impl<T> From<Result<T, Fault>> for Outcome<T> {
    fn from(result: Result<T, Fault>) -> Self {
        match result {
            Ok(metrics) => Self::Metrics(metrics),
            Err(Fault::Absent(absent)) => Self::Absent { absent },
            Err(fault) => Self::Failed { failed: fault.to_string() },
        }
    }
}

impl<T> Outcome<T> {
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self, Self::Failed { .. })
    }
}
