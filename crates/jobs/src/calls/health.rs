//! Bounds the starts of workers that fail before they take a call, for example because their node has no Python.

use super::{Failure, interruptions::Interruptions};
use headroom_types::time::Time;
use std::time::Duration;

/// Each start goes to another node, if there is one.
const MAX_FAILED_STARTS: u32 = 3;
/// While other workers run, the next starts wait for so long.
const PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Health {
    /// Since a start has last succeeded.
    failed_starts: u32,
    interrupted_starts: Interruptions,
    last: Option<(Time, Failure)>,
}

impl Health {
    pub(super) fn note_start(&mut self) {
        *self = Self::default();
    }

    pub(super) fn note_failed_start(&mut self, now: Time, failure: Failure) {
        if failure.interruption.is_some() {
            self.interrupted_starts.note(now);
        } else {
            self.failed_starts = self.failed_starts.saturating_add(1);
        }
        self.last = Some((now, failure));
    }

    pub(super) fn may_start(&self, now: Time) -> bool {
        if self.interrupted_starts.is_recent(now) {
            return false;
        }
        self.failed_starts < MAX_FAILED_STARTS
            || self.last.as_ref().is_none_or(|(at, _)| now.since(*at) >= PAUSE)
    }

    /// The last failure, if none of the `active` workers is left to run the calls. Later calls get new tries.
    pub(super) fn give_up(&mut self, active: usize) -> Option<Failure> {
        let is_hopeless =
            self.failed_starts >= MAX_FAILED_STARTS || self.interrupted_starts.are_too_many();
        if !is_hopeless || active > 0 {
            return None;
        }
        std::mem::take(self).last.map(|(_, failure)| failure)
    }
}
