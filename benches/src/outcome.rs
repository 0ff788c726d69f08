//! The outcome of one benchmark.

use crate::error::BenchError;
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

impl<T> From<Result<T, BenchError>> for Outcome<T> {
    fn from(result: Result<T, BenchError>) -> Self {
        match result {
            Ok(metrics) => Self::Metrics(metrics),
            Err(BenchError::Absent(absent)) => Self::Absent { absent },
            Err(error) => Self::Failed { failed: error.to_string() },
        }
    }
}

impl<T> Outcome<T> {
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self, Self::Failed { .. })
    }
}
