//! The rate that lent tasks may use on a disk: how it falls and grows.

use crate::guard::Protection;
use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;
/// No limit is lower: a task must be able to load its libraries, and to exit.
pub const FLOOR: Rate = Rate::both_ways(8.0 * MIB, 100.0);
/// The first limit. An SSD hardly notices it, and on a hard disk one or two cuts follow.
pub(super) const START: Rate = Rate::both_ways(32.0 * MIB, 1_000.0);
/// A limit binds when lent tasks use this share of it.
const BINDING_SHARE: f64 = 0.6;
/// A cut leaves this share of the measured use.
const CUT_FACTOR: f64 = 0.7;
/// After a cut, the limit that does not bind is at most so many times its use, or that of [`START`].
const MAX_UNUSED_FACTOR: f64 = 2.0;
/// Time that a cut needs to show in the owners' latencies.
const CUT_INTERVAL: Duration = Duration::from_millis(700);
/// After this time without harm, the limit is a precaution again.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Long stalls may take this share of the owners' time.
const STALL_SHARE: f64 = 0.01;
/// Time constant of the measured use.
const AVERAGE_S: f64 = 0.5;
/// The indexes of the bandwidth and the requests of each direction, among the parts of a [`Rate`].
const READS: [usize; 2] = [0, 2];
const WRITES: [usize; 2] = [1, 3];

/// Bandwidth and requests of a disk. Most disks bear far more reads than writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rate {
    pub read_bytes_per_s: f64,
    pub write_bytes_per_s: f64,
    pub read_iops: f64,
    #[serde(rename = "iops")]
    pub write_iops: f64,
}

impl Rate {
    #[must_use]
    pub const fn both_ways(bytes_per_s: f64, iops: f64) -> Self {
        Self::of([bytes_per_s, bytes_per_s, iops, iops])
    }

    const fn of([read_bytes_per_s, write_bytes_per_s, read_iops, write_iops]: [f64; 4]) -> Self {
        Self { read_bytes_per_s, write_bytes_per_s, read_iops, write_iops }
    }

    const fn parts(self) -> [f64; 4] {
        [self.read_bytes_per_s, self.write_bytes_per_s, self.read_iops, self.write_iops]
    }

    #[must_use]
    pub fn times(self, factor: f64) -> Self {
        Self::of(self.parts().map(|part| part * factor))
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self::of(std::array::from_fn(|at| self.parts()[at] + other.parts()[at]))
    }

    /// The largest of the four shares.
    #[must_use]
    pub fn share_of(self, limit: Self) -> f64 {
        self.parts().iter().zip(limit.parts()).map(|(part, limit)| part / limit).fold(0.0, f64::max)
    }
}

/// The harm that the limit answers.
#[derive(Clone, Debug)]
pub(super) struct Cause {
    pub(super) owner: String,
    pub(super) since: Time,
    last_cut: Time,
}

/// One part of a [`Rate`].
#[derive(Clone, Copy, Debug)]
struct Dimension {
    limit: f64,
    used: f64,
    floor: f64,
    /// How long it has grown since its last cut.
    calm_s: f64,
    /// The time that must pass until the long stalls that it caused are within their share.
    stall_debt_s: f64,
}

impl Dimension {
    fn share(&self) -> f64 {
        self.used / self.limit
    }

    fn cut(&mut self) {
        // Tasks that work in phases use little on average, and their bursts have the limit's rate.
        let used = self.used.clamp(self.limit * BINDING_SHARE, self.limit);
        self.limit = (used * CUT_FACTOR).max(self.floor);
        self.calm_s = 0.0;
    }
}

#[derive(Clone, Debug)]
pub(super) struct Limit {
    dimensions: [Dimension; 4],
    pub(super) cause: Option<Cause>,
    /// After a cut, the growth in a second rises by this much each second.
    acceleration: f64,
}

impl Limit {
    pub(super) fn new(protection: Protection, rate: Rate) -> Self {
        let acceleration = if protection == Protection::Strict { 0.02 } else { 0.04 };
        let dimensions = std::array::from_fn(|at| {
            let floor = FLOOR.parts()[at];
            Dimension {
                limit: rate.parts()[at].max(floor),
                used: 0.0,
                floor,
                calm_s: f64::MAX,
                stall_debt_s: 0.0,
            }
        });
        Self { dimensions, cause: None, acceleration }
    }

