//! Limits what lent tasks do on one disk, by the latencies of its owners.
//!
//! Requests in a disk's queue cannot be recalled, and one `fsync` can put a gigabyte there. So a limit
//! holds as soon as an owner is busy on the disk. It doubles each second in which it binds, falls below
//! the measured use when an owner suffers, and goes when the owners are idle.
//!
//! The kernel's throttle misses some I/O: metadata, and writeback on cgroup v1. It can also stall an owner
//! whose `fsync` waits for throttled data; then it is switched off. In both cases the tasks that use the
//! disk are frozen until their average is within the limit.

pub mod dirty;
mod limit;

pub use limit::{FLOOR, Rate};

use super::{
    HARM_SHOWN, Harm, Protection, Resource,
    latency::{Bucket, Latency},
};
use headroom_allocator_core::time::Time;
use limit::Limit;
use std::{collections::BTreeMap, time::Duration};

/// Maximum number of latencies that one disk follows. The one that was idle longest makes way.
const MAX_LATENCIES: usize = 512;
/// Lent work below this does not disturb a baseline, and is never blamed.
pub const QUIET: Rate = Rate { bytes_per_s: 512.0 * 1024.0, iops: 20.0 };
/// An owner is busy from this many waits in a second. Daemons that write a log now and then are not.
const BUSY_WAITS_PER_S: f64 = 20.0;
/// How long the limit outlasts a busy owner, and one that suffered.
const BUSY_HOLD: Duration = Duration::from_secs(5);
const HARM_HOLD: Duration = Duration::from_secs(15);
/// An owner that is blocked for this long, while lent work keeps to its limit, waits for the throttle.
const STALL_TIMEOUT: Duration = Duration::from_millis(400);
/// How long the throttle then stays off.
const THROTTLE_BAN: Duration = Duration::from_secs(120);
/// A pause measures the owners without lent work for this long, after its I/O has drained.
const PAUSE_SAMPLE: Duration = Duration::from_secs(1);
/// No freeze lasts longer, so that signals and health checks of lent tasks get through.
pub const MAX_FREEZE: Duration = Duration::from_secs(4);
/// Time between pauses beside busy owners; and while they suffer at the floor, or have no baseline.
const PAUSE_INTERVAL: Duration = Duration::from_secs(60);
const URGENT_PAUSE_INTERVAL: Duration = Duration::from_secs(15);

/// What an owner waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitKind {
    /// Reads and synchronous writes.
    Request,
    Fsync,
}

/// The waits of one owner that ended in a window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waits<Owner> {
    pub owner: Owner,
    pub kind: WaitKind,
    pub buckets: Vec<Bucket>,
    /// Whether one has begun and not ended.
    pub is_waiting: bool,
}

/// What happened on the disk since the last window.
#[derive(Clone, Debug)]
pub struct Window<Owner> {
    pub lent_bytes: u64,
    pub lent_requests: u64,
    pub has_lent_tasks: bool,
    /// Owners without waits can be left out.
    pub waits: Vec<Waits<Owner>>,
}

/// What holds until the next window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Decision {
    /// What lent tasks may use on average.
    pub limit: Option<Rate>,
    /// Whether the kernel's throttle enforces it.
    pub throttle: bool,
    /// Whether lent tasks that use the disk are frozen.
    pub freeze: bool,
}

/// The limit, for operators.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Status<Owner> {
    pub rate: Rate,
    /// Who suffered last. `None`: the limit is a precaution.
    pub owner: Option<Owner>,
    pub since: Time,
    pub frozen_share: f64,
}

#[derive(Clone, Debug, Default)]
struct OwnerState {
    latency: Latency,
    seen: Time,
    /// When it last waited beside lent work.
    shared: Option<Time>,
    blocked_since: Option<Time>,
}

/// What the owners' waits of a window mean.
struct Verdict<Owner> {
    harmed: Option<Owner>,
    stalled: Option<Owner>,
    is_busy: bool,
    lacks_baseline: bool,
    is_slow_by_itself: bool,
}

