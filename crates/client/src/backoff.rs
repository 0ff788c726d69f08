//! Pauses between attempts to subscribe again after the stream has broken.

use std::time::Duration;

const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The next leader is found this late.
const LAST_PAUSE: Duration = Duration::from_secs(1);

/// The pause doubles with each attempt, and is short again after a session that lasted.
#[derive(Debug)]
pub(crate) struct Backoff {
    pause: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Backoff { pause: FIRST_PAUSE }
    }
}

impl Backoff {
    /// The pause after a session that lasted this long.
    pub(crate) fn after(&mut self, session: Duration) -> Duration {
        self.pause =
            if session > LAST_PAUSE { FIRST_PAUSE } else { LAST_PAUSE.min(self.pause * 2) };
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_a_bound_and_begin_anew() {
        let mut backoff = Backoff::default();
        let pauses = [0; 4].map(|_| backoff.after(Duration::ZERO).as_millis());
        assert_eq!(pauses, [500, 1000, 1000, 1000]);
        assert_eq!(backoff.after(Duration::from_secs(60)), FIRST_PAUSE);
    }
}