    pub(super) fn rate(&self) -> Rate {
        Rate::of(self.dimensions.map(|it| it.limit))
    }

    /// The bandwidth and requests of reads or of writes, whichever lent tasks are nearer to.
    pub(super) fn binding_direction(&self) -> [f64; 2] {
        direction_of(self.binding()).map(|at| self.dimensions[at].limit)
    }

    /// The index of the dimension that holds lent tasks back, or is nearest to that.
    fn binding(&self) -> usize {
        self.binding_of_each_direction()[0]
    }

    /// That index, and the one that is nearest to its limit in the other direction.
    fn binding_of_each_direction(&self) -> [usize; 2] {
        let by_share = |[a, b]: [usize; 2]| {
            if self.dimensions[a].share() > self.dimensions[b].share() { [a, b] } else { [b, a] }
        };
        by_share([READS, WRITES].map(|direction| by_share(direction)[0]))
    }

    /// Notes the use during a window.
    pub(super) fn account(&mut self, now: Time, used: Rate, seconds: f64) {
        let weight = (seconds / AVERAGE_S).min(1.0);
        for (dimension, used) in self.dimensions.iter_mut().zip(used.parts()) {
            dimension.used += (used - dimension.used) * weight;
            dimension.stall_debt_s = (dimension.stall_debt_s - seconds).max(0.0);
        }
        self.cause.take_if(|cause| now.since(cause.last_cut) >= CAUSE_TIMEOUT);
    }

    /// Some stalls come with an amount and not with a rate, as when a large file is deleted and its blocks are
    /// discarded. Only a limit that stays low makes them rare.
    pub(super) fn note_stall(&mut self, stall_s: f64) {
        let it = &mut self.dimensions[self.binding()];
        it.stall_debt_s =
            (it.stall_debt_s + stall_s / STALL_SHARE).min(CAUSE_TIMEOUT.as_secs_f64());
    }

    /// Whether another cut would not slow lent tasks down.
    pub(super) fn is_at_floor(&self) -> bool {
        self.dimensions.iter().any(|it| it.limit <= it.floor && it.share() >= BINDING_SHARE)
    }

    /// Lowers the binding dimension of reads and that of writes: a reader and a writer can both be at their limits,
    /// and only one of them may do the harm. To cut the other dimensions would slow the next job, whose requests have
    /// another size.
    pub(super) fn cut(&mut self, now: Time, owner: &str) {
        if self.cause.as_ref().is_some_and(|cause| now.since(cause.last_cut) < CUT_INTERVAL) {
            return;
        }
        let [first, second] = self.binding_of_each_direction();
        let other = &self.dimensions[second];
        let is_shielded = self.is_at_floor() && other.used > other.floor;
        if is_shielded || other.share() >= BINDING_SHARE {
            self.cut_direction(second);
        }
        self.cut_direction(first);
        let since = self.cause.as_ref().map_or(now, |cause| cause.since);
        self.cause = Some(Cause { owner: owner.to_owned(), since, last_cut: now });
    }

    fn cut_direction(&mut self, binding: usize) {
        // The other dimension may have grown while the harm was not noticed yet.
        for at in direction_of(binding).into_iter().filter(|at| *at != binding) {
            let it = &mut self.dimensions[at];
            it.limit = it.limit.min((it.used * MAX_UNUSED_FACTOR).max(START.parts()[at]));
        }
        self.dimensions[binding].cut();
    }

    /// For a window in which busy owners were not harmed. After a cut it grows slowly, since the harmful rate
    /// is near.
    pub(super) fn raise(&mut self, seconds: f64) {
        for it in self.dimensions.iter_mut().filter(|it| it.share() >= BINDING_SHARE) {
            if it.calm_s == 0.0 && it.stall_debt_s > 0.0 && self.cause.is_some() {
                continue;
            }
            it.calm_s += seconds;
            let growth = (self.acceleration * (1.0 + it.calm_s)).min(1.0);
            it.limit *= (1.0 + growth).powf(seconds.min(1.0));
        }
    }