/// The controller of one disk. See the module.
#[derive(Clone, Debug)]
pub struct DiskGuard<Owner> {
    protection: Protection,
    last_window: Time,
    owners: BTreeMap<(Owner, WaitKind), OwnerState>,
    limit: Limit<Owner>,
    /// The limit holds from the first of these times to the second.
    active: Option<(Time, Time)>,
    quiet_since: Option<Time>,
    throttle_banned_until: Time,
    /// When busy owners were last measured without lent work.
    last_sample: Time,
    last_pause: Option<Time>,
    is_paused: bool,
    decision: Decision,
    frozen_share: f64,
}

impl<Owner: Copy + Ord> DiskGuard<Owner> {
    #[must_use]
    pub fn new(protection: Protection, now: Time) -> Self {
        Self {
            protection,
            last_window: now,
            owners: BTreeMap::new(),
            limit: Limit::new(protection),
            active: None,
            quiet_since: Some(now),
            throttle_banned_until: Time::ZERO,
            last_sample: now,
            last_pause: None,
            is_paused: false,
            decision: Decision::default(),
            frozen_share: 0.0,
        }
    }

    /// Takes the window that ends `now`.
    pub fn observe(&mut self, now: Time, window: &Window<Owner>) -> Decision {
        let seconds = now.since(self.last_window).as_secs_f64().max(1e-3);
        self.last_window = now;
        let (bytes, requests) = (window.lent_bytes as f64, window.lent_requests as f64);
        let used = Rate { bytes_per_s: bytes / seconds, iops: requests / seconds };
        let is_quiet = used.share_of(QUIET) < 1.0;
        // A wait that ends in the first quiet window can have begun beside lent work.
        let is_alone = is_quiet && self.quiet_since.is_some();
        self.quiet_since = is_quiet.then(|| self.quiet_since.unwrap_or(now));
        let verdict = self.judge(now, seconds, &window.waits, is_alone);
        if is_alone && verdict.is_busy {
            self.last_sample = now;
        }
        self.limit.account(used, seconds, self.decision);
        let frozen = f64::from(u8::from(self.decision.freeze));
        self.frozen_share += (frozen - self.frozen_share) * (seconds / 5.0).min(1.0);
        self.adjust(now, seconds, &verdict, used);
        self.pause(now, &verdict, is_quiet);
        let is_limited = window.has_lent_tasks && self.active.is_some();
        self.decision = Decision {
            limit: is_limited.then_some(self.limit.rate()),
            throttle: is_limited && now >= self.throttle_banned_until,
            freeze: is_limited && (self.is_paused || self.limit.is_overdrawn()),
        };
        self.decision
    }

    /// Whether lent tasks used the disk in the last window.
    #[must_use]
    pub const fn is_used_by_lent(&self) -> bool {
        self.quiet_since.is_none()
    }

    /// `None`: no limit holds.
    #[must_use]
    pub fn status(&self) -> Option<Status<Owner>> {
        let (rate, (began, _)) = self.decision.limit.zip(self.active)?;
        let cause = self.limit.cause;
        let since = cause.map_or(began, |cause| cause.since.max(began));
        let owner = cause.map(|cause| cause.owner);
        Some(Status { rate, owner, since, frozen_share: self.frozen_share })
    }

    /// Of owners with a baseline. The caller knows their names, and that of the disk.
    pub fn harms(&self, now: Time) -> impl Iterator<Item = (Owner, Harm)> {
        self.owners.iter().filter_map(move |((owner, kind), state)| {
            state.shared.filter(|at| now.since(*at) < HARM_SHOWN)?;
            let (percentile, values) = state.latency.harm(self.protection)?;
            let kind = if *kind == WaitKind::Fsync { "fsync" } else { "request" };
            Some((*owner, Harm::new(Resource::Disk, format!("{kind}_p{percentile:.0}_ms"), values)))
        })
    }

