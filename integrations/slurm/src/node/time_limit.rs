//! When a job or step gets its warning, SIGTERM and SIGKILL. Time for which it was frozen does not count.

use crate::spec::{KILL_WAIT_S, Warning};
use std::time::Duration;

/// The process that counts is frozen with the job, so a tick that comes much later than this means a freeze.
const TICK: Duration = Duration::from_millis(100);
const MAX_COUNTED: Duration = Duration::from_millis(200);
/// A warning that is due at the start would kill a program before it has a handler. Slurm checks limits this often.
const OVERDUE_WARNING: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Warn(Warning),
    Terminate,
    Kill,
}

#[derive(Debug, Default)]
pub(super) struct TimeLimit {
    used: Duration,
    /// The next one last.
    events: Vec<(Duration, Event)>,
    /// That of a job without a limit.
    spare_warning: Option<Event>,
    has_expired: bool,
}

impl TimeLimit {
    /// `limit_min`: 0 for none.
    pub(super) fn new(limit_min: u32, warning: Option<Warning>) -> Self {
        let limit = Duration::from_secs(u64::from(limit_min) * 60);
        let warning = warning.map(|it| {
            let due = limit.saturating_sub(Duration::from_secs(it.before_limit_s.into()));
            (if due.is_zero() { OVERDUE_WARNING } else { due }, Event::Warn(it))
        });
        let events =
            [(limit + Duration::from_secs(KILL_WAIT_S), Event::Kill), (limit, Event::Terminate)];
        Self {
            events: events.into_iter().chain(warning).filter(|_| limit_min > 0).collect(),
            spare_warning: warning.filter(|_| limit_min == 0).map(|(_, event)| event),
            ..Self::default()
        }
    }

    /// The pause before the next call of [`Self::advance`].
    pub(super) const fn tick(&self) -> Duration {
        if self.events.is_empty() { Duration::from_secs(1) } else { TICK }
    }

    pub(super) const fn has_expired(&self) -> bool {
        self.has_expired
    }

    /// The warning comes now, unless it has come already.
    pub(super) fn warn_now(&mut self) {
        let planned = self.events.pop_if(|(_, event)| matches!(event, Event::Warn(_)));
        let warning = planned.map(|(_, event)| event).or(self.spare_warning.take());
        self.events.extend(warning.map(|event| (self.used, event)));
    }

    /// SIGTERM comes now, for another reason.
    pub(super) fn terminate_early(&mut self) {
        self.events = vec![(self.used + Duration::from_secs(KILL_WAIT_S), Event::Kill)];
    }

    pub(super) fn advance(&mut self, elapsed: Duration) -> Option<Event> {
        self.used += elapsed.min(MAX_COUNTED);
        let (_, event) = self.events.pop_if(|(at, _)| *at <= self.used)?;
        self.has_expired |= event == Event::Terminate;
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_order_and_a_freeze_delays_them() {
        let warning = Warning { signal: 10, before_limit_s: 20, is_for_batch: false };
        let mut limit = TimeLimit::new(1, Some(warning));
        assert_eq!(limit.advance(Duration::from_secs(3_600)), None, "it was frozen for an hour");
        let events: Vec<_> =
            (3..2_000).filter_map(|tenths| Some((tenths, limit.advance(TICK)?))).collect();
        assert_eq!(
            events,
            [(400, Event::Warn(warning)), (600, Event::Terminate), (900, Event::Kill)]
        );
        assert!(limit.has_expired());
        let mut overdue = TimeLimit::new(1, Some(Warning { before_limit_s: 90, ..warning }));
        assert_eq!((1..2_000).find(|_| overdue.advance(TICK).is_some()), Some(300));
        assert_eq!(TimeLimit::new(0, Some(warning)).advance(TICK), None);
        for mut drained in [0, 60].map(|minutes| TimeLimit::new(minutes, Some(warning))) {
            let events = [(); 2].map(|()| {
                drained.warn_now();
                drained.advance(TICK)
            });
            assert_eq!(events, [Some(Event::Warn(warning)), None]);
        }
    }
}