    /// The tasks that met the limit are gone. The next ones may be harmless at a far higher rate.
    pub(super) fn forget_cuts(&mut self) {
        let without_stalls = self.dimensions.iter_mut().filter(|it| it.stall_debt_s == 0.0);
        without_stalls.for_each(|it| it.calm_s = f64::MAX);
    }

    /// No owner uses the disk any more. Those that wait now and then can lower the limit, but never raise it.
    pub(super) fn restart(&mut self) {
        for (it, start) in self.dimensions.iter_mut().zip(START.parts()) {
            it.limit = it.limit.max(start);
        }
    }

    /// The owner is slow without lent work too, so the limit may grow quickly again.
    pub(super) fn acquit(&mut self) {
        self.cause = None;
        self.dimensions.iter_mut().for_each(|it| it.calm_s = f64::MAX);
    }
}

fn direction_of(dimension: usize) -> [usize; 2] {
    if READS.contains(&dimension) { READS } else { WRITES }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITER: Rate = Rate { read_bytes_per_s: 0.0, read_iops: 0.0, write_iops: 500.0, ..START };

    fn after_a_writers_stall() -> Limit {
        let mut limit = Limit::new(Protection::Balanced, START);
        limit.account(Time::ZERO, WRITER, 1.0);
        limit.note_stall(0.25);
        limit.cut(Time::ZERO, "db");
        limit
    }

    #[test]
    fn a_reader_does_not_pay_for_a_writer() {
        let mut limit = after_a_writers_stall();
        assert_eq!(Rate { write_bytes_per_s: START.write_bytes_per_s, ..limit.rate() }, START);
        let later = Time::from_millis(1_000);
        limit.account(later, Rate { read_iops: START.read_iops, ..Rate::default() }, 1.0);
        limit.cut(later, "db");
        let low = limit.rate().read_iops;
        limit.raise(1.0);
        assert!(low < START.read_iops && limit.rate().read_iops > low);
    }

    #[test]
    fn a_reader_at_its_limit_does_not_shield_a_writer() {
        for (read_iops, writers_share) in [(START.read_iops, 0.9), (FLOOR.read_iops, 0.5)] {
            let mut limit = Limit::new(Protection::Balanced, Rate { read_iops, ..START });
            limit.account(Time::ZERO, Rate { read_iops, ..WRITER.times(writers_share) }, 1.0);
            limit.cut(Time::ZERO, "db");
            assert!(limit.rate().write_bytes_per_s < START.write_bytes_per_s, "{read_iops}");
        }
    }

    #[test]
    fn the_next_tasks_limit_grows_quickly_unless_there_was_a_stall() {
        let growth = |stall_s| {
            let mut limit = Limit::new(Protection::Balanced, START);
            limit.account(Time::ZERO, WRITER, 1.0);
            limit.note_stall(stall_s);
            limit.cut(Time::ZERO, "db");
            let low = limit.rate().write_bytes_per_s;
            limit.forget_cuts();
            limit.raise(1.0);
            limit.rate().write_bytes_per_s / low
        };
        assert_eq!([0.0, 0.25].map(growth), [2.0, 1.0]);
    }

    #[test]
    fn a_cut_takes_back_what_the_other_dimension_has_grown() {
        let mut limit = Limit::new(Protection::Balanced, Rate { write_iops: 40_000.0, ..START });
        limit.account(Time::ZERO, Rate { write_iops: 3_000.0, ..WRITER }, 1.0);
        limit.cut(Time::ZERO, "db");
        assert_eq!(limit.rate().write_iops, 6_000.0);
    }

    #[test]
    fn a_limit_stays_low_for_a_hundred_times_the_stall_that_cut_it() {
        let mut limit = after_a_writers_stall();
        let low = limit.rate();
        let grows_at = (1..60).find(|second| {
            limit.account(Time::from_millis(second * 1_000), WRITER, 1.0);
            limit.raise(1.0);
            limit.rate() != low
        });
        assert_eq!(grows_at, Some(25));
    }
}
