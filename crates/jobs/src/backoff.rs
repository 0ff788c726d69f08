//! The pauses of a task that exits soon after its start.

use std::time::Duration;

/// The first pause between its starts. Each further one is twice as long.
pub(crate) const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A task that has run for this long starts again at once.
const SETTLED: Duration = Duration::from_secs(60);
/// After such a failure, a job preempts nobody for this long. Each further one makes that four times as long.
const FIRST_PREEMPTION_BACKOFF: Duration = Duration::from_secs(60);
const MAX_PREEMPTION_BACKOFF: Duration = Duration::from_secs(3_600);

/// The pause before the next start. `last`: the pause before the start that has now `ran` for this long.
pub(crate) fn before_start(last: Duration, ran: Duration) -> Duration {
    if ran >= SETTLED { Duration::ZERO } else { (last * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF) }
}

/// The same for the time in which a job whose task has failed takes only free capacity.
pub(crate) fn before_preemption(last: Duration, ran: Duration) -> Duration {
    if ran >= SETTLED {
        return Duration::ZERO;
    }
    (last * 4).clamp(FIRST_PREEMPTION_BACKOFF, MAX_PREEMPTION_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_pauses(next: fn(Duration, Duration) -> Duration, count: usize) -> Vec<u64> {
        let pauses =
            std::iter::successors(Some(Duration::ZERO), |last| Some(next(*last, Duration::ZERO)));
        pauses.take(count).map(|pause| pause.as_secs()).collect()
    }

    #[test]
    fn pauses_grow_to_a_bound_and_end_when_the_task_lasts() {
        assert_eq!(first_pauses(before_start, 9), [0, 1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(first_pauses(before_preemption, 6), [0, 60, 240, 960, 3_600, 3_600]);
        assert_eq!(before_start(MAX_BACKOFF, SETTLED), Duration::ZERO);
        assert_eq!(before_preemption(MAX_PREEMPTION_BACKOFF, SETTLED), Duration::ZERO);
    }
}
