//! Limits what lent tasks do on one disk, by the latencies of its owners.
//!
//! Requests in a disk's queue cannot be recalled, and one `fsync` can put a gigabyte there. So a limit
//! holds as soon as an owner is busy on the disk. It grows while busy owners do well, falls below the measured
//! use when one suffers, and stays as it is while they pause.
//!
//! The agent keeps tasks to the limit ([`pace`]). The kernel's throttle backs that up, but can stall an owner
//! whose `fsync` waits for throttled data; then it is switched off.
//! Tasks back off after I/O that the agent could not pace.

mod backoff;
mod claims;
mod limit;
pub mod pace;

pub use limit::{FLOOR, Rate};

use super::{
    HARM_SHOWN, Harm, Protection, Resource,
    latency::{Bucket, LONG_STALL_S, Latency},
};
use backoff::Backoff;
use claims::{Claims, SavedClaim};
use headroom_types::time::Time;
use limit::{Limit, START};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// Maximum number of latencies that one disk follows. The one that was idle longest makes way.
const MAX_LATENCIES: usize = 512;
/// Lent work below this does not disturb a baseline, and is never blamed.
pub const QUIET: Rate = Rate::both_ways(512.0 * 1024.0, 20.0);
/// While the agent paces tasks, the kernel's throttle is this much above the limit. What it held back would come
/// in one burst.
pub const THROTTLE_FACTOR: f64 = 3.0;
/// An owner is busy from this many waits in a second. Daemons that write a log now and then are not.
const BUSY_WAITS_PER_S: f64 = 20.0;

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
pub struct Waits {
    pub owner: String,
    pub kind: WaitKind,
    pub buckets: Vec<Bucket>,
    /// Whether one has begun and not ended.
    pub is_waiting: bool,
}

impl Waits {
    fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.count).sum()
    }

    fn is_busy(&self, seconds: f64) -> bool {
        self.count() >= 5 && self.count() as f64 >= BUSY_WAITS_PER_S * seconds
    }
}

/// What happened on the disk since the last window.
#[derive(Clone, Debug)]
pub struct Window {
    /// The bytes and requests of lent tasks: amounts, not rates.
    pub lent: Rate,
    pub has_lent_tasks: bool,
    /// See [`pace::Pace::take_overshoot`].
    pub has_overshoot: bool,
    /// Owners without waits can be left out.
    pub waits: Vec<Waits>,
}

/// What holds until the next window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Decision {
    /// What lent tasks may use on average.
    pub limit: Option<Rate>,
    /// Whether the kernel's throttle backs it up.
    pub throttle: bool,
    /// Whether lent tasks that use the disk are frozen, to measure the owners without them.
    pub freeze: bool,
    /// Paced tasks are frozen until then.
    pub backoff_until: Time,
}

/// The limit, for operators.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Status<'a> {
    pub bytes_per_s: f64,
    pub iops: f64,
    /// Who suffered last. `None`: the limit is a precaution.
    pub owner: Option<&'a str>,
    pub since: Time,
}

/// What the next agent needs to know about a disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedDisk {
    limit: Rate,
    claims: Vec<SavedClaim>,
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
#[derive(Default)]
struct Verdict<'a> {
    harmed: Option<&'a str>,
    stalled: Option<&'a str>,
    is_busy: bool,
    lacks_baseline: bool,
    is_slow_by_itself: bool,
    /// The longest one among the waits of busy owners.
    outlier: Option<Duration>,
}

/// The controller of one disk. See the module.
#[derive(Clone, Debug)]
pub struct DiskGuard {
    protection: Protection,
    last_window: Time,
    owners: BTreeMap<(String, WaitKind), OwnerState>,
    limit: Limit,
    claims: Claims,
    limited_since: Option<Time>,
    quiet_since: Option<Time>,
    throttle_banned_until: Time,
    /// When busy owners were last measured without lent work.
    last_sample: Time,
    last_pause: Option<Time>,
    is_paused: bool,
    backoff: Backoff,
    decision: Decision,
}

impl DiskGuard {
    #[must_use]
    pub fn new(protection: Protection, now: Time) -> Self {
        Self {
            protection,
            last_window: now,
            owners: BTreeMap::new(),
            limit: Limit::new(protection, START),
            claims: Claims::default(),
            limited_since: None,
            quiet_since: Some(now),
            throttle_banned_until: Time::ZERO,
            last_sample: now,
            last_pause: None,
            is_paused: false,
            backoff: Backoff::default(),
            decision: Decision::default(),
        }
    }

