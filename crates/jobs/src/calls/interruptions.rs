//! Bounds how often the cluster may interrupt a call, or the start of a pool's workers.

use headroom_types::time::Time;
use std::time::Duration;

pub(super) const MAX_INTERRUPTIONS: u32 = 50;
/// Interruptions within this time count as one, because one full disk stops every worker of its node in turn.
pub(super) const INTERRUPTION_WINDOW: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Interruptions {
    count: u32,
    last_counted: Option<Time>,
}

impl Interruptions {
    pub(super) fn note(&mut self, now: Time) {
        if !self.is_recent(now) {
            self.count = self.count.saturating_add(1);
            self.last_counted = Some(now);
        }
    }

    pub(super) fn is_recent(&self, now: Time) -> bool {
        self.last_counted.is_some_and(|at| now.since(at) < INTERRUPTION_WINDOW)
    }

    pub(super) const fn are_too_many(&self) -> bool {
        self.count > MAX_INTERRUPTIONS
    }
}
