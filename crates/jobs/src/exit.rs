//! What an attempt's exit means for its task. This is the only place that interprets one.

use crate::{
    attempt::{Attempt, Cause},
    spec::TaskSpec,
};
use headroom_allocator_core::tasks::{Reason, TaskState};
use std::time::Duration;

/// The first pause between the starts of a task that exits soon. Each further one is twice as long.
pub(crate) const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A task that has run for this long starts again at once.
const SETTLED: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Succeeded,
    Failed,
    /// Its node could not start it. `is_passing`: the same node may do so later.
    NotStarted {
        is_passing: bool,
    },
    /// Its node was lost or drained, or has taken its resources back.
    Displaced,
    /// It wants to start again from its checkpoint.
    Continues,
    /// Somebody has killed it.
    Killed,
    /// It can never start as it is described, or never finish on these nodes.
    Refused,
}

impl Exit {
    pub(crate) fn of(attempt: &Attempt, spec: &TaskSpec) -> Self {
        use Reason as R;
        let has_run = attempt.exit_code.or(attempt.signal).is_some()
            || attempt.state == TaskState::Lost && attempt.reason != R::StateDirectoryFull
            || matches!(attempt.reason, R::AgentLost | R::AgentRestarted | R::AgentGone);
        let displaced = if spec.no_requeue && has_run { Self::Failed } else { Self::Displaced };
        match (attempt.state, attempt.reason) {
            (TaskState::Finished, _) => Self::Succeeded,
            (TaskState::Error, _) => Self::Refused,
            _ if attempt.continues => Self::Continues,
            (_, R::StateDirectoryFull) if !has_run => Self::NotStarted { is_passing: true },
            // A program that cannot be executed has an exit code, as in a shell.
            (_, R::LaunchFailed) if !has_run => Self::NotStarted {
                is_passing: matches!(attempt.cause, Some(Cause::NoSpace | Cause::InputUnavailable)),
            },
            (TaskState::Lost, _)
            | (_, R::Preempted | R::StateDirectoryFull)
            | (_, R::AgentLost | R::AgentRestarted | R::AgentDraining | R::AgentGone) => displaced,
            (_, R::KilledByOperator | R::KilledByFramework | R::FrameworkRemoved) => Self::Killed,
            _ if spec.requeue_signal.is_some() && attempt.signal == spec.requeue_signal => {
                Self::Displaced
            }
            _ => Self::Failed,
        }
    }
}

/// The pause before the next start. `last`: the pause before the start that has now `ran` for this long.
pub(crate) fn backoff(last: Duration, ran: Duration) -> Duration {
    if ran >= SETTLED { Duration::ZERO } else { (last * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::ids::FrameworkId;

    #[test]
    fn only_the_task_s_own_failures_count() {
        use {Exit as E, Reason as R, TaskState as S};
        let once = TaskSpec { no_requeue: true, requeue_signal: Some(12), ..TaskSpec::default() };
        let not_started = E::NotStarted { is_passing: false };
        for (state, reason, signal, usually, if_once) in [
            (S::Failed, R::MemoryLimit, Some(9), E::Failed, E::Failed),
            (S::Failed, R::CommandFailed, Some(12), E::Failed, E::Displaced),
            (S::Failed, R::LaunchFailed, None, not_started, not_started),
            (S::Killed, R::Preempted, Some(9), E::Displaced, E::Failed),
            (S::Killed, R::Preempted, None, E::Displaced, E::Displaced),
            (S::Lost, R::AgentLost, None, E::Displaced, E::Failed),
            (S::Killed, R::KilledByOperator, Some(15), E::Killed, E::Killed),
            (S::Error, R::InvalidTask, None, E::Refused, E::Refused),
        ] {
            let attempt = Attempt::new("t".into(), FrameworkId::from_number(1), state, 0);
            let attempt = Attempt { reason, signal, ..attempt };
            let exits = [&TaskSpec::default(), &once].map(|spec| Exit::of(&attempt, spec));
            assert_eq!(exits, [usually, if_once], "{attempt:?}");
        }
    }

    #[test]
    fn pauses_grow_to_a_bound_and_end_when_the_task_lasts() {
        let pauses = std::iter::successors(Some(Duration::ZERO), |last| {
            Some(backoff(*last, Duration::ZERO))
        });
        assert_eq!(
            pauses.take(9).map(|it| it.as_secs()).collect::<Vec<_>>(),
            [0, 1, 2, 4, 8, 16, 32, 60, 60]
        );
        assert_eq!(backoff(MAX_BACKOFF, SETTLED), Duration::ZERO);
    }
}
