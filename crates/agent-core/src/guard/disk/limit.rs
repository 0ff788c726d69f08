//! The rate that lent tasks may use on a disk: how it falls and grows, and how far they are above it.

use super::{Decision, MAX_FREEZE};
use crate::guard::Protection;
use headroom_allocator_core::time::Time;
use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;
/// No limit is lower: a task must be able to load its libraries, and to exit.
pub const FLOOR: Rate = Rate { bytes_per_s: 8.0 * MIB, iops: 100.0 };
/// The first limit. An SSD hardly notices it, and on a hard disk one or two cuts follow.
const START: Rate = Rate { bytes_per_s: 32.0 * MIB, iops: 1_000.0 };
/// The kernel's throttle works in slices, so a window can be above the limit by this factor.
pub(super) const TOLERANCE: f64 = 1.5;
/// A limit binds when lent tasks use this share of it.
const BINDING_SHARE: f64 = 0.6;
/// A cut leaves this share of the measured use.
const CUT_FACTOR: f64 = 0.7;
/// Time that a cut needs to show in the owners' latencies.
const CUT_INTERVAL: Duration = Duration::from_millis(700);
/// After this time without harm, the limit is a precaution again.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(60);
/// A limit that does not bind returns to [`START`] with this time constant: what was harmless long ago
/// says little about the next burst.
const DECAY_S: f64 = 30.0;
/// Time constant of the measured use.
const AVERAGE_S: f64 = 0.5;
/// Lent tasks may be this many seconds of their limit ahead of it before they are frozen.
const BURST_S: f64 = 0.25;

/// Bandwidth and requests of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rate {
    pub bytes_per_s: f64,
    pub iops: f64,
}

impl Rate {
    /// The larger of the two shares.
    #[must_use]
    pub fn share_of(self, limit: Self) -> f64 {
        (self.bytes_per_s / limit.bytes_per_s).max(self.iops / limit.iops)
    }
}

/// The harm that the limit answers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause<Owner> {
    pub(super) owner: Owner,
    pub(super) since: Time,
    last_cut: Time,
}

/// The limit on bandwidth, or on requests.
#[derive(Clone, Copy, Debug)]
struct Dimension {
    limit: f64,
    used: f64,
    floor: f64,
    start: f64,
    last_cut: Option<Time>,
}

impl Dimension {
    const fn new(floor: f64, start: f64) -> Self {
        Self { limit: start, used: 0.0, floor, start, last_cut: None }
    }

    fn share(&self) -> f64 {
        self.used / self.limit
    }

    /// It grows slowly after a cut, since the harmful rate is near.
    fn raise(&mut self, now: Time, seconds: f64, acceleration: f64) {
        let calm_s = self.last_cut.map_or(f64::MAX, |cut| now.since(cut).as_secs_f64());
        let growth = (acceleration * (1.0 + calm_s)).min(1.0);
        if self.share() >= BINDING_SHARE {
            self.limit *= (1.0 + growth).powf(seconds.min(1.0));
        } else {
            let resting = self.start.max(self.used / BINDING_SHARE);
            self.limit += (resting - self.limit) * (seconds / DECAY_S).min(1.0);
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Limit<Owner> {
    /// Bandwidth and requests.
    dimensions: [Dimension; 2],
    pub(super) cause: Option<Cause<Owner>>,
    /// What lent tasks have used above the limit, in seconds of it.
    overdraft_s: f64,
    /// After a cut, the growth in a second rises by this much each second.
    acceleration: f64,
}

impl<Owner: Copy> Limit<Owner> {
    pub(super) fn new(protection: Protection) -> Self {
        let acceleration = if protection == Protection::Strict { 0.02 } else { 0.08 };
        let bandwidth = Dimension::new(FLOOR.bytes_per_s, START.bytes_per_s);
        let dimensions = [bandwidth, Dimension::new(FLOOR.iops, START.iops)];
        Self { dimensions, cause: None, overdraft_s: 0.0, acceleration }
    }

    pub(super) const fn rate(&self) -> Rate {
        Rate { bytes_per_s: self.dimensions[0].limit, iops: self.dimensions[1].limit }
    }

    /// Notes the use during a window, and the decision that held in it.
    pub(super) fn account(&mut self, used: Rate, seconds: f64, decision: Decision) {
        let weight = (seconds / AVERAGE_S).min(1.0);
        for (dimension, used) in self.dimensions.iter_mut().zip([used.bytes_per_s, used.iops]) {
            dimension.used += (used - dimension.used) * weight;
        }
        let share = decision.limit.map_or(0.0, |limit| used.share_of(limit));
        let allowed = if decision.throttle && !decision.freeze { TOLERANCE } else { 1.0 };
        let overdraft_s = self.overdraft_s + (share - allowed) * seconds;
        self.overdraft_s = overdraft_s.clamp(0.0, MAX_FREEZE.as_secs_f64());
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        self.overdraft_s > BURST_S
    }

    /// Whether another cut would not slow lent tasks down.
    pub(super) fn is_at_floor(&self) -> bool {
        self.dimensions.iter().any(|it| it.limit <= it.floor && it.share() >= BINDING_SHARE)
    }

    /// Lowers the dimension that is nearer to its limit, or both.
    pub(super) fn cut(&mut self, now: Time, owner: Owner) {
        if self.cause.is_some_and(|cause| now.since(cause.last_cut) < CUT_INTERVAL) {
            return;
        }
        let largest = self.dimensions[0].share().max(self.dimensions[1].share());
        for it in self.dimensions.iter_mut().filter(|it| it.share() >= largest * BINDING_SHARE) {
            it.limit = (it.limit.min(it.used) * CUT_FACTOR).max(it.floor);
            it.last_cut = Some(now);
        }
        let since = self.cause.map_or(now, |cause| cause.since);
        self.cause = Some(Cause { owner, since, last_cut: now });
    }

    /// For a window without harm.
    pub(super) fn raise(&mut self, now: Time, seconds: f64) {
        self.cause = self.cause.filter(|cause| now.since(cause.last_cut) < CAUSE_TIMEOUT);
        self.dimensions.iter_mut().for_each(|it| it.raise(now, seconds, self.acceleration));
    }

    /// The owner is slow without lent work too, so the limit may grow quickly again.
    pub(super) fn acquit(&mut self) {
        self.cause = None;
        self.dimensions.iter_mut().for_each(|it| it.last_cut = None);
    }
}
