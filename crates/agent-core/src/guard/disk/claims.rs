//! Which owners count as users of a disk, also while they pause.
//!
//! A database must be protected from its first request after a quiet night. A package upgrade must not slow
//! lent work for hours. So a claim lasts the longer, the longer its owner was busy.

use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A claim lasts for this many seconds, times the square of the busy seconds: 4 minutes after 5 s.
const LIFETIME_FACTOR: f64 = 10.0;
const MIN_LIFETIME: Duration = Duration::from_secs(15);
const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// A claim ends when its owner has been gone for this long. A service that restarts is back sooner.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Further owners get no claim. The limit holds for the others anyway.
const MAX_CLAIMS: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Claim {
    busy_s: f64,
    until: Time,
    /// When its owner was last known to exist.
    present: Time,
}

/// A claim in the state file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedClaim {
    owner: String,
    busy_s: f64,
    left_s: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    by_owner: BTreeMap<String, Claim>,
    /// Those who were busy in the last window.
    busy: BTreeSet<String>,
}

impl Claims {
    pub(super) fn restore(now: Time, saved: &[SavedClaim]) -> Self {
        let claims = saved.iter().take(MAX_CLAIMS).map(|saved| {
            let until = now + MAX_LIFETIME.min(Duration::from_secs(saved.left_s.into()));
            (saved.owner.clone(), Claim { busy_s: saved.busy_s, until, present: now })
        });
        Self { by_owner: claims.collect(), busy: BTreeSet::new() }
    }

    pub(super) fn save(&self, now: Time) -> Vec<SavedClaim> {
        let saved = self.by_owner.iter().map(|(owner, claim)| SavedClaim {
            owner: owner.clone(),
            busy_s: claim.busy_s,
            left_s: claim.until.since(now).as_secs() as u32,
        });
        saved.collect()
    }

    /// Takes a window of this length. An owner's first busy one earns nothing: the start of a program from a cold cache
    /// would count as seconds of work, and a few such bursts would limit lent work for hours.
    pub(super) fn observe<'a>(
        &mut self,
        now: Time,
        seconds: f64,
        busy: impl Iterator<Item = &'a str>,
        harmed: Option<&str>,
    ) {
        let busy: BTreeSet<_> = busy.map(str::to_owned).collect();
        for owner in busy.iter().filter(|owner| harmed != Some(owner.as_str())) {
            if self.busy.contains(owner) {
                self.renew(now, owner, seconds);
            } else if self.by_owner.contains_key(owner) {
                self.renew(now, owner, 0.0);
            }
        }
        if let Some(owner) = harmed {
            self.renew(now, owner, seconds);
        }
        self.busy = busy;
    }

    /// The owner was busy, or harmed, for so many seconds.
    fn renew(&mut self, now: Time, owner: &str, seconds: f64) {
        if self.by_owner.len() >= MAX_CLAIMS && !self.by_owner.contains_key(owner) {
            return;
        }
        let busy_s = self.by_owner.get(owner).map_or(0.0, |claim| claim.busy_s) + seconds;
        let lifetime_s = (LIFETIME_FACTOR * busy_s * busy_s).min(MAX_LIFETIME.as_secs_f64());
        let until = now + Duration::from_secs_f64(lifetime_s).max(MIN_LIFETIME);
        self.by_owner.insert(owner.to_owned(), Claim { busy_s, until, present: now });
    }

    pub(super) fn expire(&mut self, now: Time, exists: impl Fn(&str) -> bool) {
        self.by_owner.retain(|owner, claim| {
            if exists(owner) {
                claim.present = now;
            }
            now < claim.until && now.since(claim.present) < ABSENCE_TIMEOUT
        });
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = &str> {
        self.by_owner.keys().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_bursts_earn_no_claim() {
        let mut claims = Claims::default();
        for busy in [&["cron", "db"][..], &["db"], &["cron"], &[], &["cron"]] {
            claims.observe(Time::ZERO, 5.0, busy.iter().copied(), None);
        }
        assert_eq!(claims.owners().collect::<Vec<_>>(), ["db"]);
    }

    #[test]
    fn a_claim_lasts_by_its_owners_work_and_over_a_restart() {
        let mut claims = Claims::default();
        for (owner, busy_s) in [("apt", 5.0), ("db", 600.0), ("stopped", 600.0)] {
            claims.renew(Time::ZERO, owner, busy_s);
        }
        let mut claims = Claims::restore(Time::ZERO, &claims.save(Time::ZERO));
        let left = [20, 60, 11 * 3_600, 12 * 3_600].map(|second| {
            claims.expire(Time::from_millis(second * 1_000), |owner| owner != "stopped");
            claims.owners().collect::<Vec<_>>().join(" ")
        });
        assert_eq!(left, ["apt db stopped", "apt db", "db", ""]);
    }
}