    /// Goes on where an earlier agent stopped. Baselines are measured again.
    #[must_use]
    pub fn restore(protection: Protection, now: Time, saved: &SavedDisk) -> Self {
        Self {
            limit: Limit::new(protection, saved.limit),
            claims: Claims::restore(now, &saved.claims),
            ..Self::new(protection, now)
        }
    }

    /// `None`: no owner uses the disk.
    #[must_use]
    pub fn save(&self, now: Time) -> Option<SavedDisk> {
        self.owners().next()?;
        Some(SavedDisk { limit: self.limit.rate(), claims: self.claims.save(now) })
    }

    /// Those who use the disk, or have done so and pause.
    pub fn owners(&self) -> impl Iterator<Item = &str> {
        self.claims.owners()
    }

    /// Takes the window that ends `now`. `exists`: whether an owner is still on the node.
    pub fn observe(
        &mut self,
        now: Time,
        window: &Window,
        exists: impl Fn(&str) -> bool,
    ) -> Decision {
        let seconds = now.since(self.last_window).as_secs_f64().max(1e-3);
        self.last_window = now;
        let used = window.lent.times(1.0 / seconds);
        let buckets = window.waits.iter().flat_map(|waits| &waits.buckets);
        let longest_s = buckets.map(|bucket| bucket.high_ns).max().unwrap_or(0) as f64 / 1e9;
        // A disk that stalls completes few requests, also of the lent work that stalls it.
        let is_stalled_by_lent =
            longest_s >= LONG_STALL_S && self.is_used_by_lent() && used != Rate::default();
        let is_quiet = used.share_of(QUIET) < 1.0 && !is_stalled_by_lent;
        // A wait that ends in the first quiet window can have begun beside lent work.
        let is_alone = is_quiet && self.quiet_since.is_some();
        self.quiet_since = is_quiet.then(|| self.quiet_since.unwrap_or(now));
        let verdict = self.judge(now, seconds, &window.waits, is_alone);
        if is_alone && verdict.is_busy {
            self.last_sample = now;
        }
        self.limit.account(now, used, seconds);

        self.backoff.observe(now, window.has_overshoot, verdict.outlier);
        if window.has_lent_tasks {
            // A stall that has switched the throttle off will not come again.
            if is_stalled_by_lent && now >= self.throttle_banned_until {
                self.limit.note_stall(longest_s);
            }
            self.adjust(now, seconds, &verdict, used);
        } else {
            // The next tasks do not pay for what happens after the last one has exited.
            self.limit.forget_cuts();
            self.backoff.until = Time::ZERO;
        }
        self.pause(now, &verdict, is_quiet);
        let busy = window.waits.iter().filter(|waits| waits.is_busy(seconds));
        self.claims.observe(now, seconds, busy.map(|waits| &*waits.owner), verdict.harmed);
        self.claims.expire(now, exists);
        if self.owners().next().is_none() {
            self.limit.restart();
        }
        let is_limited = window.has_lent_tasks && self.owners().next().is_some();
        self.limited_since = is_limited.then(|| self.limited_since.unwrap_or(now));
        self.decision = Decision {
            limit: is_limited.then_some(self.limit.rate()),
            throttle: is_limited && now >= self.throttle_banned_until,
            freeze: is_limited && self.is_paused,
            backoff_until: self.backoff.until,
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
    pub fn status(&self) -> Option<Status<'_>> {
        let began = self.limited_since?;
        let cause = self.limit.cause.as_ref();
        let [bytes_per_s, iops] = self.limit.binding_direction();
        Some(Status {
            bytes_per_s,
            iops,
            owner: cause.map(|cause| &*cause.owner),
            since: cause.map_or(began, |cause| cause.since.max(began)),
        })
    }

    /// Of owners with a baseline. The caller knows the name of the disk.
    pub fn harms(&self, now: Time) -> impl Iterator<Item = Harm> {
        self.owners.iter().filter_map(move |((owner, kind), state)| {
            state.shared.filter(|at| now.since(*at) < HARM_SHOWN)?;
            let (percentile, values) = state.latency.harm(self.protection)?;
            let kind = if *kind == WaitKind::Fsync { "fsync" } else { "request" };
            let harm = Harm::new(Resource::Disk, format!("{kind}_p{percentile:.0}_ms"), values);
            Some(Harm { owner: owner.clone(), ..harm })
        })
    }

    fn judge<'a>(
        &mut self,
        now: Time,
        seconds: f64,
        all: &'a [Waits],
        is_alone: bool,
    ) -> Verdict<'a> {
        let protection = self.protection;
        let busy_latencies = all.iter().filter(|waits| waits.is_busy(seconds)).count();
        let mut verdict = Verdict::default();
        for waits in all {
            let state = self.owner((waits.owner.clone(), waits.kind), now);
            let count = waits.count();
            state.latency.count(count, seconds, busy_latencies);
            let is_busy = waits.is_busy(seconds);
            let is_blocked = waits.is_waiting && count == 0;
            state.blocked_since = is_blocked.then(|| state.blocked_since.unwrap_or(now));
            if state.blocked_since.is_some_and(|since| now.since(since) >= STALL_TIMEOUT) {
                verdict.stalled = Some(&waits.owner);
            }
            if is_alone {
                verdict.is_slow_by_itself |= state.latency.learn(&waits.buckets, protection);
            } else {
                state.latency.add_recent(&waits.buckets);
                state.shared = Some(now);
                // Nobody queues behind an owner that writes now and then.
                if state.latency.events_per_s() >= BUSY_WAITS_PER_S {
                    let outlier = state.latency.outlier(&waits.buckets, protection);
                    verdict.outlier = verdict.outlier.max(outlier);
                }
                if state.latency.judge(&waits.buckets, protection) {
                    verdict.harmed = Some(&waits.owner);
                }
            }
            verdict.is_busy |= is_busy;
            verdict.lacks_baseline |= is_busy && !state.latency.has_baseline();
        }
        verdict
    }

    fn owner(&mut self, key: (String, WaitKind), now: Time) -> &mut OwnerState {
        if self.owners.len() >= MAX_LATENCIES && !self.owners.contains_key(&key) {
            let idlest = self.owners.iter().min_by_key(|(_, state)| state.seen);
            if let Some(idlest) = idlest.map(|(key, _)| key.clone()) {
                self.owners.remove(&idlest);
            }
        }
        let state = self.owners.entry(key).or_default();
        state.seen = now;
        state
    }

    fn adjust(&mut self, now: Time, seconds: f64, verdict: &Verdict<'_>, used: Rate) {
        let share = used.share_of(self.limit.rate());
        let is_held_back = self.decision.throttle && (0.5..1.5 * THROTTLE_FACTOR).contains(&share);
        if verdict.stalled.is_some() && is_held_back {
            self.throttle_banned_until = now + THROTTLE_BAN;
        }
        let stalled = verdict.stalled.filter(|_| self.is_used_by_lent());
        match verdict.harmed.or(stalled) {
            Some(owner) => self.limit.cut(now, owner),
            None if verdict.is_slow_by_itself && self.is_paused => self.limit.acquit(),
            // Owners that pause say nothing about a higher rate.
            None if !verdict.is_busy || verdict.lacks_baseline => {}
            None => self.limit.raise(seconds),
        }
    }

    /// Begins or ends a pause of lent work, in which the owners' baselines are measured.
    fn pause(&mut self, now: Time, verdict: &Verdict<'_>, is_quiet: bool) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_cuts_the_limit_only_while_lent_tasks_exist() {
        let limit_after_a_stall = |has_lent_tasks| {
            let stall = Bucket { low_ns: 900_000_000, high_ns: 1_000_000_000, count: 20 };
            let owner = "db".to_owned();
            let waits =
                Waits { owner, kind: WaitKind::Fsync, buckets: vec![stall], is_waiting: false };
            let window =
                Window { lent: START, has_lent_tasks, has_overshoot: false, waits: vec![waits] };
            let mut guard = DiskGuard::new(Protection::Balanced, Time::ZERO);
            guard.observe(Time::from_millis(1_000), &window, |_| true);
            guard.limit.rate()
        };
        assert_eq!(limit_after_a_stall(false), START);
        assert_ne!(limit_after_a_stall(true), START);
    }
}
