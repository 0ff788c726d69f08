//! How long something has held without a break.

use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(crate) struct Spell {
    since: Option<Instant>,
}

impl Spell {
    pub(crate) fn last(&mut self, holds: bool) -> Duration {
        self.since = holds.then(|| self.since.unwrap_or_else(Instant::now));
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(crate) fn holds(&self) -> bool {
        self.since.is_some()
    }
}
