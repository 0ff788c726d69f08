//! Whether a task that has ended starts again, and after which pause.

use std::time::Duration;

/// The first pause between the starts of a task that ends soon. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(60);
/// A task that has run for so long starts again at once.
const SETTLED: Duration = Duration::from_secs(60);

/// When a task starts again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Whatever its end, for ever.
    pub always: bool,
    /// Otherwise, after this many failures.
    pub retries: u32,
}

/// How a task has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Succeeded,
    Failed,
    /// The task did not cause it: its node was lost or drained, or its resources were taken back.
    Displaced,
    /// Somebody has ended it, or it can never start.
    Stopped,
}

/// The starts of one task.
#[derive(Clone, Debug)]
pub struct Restarts {
    rule: Rule,
    failures: u32,
    next_pause: Duration,
}

impl Restarts {
    /// `failures`: how many the rule has counted before.
    #[must_use]
    pub const fn new(rule: Rule, failures: u32) -> Self {
        Self { rule, failures, next_pause: FIRST_PAUSE }
    }

    /// How many failures the rule has counted.
    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// The pause before the next start; `None`: there is none. `ran`: from its start to its end.
    pub fn after(&mut self, end: End, ran: Duration) -> Option<Duration> {
        let starts_again = match end {
            End::Stopped => false,
            End::Displaced => true,
            End::Succeeded => self.rule.always,
            End::Failed if self.rule.always => true,
            End::Failed => {
                self.failures = self.failures.saturating_add(1);
                self.failures <= self.rule.retries
            }
        };
        starts_again.then(|| self.pause(ran))
    }

    fn pause(&mut self, ran: Duration) -> Duration {
        if ran >= SETTLED {
            self.next_pause = FIRST_PAUSE;
            return Duration::ZERO;
        }
        let pause = self.next_pause;
        self.next_pause = LAST_PAUSE.min(pause * 2);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SERVICE: Rule = Rule { always: true, retries: 0 };

    #[test]
    fn pauses_grow_to_a_bound_and_end_when_the_task_lasts() {
        let mut restarts = Restarts::new(SERVICE, 0);
        let mut pause = |ran| restarts.after(End::Failed, Duration::from_secs(ran));
        let pauses: Vec<_> = (0..8).filter_map(|_| pause(0)).map(|it| it.as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(pause(60), Some(Duration::ZERO));
        assert_eq!(pause(1), Some(FIRST_PAUSE));
    }

    #[test]
    fn only_the_task_s_own_failures_count() {
        let mut restarts = Restarts::new(Rule { always: false, retries: 1 }, 0);
        let mut goes_on = |end| restarts.after(end, SETTLED).is_some();
        assert!(goes_on(End::Displaced) && goes_on(End::Failed) && goes_on(End::Displaced));
        assert!(!goes_on(End::Failed) && !goes_on(End::Succeeded));
        assert_eq!(restarts.failures(), 2);
        let mut later = Restarts::new(Rule { always: false, retries: 1 }, 1);
        assert_eq!(later.after(End::Failed, SETTLED), None, "failures before count too");
    }

    proptest! {
        #[test]
        fn a_stop_is_obeyed_and_pauses_are_bounded(
            always: bool, retries in 0_u32..9, ends in proptest::collection::vec((0..4, 0_u64..90), 1..99),
        ) {
            let mut restarts = Restarts::new(Rule { always, retries }, 0);
            let mut failures = 0;
            for (end, ran) in ends {
                let end = [End::Succeeded, End::Failed, End::Displaced, End::Stopped][end as usize];
                let pause = restarts.after(end, Duration::from_secs(ran));
                failures += u32::from(end == End::Failed);
                prop_assert!(pause.is_none_or(|pause| pause <= LAST_PAUSE));
                let expected = match end {
                    End::Succeeded => always,
                    End::Failed => always || failures <= retries,
                    End::Displaced => true,
                    End::Stopped => false,
                };
                prop_assert_eq!(pause.is_some(), expected);
            }
        }
    }
}
