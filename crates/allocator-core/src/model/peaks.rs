//! Predicted peaks of guaranteed tasks, added up.

use headroom_types::{report::Usage, resources::Amounts};

/// The sum of predicted peaks of one or more guaranteed tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peaks {
    /// The sum of the tasks' peaks. A task without a prediction counts with its request.
    pub apart: Amounts,
    /// The sum of the requests of tasks without a prediction.
    pub unforetold: Amounts,
}

impl Peaks {
    /// The peak of one task that requested `request`.
    #[must_use]
    pub fn of(request: Amounts, forecast: Usage) -> Self {
        let foretold = Amounts::of(
            forecast.cpus_milli.map_or(0, |_| request.cpus_milli()),
            forecast.memory_milli_mib.map_or(0, |_| request.memory_milli_mib()),
        );
        let request = Usage::default().or(request);
        Self { apart: forecast.or(request), unforetold: request.minus(foretold) }
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            apart: self.apart.plus(other.apart),
            unforetold: self.unforetold.plus(other.unforetold),
        }
    }

    /// The difference of both.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            apart: self.apart.minus(other.apart),
            unforetold: self.unforetold.minus(other.unforetold),
        }
    }
}
