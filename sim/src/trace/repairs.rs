//! Counts the corrected errors of a trace.

use std::fmt;

/// How often each correction was applied. All are zero for a clean trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Repairs {
    /// Used samples.
    pub samples: u64,
    /// Samples above the task's limit, which were cut to it.
    pub capped: u64,
    /// Samples dropped because their usage was negative or not a number.
    pub not_a_use: u64,
    /// Samples dropped because their limit was negative or not a number.
    pub not_a_limit: u64,
    /// Samples whose time was before that of the previous one. They were sorted in.
    pub backwards: u64,
    /// Steps without samples that repeat the previous step.
    pub carried_steps: u64,
    /// Steps in longer gaps, which count as unused.
    pub gap_steps: u64,
    /// Tasks dropped because they have no usable sample.
    pub tasks_without_samples: u64,
    /// Tasks dropped because their limit is zero.
    pub tasks_without_limit: u64,
}

impl Repairs {
    /// Number of dropped samples.
    #[must_use]
    pub const fn left_out(&self) -> u64 {
        self.not_a_use + self.not_a_limit
    }
}

impl fmt::Display for Repairs {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} samples", self.samples)?;
        let repaired = [
            (self.capped, "cut to their limit"),
            (self.not_a_use, "dropped: usage negative or not a number"),
            (self.not_a_limit, "dropped: limit negative or not a number"),
            (self.backwards, "out of order"),
            (self.carried_steps, "missing steps filled with the last sample"),
            (self.gap_steps, "missing steps counted as unused"),
            (self.tasks_without_samples, "tasks dropped: no samples"),
            (self.tasks_without_limit, "tasks dropped: limit zero"),
        ];
        for (count, what) in repaired.into_iter().filter(|(count, _)| *count > 0) {
            write!(out, "; {count} {what}")?;
        }
        Ok(())
    }
}
