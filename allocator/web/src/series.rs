//! Curves over time, as the charts of the web UI take them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The mean of some values.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Mean(f32, u32);

impl Mean {
    pub(super) fn add(&mut self, value: Option<f32>) {
        *self = self.with(value.map_or_else(Self::default, |value| Self(value, 1)));
    }

    pub(super) fn with(self, other: Self) -> Self {
        Self(self.0 + other.0, self.1.saturating_add(other.1))
    }

    pub(super) fn value(self) -> Option<f32> {
        (self.1 > 0).then(|| self.0 / self.1 as f32)
    }
}

/// The oldest point first. Absent values were not measured.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Series {
    /// When the last point ends: milliseconds since 1970.
    pub(super) until_ms: u64,
    pub(super) point_ms: u64,
    pub(super) curves: BTreeMap<&'static str, Vec<Option<f32>>>,
}

/// A curve for each name, from points with a value for each.
pub(super) fn curves<const N: usize>(
    names: [&'static str; N],
    points: impl Iterator<Item = [Option<f32>; N]>,
) -> BTreeMap<&'static str, Vec<Option<f32>>> {
    let points: Vec<_> = points.collect();
    let curve = |(at, name)| (name, points.iter().map(|point| point[at]).collect());
    names.into_iter().enumerate().map(curve).collect()
}
