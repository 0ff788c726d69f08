//! How long the files of a finished task stay on its node.

use std::time::Duration;

/// So many of the newest attempts of a task keep their scratch files.
const WHOLE_ATTEMPTS: usize = 3;
/// A scan visits each sandbox, and a week of arrays leaves millions. So each of them postpones the next scan.
const SCAN_PAUSE_PER_SANDBOX: Duration = Duration::from_millis(100);
/// However many there are, a node scans them so often in the time for which scratch files stay.
const MIN_SCANS_PER_RETENTION: u32 = 100;
const FLOOR_SCAN_PAUSE: Duration = Duration::from_secs(30);
/// Results that the store lacks stay at least as long as the allocator keeps their job's record.
pub const UNSENT_RESULTS: Duration = Duration::from_hours(30 * 24);

/// Both times count from a task's exit.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Shrinks as the disk fills.
    pub scratch: Duration,
    /// Does not.
    pub results: Duration,
    /// Then tasks lose the results that the store has too.
    pub is_below_floor: bool,
    /// Then all tasks are lent, and lose their scratch files below the floor.
    pub lends_only: bool,
}

/// What is deleted of a sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    Nothing,
    /// All but its results and its output.
    Scratch,
    /// Also its results, which the store has.
    ScratchAndResults,
    Everything,
}

impl Retention {
    /// For a sandbox of this `age` whose results the store lacks, and that the allocator has last asked for so long ago.
    #[must_use]
    pub fn of_unsent_results(self, age: Duration, since_request: Duration) -> Self {
        Self {
            results: self.results.max(age.saturating_sub(since_request) + UNSENT_RESULTS),
            ..self
        }
    }

    /// `results`: how many the task has declared. `None`: nobody knows which of its files matter.
    #[must_use]
    pub fn deletion(
        self,
        age: Duration,
        later_attempts: usize,
        results: impl FnOnce() -> Option<usize>,
        are_stored: impl Fn() -> bool,
    ) -> Deletion {
        match self.deletion_of_only_copy(age, later_attempts, results) {
            Deletion::Nothing | Deletion::Scratch if self.is_below_floor && are_stored() => {
                Deletion::ScratchAndResults
            }
            deletion => deletion,
        }
    }

    fn deletion_of_only_copy(
        self,
        age: Duration,
        later_attempts: usize,
        results: impl FnOnce() -> Option<usize>,
    ) -> Deletion {
        let is_old = age > self.scratch;
        let needs_space = self.is_below_floor && self.lends_only;
        if !is_old && !needs_space && later_attempts < WHOLE_ATTEMPTS {
            return Deletion::Nothing;
        }
        match results() {
            Some(1..) if age <= self.results => Deletion::Scratch,
            _ if is_old => Deletion::Everything,
            Some(_) => Deletion::Scratch,
            None if needs_space => Deletion::Scratch,
            None => Deletion::Nothing,
        }
    }
}

/// A finished search for expired files in all sandboxes of a node.
#[derive(Clone, Copy, Debug)]
pub struct Scan {
    pub retention: Retention,
    pub kept_sandboxes: u32,
}

impl Scan {
    /// Whether the next one is due, `elapsed` after this one began. A disk that fills expires files as time does.
    #[must_use]
    pub fn is_outdated(self, elapsed: Duration, retention: Retention) -> bool {
        let shortened_by = self.retention.scratch.saturating_sub(retention.scratch);
        let pause = SCAN_PAUSE_PER_SANDBOX * self.kept_sandboxes;
        retention.is_below_floor && elapsed >= FLOOR_SCAN_PAUSE
            || elapsed.saturating_add(shortened_by)
                >= pause.min(retention.scratch / MIN_SCANS_PER_RETENTION)
    }
}

#[cfg(test)]
mod tests {
    use super::{Deletion::*, *};

    #[test]
    fn many_sandboxes_are_scanned_less_often_unless_the_disk_fills() {
        let retention = |minutes| Retention {
            scratch: Duration::from_mins(minutes),
            results: Duration::MAX,
            is_below_floor: false,
            lends_only: false,
        };
        for (case, kept_sandboxes, before_min, now_min, pause_min) in [
            ("few", 500, 9_000, 9_000, 1),
            ("many", 6_000, 9_000, 9_000, 10),
            ("the longest pause", u32::MAX, 9_000, 9_000, 90),
            ("the disk fills", u32::MAX, 9_000, 8_900, 1),
            ("the disk is full", u32::MAX, 1, 1, 1),
            ("the disk was emptied", 6_000, 1, 9_000, 10),
        ] {
            let scan = Scan { retention: retention(before_min), kept_sandboxes };
            let is_due =
                |minute: &u64| scan.is_outdated(Duration::from_mins(*minute), retention(now_min));
            assert_eq!((1..100).find(is_due), Some(pause_min), "{case}");
        }
    }

    #[test]
    fn below_the_floor_lent_tasks_lose_their_scratch_files_but_not_their_output() {
        let day = Duration::from_hours(24);
        let retention =
            Retention { scratch: day, results: day, is_below_floor: true, lends_only: true };
        let deletion = |results| retention.deletion(day / 2, 0, || results, || false);
        assert_eq!([None, Some(0), Some(1)].map(deletion), [Scratch; 3]);
        assert_eq!(retention.deletion(day / 2, 0, || Some(1), || true), ScratchAndResults);
    }

    #[test]
    fn unsent_results_stay_as_long_as_their_job_and_while_they_are_asked_for() {
        let days = |count: u64| Duration::from_hours(24 * count);
        let retention = Retention {
            scratch: days(7),
            results: days(7),
            is_below_floor: true,
            lends_only: true,
        };
        for (age, since_request, expected) in
            [(29, 29, Scratch), (31, 40, Everything), (90, 1, Scratch), (90, 31, Everything)]
        {
            let retention = retention.of_unsent_results(days(age), days(since_request));
            assert_eq!(retention.deletion(days(age), 0, || Some(1), || false), expected, "{age}");
        }
    }

    #[test]
    fn results_stay_until_they_expire() {
        let retention = Retention {
            scratch: Duration::from_secs(60),
            results: Duration::from_secs(900),
            is_below_floor: false,
            lends_only: false,
        };
        for (age_s, later_attempts, expected) in [
            (60, 2, [Nothing, Nothing, Nothing]),
            (60, 3, [Nothing, Scratch, Scratch]),
            (900, 0, [Everything, Everything, Scratch]),
            (901, 0, [Everything, Everything, Everything]),
        ] {
            let deletion = |results| {
                retention.deletion(Duration::from_secs(age_s), later_attempts, || results, || true)
            };
            assert_eq!(
                [None, Some(0), Some(1)].map(deletion),
                expected,
                "{age_s} s, {later_attempts}"
            );
        }
    }
}
