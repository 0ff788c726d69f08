//! How long the files of a finished task stay on its node.

use std::time::Duration;

/// So many of the newest attempts of a task keep their scratch files.
const WHOLE_ATTEMPTS: usize = 3;

/// Both times count from a task's exit.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Shrinks as the disk fills.
    pub scratch: Duration,
    /// Does not.
    pub results: Duration,
}

/// What is deleted of a sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    Nothing,
    /// All but its results and its output.
    Scratch,
    Everything,
}

impl Retention {
    /// `results`: how many the task has declared. `None`: nobody knows which of its files matter.
    #[must_use]
    pub fn deletion(
        self,
        age: Duration,
        later_attempts: usize,
        results: impl FnOnce() -> Option<usize>,
    ) -> Deletion {
        let is_old = age > self.scratch;
        if !is_old && later_attempts < WHOLE_ATTEMPTS {
            return Deletion::Nothing;
        }
        match results() {
            Some(1..) if age <= self.results => Deletion::Scratch,
            _ if is_old => Deletion::Everything,
            Some(_) => Deletion::Scratch,
            None => Deletion::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Deletion::*, *};

    #[test]
    fn results_stay_until_they_expire() {
        let retention =
            Retention { scratch: Duration::from_secs(60), results: Duration::from_secs(900) };
        for (age_s, later_attempts, expected) in [
            (60, 2, [Nothing, Nothing, Nothing]),
            (60, 3, [Nothing, Scratch, Scratch]),
            (900, 0, [Everything, Everything, Scratch]),
            (901, 0, [Everything, Everything, Everything]),
        ] {
            let deletion = |results| {
                retention.deletion(Duration::from_secs(age_s), later_attempts, || results)
            };
            assert_eq!(
                [None, Some(0), Some(1)].map(deletion),
                expected,
                "{age_s} s, {later_attempts}"
            );
        }
    }
}