    fn judge(
        &mut self,
        now: Time,
        seconds: f64,
        all: &[Waits<Owner>],
        is_alone: bool,
    ) -> Verdict<Owner> {
        let protection = self.protection;
        let mut verdict = Verdict {
            harmed: None,
            stalled: None,
            is_busy: false,
            lacks_baseline: false,
            is_slow_by_itself: false,
        };
        for waits in all {
            let state = self.owner((waits.owner, waits.kind), now);
            let count: u64 = waits.buckets.iter().map(|bucket| bucket.count).sum();
            state.latency.count(count, seconds);
            let is_busy = count >= 5 && count as f64 >= BUSY_WAITS_PER_S * seconds;
            let is_blocked = waits.is_waiting && count == 0;
            state.blocked_since = is_blocked.then(|| state.blocked_since.unwrap_or(now));
            if state.blocked_since.is_some_and(|since| now.since(since) >= STALL_TIMEOUT) {
                verdict.stalled = Some(waits.owner);
            }
            if is_alone {
                verdict.is_slow_by_itself |= state.latency.learn(&waits.buckets, protection);
            } else {
                state.latency.add_recent(&waits.buckets);
                state.shared = Some(now);
                if state.latency.judge(&waits.buckets, protection) {
                    verdict.harmed = Some(waits.owner);
                }
            }
            verdict.is_busy |= is_busy;
            verdict.lacks_baseline |= is_busy && !state.latency.has_baseline();
        }
        verdict
    }

    fn owner(&mut self, key: (Owner, WaitKind), now: Time) -> &mut OwnerState {
        if self.owners.len() >= MAX_LATENCIES && !self.owners.contains_key(&key) {
            let idlest = self.owners.iter().min_by_key(|(_, state)| state.seen);
            if let Some(idlest) = idlest.map(|(key, _)| *key) {
                self.owners.remove(&idlest);
            }
        }
        let state = self.owners.entry(key).or_default();
        state.seen = now;
        state
    }

    fn adjust(&mut self, now: Time, seconds: f64, verdict: &Verdict<Owner>, used: Rate) {
        let share = used.share_of(self.limit.rate());
        let is_held_back = self.decision.throttle && (0.5..limit::TOLERANCE).contains(&share);
        if verdict.stalled.is_some() && is_held_back {
            self.throttle_banned_until = now + THROTTLE_BAN;
        }
        let stalled = verdict.stalled.filter(|_| self.is_used_by_lent());
        let harmed = verdict.harmed.or(stalled);
        match harmed {
            Some(owner) => self.limit.cut(now, owner),
            None if verdict.is_slow_by_itself && self.is_paused => self.limit.acquit(),
            None => self.limit.raise(now, seconds),
        }
        let hold = harmed.map(|_| HARM_HOLD).or(verdict.is_busy.then_some(BUSY_HOLD));
        if let Some(hold) = hold {
            let (began, until) = self.active.unwrap_or((now, now));
            self.active = Some((began, until.max(now + hold)));
        }
        self.active = self.active.filter(|(_, until)| now < *until);
    }

    /// Begins or ends a pause of lent work, in which the owners' baselines are measured.
    fn pause(&mut self, now: Time, verdict: &Verdict<Owner>, is_quiet: bool) {
        let since_pause = self.last_pause.map_or(Duration::MAX, |began| now.since(began));
        if self.is_paused {
            let sampled = self.quiet_since.map_or(Duration::ZERO, |since| now.since(since));
            self.is_paused = sampled < PAUSE_SAMPLE && since_pause < MAX_FREEZE;
            return;
        }
        let is_urgent =
            verdict.lacks_baseline || (verdict.harmed.is_some() && self.limit.is_at_floor());
        let is_due =
            verdict.is_busy && since_pause.min(now.since(self.last_sample)) >= PAUSE_INTERVAL;
        if !is_quiet && (is_due || (is_urgent && since_pause >= URGENT_PAUSE_INTERVAL)) {
            (self.is_paused, self.last_pause) = (true, Some(now));
        }
    }
}
