//! How a supervisor ends its task: it asks the processes to end, and kills the rest after a grace period.
//!
//! The supervisors of processes and of Docker containers both decide by this.

use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The supervisor's own reasons to end a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndCause {
    /// The task exceeded its time limit.
    Overdue,
    /// The health check failed too often.
    Unhealthy,
    /// A rank of the task's gang called `MPI_Abort`.
    Aborted { rank: u32, code: i32 },
}

/// The end of a task, from the first request on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    /// The end of the grace period. `None`: nobody has asked for the end.
    deadline: Option<Time>,
    /// No grace period lasts beyond the task's time limit.
    time_limit: Option<Time>,
    is_over: bool,
    is_forced: bool,
    cause: Option<EndCause>,
}

impl Ending {
    /// The task has started now, and may run for at most this long.
    pub fn note_start(&mut self, now: Time, max_completion_ms: Option<u64>) {
        self.time_limit = max_completion_ms.map(|ms| now + Duration::from_millis(ms));
    }

    /// When the supervisor has to request the end, unless somebody has done so.
    #[must_use]
    pub const fn time_limit(&self) -> Option<Time> {
        if self.is_requested() { None } else { self.time_limit }
    }

    /// Requests the end, for the supervisor's own `cause` or for the agent. Returns whether this is the
    /// first request: the processes must be asked to end. A later one can only shorten the grace period.
    pub fn request(&mut self, now: Time, grace: Duration, cause: Option<EndCause>) -> bool {
        let is_first = self.deadline.is_none();
        if is_first {
            self.cause = cause;
        }
        // A task that ran for too long gets no more time.
        let grace = if cause == Some(EndCause::Overdue) { Duration::ZERO } else { grace };
        let deadline = self.time_limit.into_iter().fold(now + grace, Time::min);
        self.deadline = Some(self.deadline.map_or(deadline, |earlier| earlier.min(deadline)));
        is_first
    }

    /// Ends the grace period. `remain`: processes still run, and are killed now.
    pub const fn force(&mut self, remain: bool) {
        self.is_over = true;
        self.is_forced |= remain;
    }

    /// Whether its processes have time left. Without any they get no SIGTERM: their handlers would be killed halfway,
    /// and could leave a broken checkpoint, or report the kill of a child as the task's own failure.
    #[must_use]
    pub fn is_in_grace(&self, now: Time) -> bool {
        self.deadline().is_some_and(|deadline| now < deadline)
    }

    /// Whether somebody has requested the end.
    #[must_use]
    pub const fn is_requested(&self) -> bool {
        self.deadline.is_some()
    }

    /// The end of the grace period, until [`Self::force`].
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.deadline.filter(|_| !self.is_over)
    }

    /// Whether processes were killed at the end of the grace period.
    #[must_use]
    pub const fn is_forced(&self) -> bool {
        self.is_forced
    }

    /// The supervisor's own reason, if the first request was its own.
    #[must_use]
    pub const fn cause(&self) -> Option<EndCause> {
        self.cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_later_request_only_shortens_the_grace_period() {
        let (start, mut ending) = (Time::ZERO + SECOND, Ending::default());
        assert!(!ending.is_requested() && ending.deadline().is_none());
        assert!(ending.request(start, SECOND * 5, Some(EndCause::Unhealthy)));
        assert!(!ending.request(start + SECOND, SECOND * 60, None));
        assert_eq!(ending.deadline(), Some(start + SECOND * 5));
        assert!(!ending.request(start + SECOND, Duration::ZERO, None));
        assert_eq!(ending.deadline(), Some(start + SECOND));
        ending.force(true);
        assert_eq!((ending.deadline(), ending.is_forced()), (None, true));
        assert_eq!(ending.cause(), Some(EndCause::Unhealthy));
    }

    #[test]
    fn a_grace_period_ends_at_the_time_limit() {
        let mut ending = Ending::default();
        ending.note_start(Time::ZERO + SECOND, Some(4_000));
        ending.request(Time::ZERO + SECOND * 2, SECOND * 60, None);
        assert_eq!(ending.deadline(), Some(Time::ZERO + SECOND * 5));
    }

    #[test]
    fn an_overdue_task_has_no_grace_period() {
        let mut ending = Ending::default();
        ending.request(Time::ZERO, SECOND, Some(EndCause::Overdue));
        assert_eq!(ending.deadline(), Some(Time::ZERO));
    }
}
