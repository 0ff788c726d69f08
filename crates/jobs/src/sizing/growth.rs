//! How the memory of a lent task has grown, and what it starts with after it had to leave its node.

use super::{GROWTH, LEAST_MEMORY_MIB, for_peak};
use headroom_types::time::Time;
use std::time::Duration;

/// A task grows for so long after its peak has last risen by [`MIN_RISE`].
const GROWS_FOR: Duration = Duration::from_secs(60);
const MIN_RISE: f64 = 1.02;
/// What nodes lend changes a little all the time, so a task with this share of it has all.
const NEARLY_ALL: f64 = 0.95;
/// Its size doubles with each move, unless no node lends that much.
pub(crate) const MAX_MEMORY_MOVES: u8 = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    started: Time,
    /// What its node could lend at its start.
    pub(crate) first_capacity_mib: f64,
    pub(crate) peak_mib: f64,
    /// The peak at its last rise, and when that was.
    risen: (f64, Time),
}

impl Growth {
    pub(crate) const fn new(started: Time, first_capacity_mib: f64) -> Self {
        Self { started, first_capacity_mib, peak_mib: 0.0, risen: (0.0, started) }
    }

    pub(crate) fn observe(&mut self, now: Time, need_mib: f64) {
        self.peak_mib = self.peak_mib.max(need_mib);
        if need_mib > self.risen.0 * MIN_RISE {
            self.risen = (need_mib, now);
        }
    }

    pub(crate) fn age(&self, now: Time) -> Duration {
        now.since(self.started)
    }

    pub(crate) fn is_growing(&self, now: Time) -> bool {
        now.since(self.risen.1) < GROWS_FOR
    }

    pub(crate) fn time_to_peak(&self) -> Duration {
        self.risen.1.since(self.started)
    }
}

/// A lent task that has not finished, with amounts in MiB.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stopped {
    pub(crate) peak: f64,
    pub(crate) is_growing: bool,
    /// The most that another task of its array has needed.
    pub(crate) sibling_peak: Option<f64>,
    /// The most that a node lends to a new task now.
    pub(crate) lendable: f64,
    /// The most that it could have grown to.
    pub(crate) capacity: f64,
    /// The most that a node has lent to new tasks within a day or two.
    pub(crate) recently_lendable: f64,
}

impl Stopped {
    pub(crate) const fn bound(&self) -> f64 {
        self.capacity.max(self.recently_lendable)
    }

    /// Whether neither another node nor a quieter hour would help it.
    pub(crate) fn has_outgrown_all(&self) -> bool {
        self.is_growing && self.peak >= self.bound() * NEARLY_ALL
    }

    pub(crate) fn next_size_mib(&self) -> f64 {
        if self.is_growing && self.peak >= self.capacity * NEARLY_ALL {
            // It waits until the owners leave more.
            return for_peak(self.peak, LEAST_MEMORY_MIB).min(self.bound() * NEARLY_ALL).ceil();
        }
        let expected = match self.sibling_peak {
            _ if !self.is_growing => self.peak,
            Some(sibling) if sibling >= self.peak => sibling.min(self.peak * GROWTH),
            _ => self.peak * GROWTH,
        };
        let wanted = for_peak(expected, LEAST_MEMORY_MIB);
        wanted.min(self.lendable * NEARLY_ALL).max(self.peak * NEARLY_ALL).ceil()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_size_is_above_the_peak_and_fits_a_node_if_one_can_lend_that() {
        let stopped =
            Stopped { peak: 1_000.0, lendable: 4_000.0, capacity: 4_000.0, ..Stopped::default() };
        let growing = Stopped { is_growing: true, ..stopped };
        let sizes = [
            stopped,
            growing,
            Stopped { sibling_peak: Some(1_200.0), ..growing },
            Stopped { lendable: 2_000.0, ..growing },
            Stopped { lendable: 0.0, ..growing },
        ];
        assert_eq!(sizes.map(|it| it.next_size_mib()), [1_150.0, 2_300.0, 1_380.0, 1_900.0, 950.0]);
    }

    #[test]
    fn a_task_that_has_met_the_peak_of_an_owner_waits_for_more() {
        let stopped = Stopped {
            peak: 2_500.0,
            is_growing: true,
            lendable: 2_400.0,
            capacity: 2_400.0,
            recently_lendable: 4_200.0,
            sibling_peak: None,
        };
        assert_eq!((stopped.has_outgrown_all(), stopped.next_size_mib()), (false, 2_875.0));
        assert!(Stopped { recently_lendable: 2_450.0, ..stopped }.has_outgrown_all());
    }

    #[test]
    fn only_a_task_that_still_grows_has_outgrown_the_nodes() {
        let mut growth = Growth::new(Time::ZERO, 1_000.0);
        let has_outgrown = |growth: &Growth, seconds: u64| {
            let is_growing = growth.is_growing(Time::from_millis(seconds * 1_000));
            Stopped { peak: growth.peak_mib, is_growing, capacity: 1_000.0, ..Stopped::default() }
                .has_outgrown_all()
        };
        growth.observe(Time::from_millis(1_000), 500.0);
        assert!(!has_outgrown(&growth, 2));
        growth.observe(Time::from_millis(2_000), 990.0);
        assert!(has_outgrown(&growth, 3) && !has_outgrown(&growth, 300));
    }
}
