//! Criterion's results, read from the files it writes.

use crate::error::BenchError;
use serde::{Deserialize, Serialize};
use std::{fs, path::Path};

/// Criterion's names of the benchmarks, which are also the names of their directories.
pub const BENCHES: [&str; 3] =
    ["fit/10000 agents", "fit/10000 agents, none fits", "fairness/1000 waiting frameworks"];

#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub name: &'static str,
    /// Mean time per call, in nanoseconds.
    pub mean_ns: f64,
    /// The 95 % confidence interval of the mean.
    pub mean_ns_95: (f64, f64),
    /// Median time per call, in nanoseconds.
    pub median_ns: f64,
}

#[derive(Deserialize)]
struct Estimates {
    mean: Estimate,
    median: Estimate,
}

#[derive(Deserialize)]
struct Estimate {
    point_estimate: f64,
    confidence_interval: Interval,
}

#[derive(Deserialize)]
struct Interval {
    lower_bound: f64,
    upper_bound: f64,
}

/// Reads the newest estimates below `dir`.
///
/// # Errors
/// [`BenchError::Absent`] if a benchmark has not been run.
pub fn read(dir: Option<&Path>) -> Result<Vec<Measured>, BenchError> {
    let absent = || BenchError::Absent("not run; `cargo xtask bench` runs it first".to_owned());
    let dir = dir.ok_or_else(absent)?;
    BENCHES.iter().map(|name| one(dir, name)).collect()
}

fn one(dir: &Path, name: &'static str) -> Result<Measured, BenchError> {
    let path = dir.join(name).join("new/estimates.json");
    let read = || -> Option<Estimates> { serde_json::from_slice(&fs::read(&path).ok()?).ok() };
    let found = read().ok_or_else(|| {
        let path = path.display();
        BenchError::Absent(format!("no estimates in {path}: `cargo bench -p headroom-benches`"))
    })?;
    let Interval { lower_bound, upper_bound } = found.mean.confidence_interval;
    Ok(Measured {
        name,
        mean_ns: found.mean.point_estimate,
        mean_ns_95: (lower_bound, upper_bound),
        median_ns: found.median.point_estimate,
    })
}
