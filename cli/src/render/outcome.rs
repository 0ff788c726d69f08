//! The end of a run: the exit code, and a sentence that explains it.

use std::borrow::Cow;

use headroom_client::exit_code;
use headroom_proto::v1::{ExitCause, Reason, TaskAttempt, TaskState, TaskStatus, Verdict};
use nix::sys::signal::Signal;

use crate::{exit, render::state};

/// The next steps that name a command's own flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hints {
    /// In place of the allocator's advice.
    pub(crate) more_memory: Option<&'static str>,
    pub(crate) standard_input: &'static str,
}

impl Hints {
    pub(crate) const OF_RUN: Self =
        Self { more_memory: None, standard_input: "--stdin or -i passes it on" };
}

/// The end of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunOutcome {
    pub(crate) code: u8,
    /// The message for standard error; none if the exit code suffices.
    pub(crate) message: Option<String>,
    /// The next step.
    pub(crate) hint: Option<Cow<'static, str>>,
}

impl RunOutcome {
    pub(crate) fn quiet(code: u8) -> Self {
        RunOutcome { code, message: None, hint: None }
    }

    fn said(code: u8, message: String) -> Self {
        RunOutcome { code, message: Some(message), hint: None }
    }

    /// A signal ended the run while the task was waiting for a node.
    pub(crate) fn withdrawn(signal: i32) -> Self {
        RunOutcome::said(exit::of_signal(signal), "cancelled before it was scheduled".into())
    }

    /// After repeated signals of the user, the run did not wait for the task's end.
    pub(crate) fn left(signal: i32) -> Self {
        let message = "did not wait for its exit; it is being killed".into();
        RunOutcome::said(exit::of_signal(signal), message)
    }

    /// Part of the output is missing here, so nobody may take the run for a success.
    pub(crate) fn without_all_output(self) -> Self {
        match self.code {
            exit::OK => {
                let message = "succeeded, but its output is incomplete here".into();
                RunOutcome::said(exit::RUN_FAILED, message)
            }
            _ => self,
        }
    }

    /// Describes a failure: its message, or else its exit code.
    pub(crate) fn how(&self) -> String {
        match &self.message {
            Some(message) => format!(" ({message})"),
            None => format!(" with exit code {}", self.code),
        }
    }
}

/// Renders the verdict on an attempt. `we_asked`: this command has killed it. `None`: the attempt is still active.
pub(crate) fn of_attempt(attempt: &TaskAttempt, we_asked: bool) -> Option<RunOutcome> {
    let code = exit_code::of(&attempt.terminal_status()?);
    let message = match (attempt.verdict(), attempt.exit_cause()) {
        (Verdict::Succeeded, _) => None,
        (_, ExitCause::ExitCode) if attempt.advice.is_empty() => None,
        (Verdict::Cancelled, _) if we_asked => None,
        (_, ExitCause::Signal) => {
            let signal = attempt.signal.and_then(|signal| Signal::try_from(signal).ok());
            Some(format!("{} {}", attempt.description, signal.map_or("", Signal::as_str)))
        }
        _ => Some(attempt.description.clone()),
    };
    let hint = (!attempt.advice.is_empty()).then(|| attempt.advice.clone().into());
    Some(RunOutcome { code, message: message.filter(|it| !it.is_empty()), hint })
}

/// For a task of a framework that is no job, which has no verdict.
pub(crate) fn of_status(status: &TaskStatus) -> RunOutcome {
    let code = exit_code::of(status);
    if status.state() == TaskState::Finished
        || status.reason() == Reason::CommandFailed && status.exit_code > Some(0)
    {
        return RunOutcome::quiet(code);
    }
    let mut message = state::state_word(status.state);
    for detail in [state::reason_text(status.reason()), &status.message] {
        if !detail.is_empty() {
            message += &format!(": {detail}");
        }
    }
    RunOutcome::said(code, message)
}

impl Hints {
    /// The next step that only the command knows, which has started `program`.
    pub(crate) fn after(self, attempt: &TaskAttempt, program: &str) -> Option<Cow<'static, str>> {
        match attempt.exit_cause() {
            ExitCause::MemoryLimit => self.more_memory.map(Into::into),
            ExitCause::CannotStart if attempt.exit_code.is_none() => None,
            ExitCause::CannotStart if program.contains(' ') => {
                Some("for a line of shell, use sh -c '...'".into())
            }
            ExitCause::CannotStart if program.contains(':') => {
                Some(format!("if that is an image, use --image {program} -- COMMAND").into())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(
        state: TaskState,
        reason: Reason,
        exit_code: Option<i32>,
        signal: Option<i32>,
    ) -> TaskAttempt {
        TaskAttempt {
            state: state.into(),
            reason: reason.into(),
            exit_code,
            signal,
            finished_ms: Some(1),
            description: "did so".into(),
            ..TaskAttempt::default()
        }
    }

    fn judged(verdict: Verdict, cause: ExitCause, attempt: TaskAttempt) -> TaskAttempt {
        TaskAttempt { verdict: verdict.into(), exit_cause: cause.into(), ..attempt }
    }

    #[test]
    fn exit_codes_are_those_of_a_shell_and_never_0_without_a_success() {
        use {Reason as R, TaskState as S};
        for (state, reason, exit_code, signal, wanted) in [
            (S::Finished, R::Unspecified, Some(0), None, 0),
            (S::Failed, R::CommandFailed, Some(255), None, 255),
            (S::Failed, R::CommandFailed, None, Some(11), 139),
            (S::Failed, R::MemoryLimit, Some(0), None, 137),
            (S::Failed, R::MaxCompletionTime, Some(0), None, 124),
            (S::Failed, R::LaunchFailed, Some(126), None, 126),
            (S::Failed, R::LaunchFailed, None, None, 125),
            (S::Failed, R::CommandFailed, Some(0), None, 125),
            (S::Failed, R::CommandFailed, Some(1_000), None, 125),
            (S::Killed, R::Preempted, Some(0), None, 143),
            (S::Lost, R::AgentLost, None, None, 125),
            (S::Error, R::InvalidTask, None, None, 125),
        ] {
            let attempt = attempt(state, reason, exit_code, signal);
            assert_eq!(of_attempt(&attempt, false).map(|it| it.code), Some(wanted), "{attempt:?}");
        }
    }

    #[test]
    fn nothing_is_said_of_a_plain_exit_or_of_our_own_kill() {
        let failed = attempt(TaskState::Failed, Reason::CommandFailed, Some(3), None);
        let failed = judged(Verdict::Failed, ExitCause::ExitCode, failed);
        assert_eq!(of_attempt(&failed, false), Some(RunOutcome::quiet(3)));
        let killed = attempt(TaskState::Killed, Reason::KilledByOperator, Some(0), None);
        let killed = judged(Verdict::Cancelled, ExitCause::KilledByUser, killed);
        assert_eq!(of_attempt(&killed, true), Some(RunOutcome::quiet(143)));
        assert_eq!(of_attempt(&killed, false), Some(RunOutcome::said(143, "did so".into())));
    }

    #[test]
    fn a_signal_gets_its_name_and_no_advice() {
        let killed = attempt(TaskState::Failed, Reason::CommandFailed, None, Some(14));
        let killed = judged(Verdict::Failed, ExitCause::Signal, killed);
        assert_eq!(
            of_attempt(&killed, false),
            Some(RunOutcome::said(142, "did so SIGALRM".into()))
        );
    }
}
