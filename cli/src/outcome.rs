//! The end of a run: the exit code, and a sentence that explains it.

use std::borrow::Cow;

use headroom_agent::runtime::containers::OVER_REQUEST;
use headroom_client::exit_code;
use headroom_jobs::sizing::OUTGROWN;
use headroom_proto::v1::{FailureCause, Reason, TaskAttempt, TaskState, TaskStatus};
use nix::sys::signal::Signal;

use crate::{exit, state};

/// The next step after a task without a size has grown as far as it can.
const LESS_MEMORY: &str =
    "check it for a leak; `headroom lending` and `headroom limit list` show what it can get";
/// The next step after the kernel has killed something for memory.
const MORE_MEMORY: &str = "ask for more with --memory, or allow more with --limit-memory";

/// The next steps that name a command's own flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hints {
    pub(crate) more_memory: &'static str,
    pub(crate) standard_input: &'static str,
}

impl Hints {
    pub(crate) const OF_RUN: Self =
        Self { more_memory: MORE_MEMORY, standard_input: "--stdin or -i passes it on" };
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

/// As [`of`]. `None`: the attempt is still active.
pub(crate) fn of_attempt(attempt: &TaskAttempt, we_asked: bool) -> Option<RunOutcome> {
    let mut status = attempt.terminal_status()?;
    status.container.get_or_insert_default().cause = attempt.cause;
    Some(of(&status, we_asked))
}

/// The rank that a message names, and what follows it, if that rank has called `MPI_Abort`.
pub(crate) fn abort_of(message: &str) -> Option<(u32, &str)> {
    let (rank, rest) = message.strip_prefix("rank ")?.split_once(' ')?;
    Some((rank.parse().ok()?, rest)).filter(|_| rest.starts_with("called MPI_Abort"))
}

/// Older agents name the cause only in their message.
fn has_exceeded_disk(status: &TaskStatus) -> bool {
    status.container.as_ref().is_some_and(|it| it.cause() == FailureCause::DiskLimit)
        || status.message.starts_with(OVER_REQUEST)
}

/// Converts the task's last status to the end of the run. `we_asked`: whether this run killed the
/// task.
pub(crate) fn of(status: &TaskStatus, we_asked: bool) -> RunOutcome {
    let ending = of_main_process(status, we_asked);
    let kills = status.container.as_ref().map_or(0, |container| container.memory_kills);
    if kills == 0 || ending.message.is_some() {
        return ending;
    }
    // The main process may not even know that its results are incomplete.
    let processes = if kills == 1 { "one of its processes" } else { "some of its processes" };
    let message = format!("the kernel killed {processes} for lack of memory");
    RunOutcome { message: Some(message), hint: Some(MORE_MEMORY.into()), ..ending }
}

fn of_main_process(status: &TaskStatus, we_asked: bool) -> RunOutcome {
    let (code, reason) = (exit_code::of(status, we_asked), status.reason());
    let said = |message: String| RunOutcome::said(code, message);
    match (status.state(), reason, status.signal.filter(|signal| *signal > 0)) {
        (_, Reason::MemoryLimit, _) => {
            let message = match status.message.as_str() {
                "" => "the kernel killed it for passing its memory limit",
                message => message,
            };
            let hint = if message.starts_with(OUTGROWN) { LESS_MEMORY } else { MORE_MEMORY };
            RunOutcome { hint: Some(hint.into()), ..said(format!("out of memory: {message}")) }
        }
        (TaskState::Failed, ..) if has_exceeded_disk(status) => RunOutcome {
            hint: Some("ask for more with --disk".into()),
            ..said(status.message.clone())
        },
        (_, Reason::MaxCompletionTime, _) => RunOutcome {
            hint: Some(
                "without --max-time, an operator's limit applies: `headroom limit list` shows it"
                    .into(),
            ),
            ..said("killed: it ran for longer than its --max-time".into())
        },
        (_, Reason::LaunchFailed, _) if code != exit::RUN_FAILED || status.exit_code.is_some() => {
            RunOutcome { hint: shell_hint(&status.message), ..said(status.message.clone()) }
        }
        (TaskState::Failed, ..) if abort_of(&status.message).is_some() => {
            said(status.message.clone())
        }
        (TaskState::Finished, ..) => RunOutcome::quiet(code),
        (TaskState::Failed, _, None) if status.exit_code.is_some_and(|code| code != 0) => {
            RunOutcome::quiet(code)
        }
        (TaskState::Failed, _, Some(signal)) => {
            let name = Signal::try_from(signal).map_or("", Signal::as_str);
            let is_alarm = signal == Signal::SIGALRM as i32;
            RunOutcome {
                hint: is_alarm.then(|| "a Slurm job dies by this signal at its --time".into()),
                ..said(format!("killed by signal {signal} {name}"))
            }
        }
        (TaskState::Killed, ..) if we_asked => RunOutcome::quiet(code),
        _ => said(with_detail(
            format!("{}: {}", state::state_word(status.state), why(reason)),
            status,
        )),
    }
}

/// A program whose name has a space was probably meant as a line for a shell, and one with a colon as an image.
fn shell_hint(message: &str) -> Option<Cow<'static, str>> {
    let program = message.split('"').nth(1).filter(|_| message.contains("cannot execute"))?;
    if program.contains(':') && !program.contains(' ') {
        return Some(format!("if that is an image, use --image {program} -- COMMAND").into());
    }
    program.contains(' ').then_some("for a line of shell, use sh -c '...'".into())
}

fn why(reason: Reason) -> &'static str {
    match reason {
        Reason::Unspecified => "no reason was given",
        reason => state::reason_text(reason),
    }
}

fn with_detail(message: String, status: &TaskStatus) -> String {
    if status.message.is_empty() { message } else { format!("{message} ({})", status.message) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::ContainerStatus;

    fn status(state: TaskState, code: Option<i32>, signal: Option<i32>) -> TaskStatus {
        TaskStatus { state: state as i32, exit_code: code, signal, ..Default::default() }
    }

    #[test]
    fn the_task_s_own_code_and_nothing_said() {
        for (state, code, want) in [
            (TaskState::Finished, Some(0), 0),
            (TaskState::Finished, None, 0),
            (TaskState::Failed, Some(3), 3),
            (TaskState::Failed, Some(255), 255),
        ] {
            assert_eq!(of(&status(state, code, None), false), RunOutcome::quiet(want));
        }
    }

    #[test]
    fn signals_are_128_and_more() {
        let ending = of(&status(TaskState::Failed, None, Some(11)), false);
        assert_eq!(ending.code, 139);
        assert_eq!(ending.message.as_deref(), Some("killed by signal 11 SIGSEGV"));
    }

    #[test]
    fn memory_is_137_and_says_so() {
        let mut oom = status(TaskState::Failed, None, Some(9));
        oom.reason = Reason::MemoryLimit as i32;
        let ending = of(&oom, false);
        assert_eq!(ending.code, 137);
        assert!(ending.message.expect("said").contains("out of memory"));
        assert!(ending.hint.expect("a hint").contains("--memory"));
    }

    #[test]
    fn a_disk_limit_is_known_by_its_cause() {
        let (state, cause) = (TaskState::Failed.into(), FailureCause::DiskLimit.into());
        let full = TaskAttempt { state, cause, finished_ms: Some(1), ..TaskAttempt::default() };
        assert!(
            of_attempt(&full, false).and_then(|it| it.hint).is_some_and(|it| it.contains("--disk"))
        );
    }

    #[test]
    fn too_long_is_124_as_of_timeout() {
        let mut late = status(TaskState::Failed, None, Some(9));
        late.reason = Reason::MaxCompletionTime as i32;
        assert_eq!(of(&late, false).code, 124);
    }

    #[test]
    fn a_lost_worker_is_named_whatever_the_exit_code() {
        for (state, code) in [(TaskState::Finished, 0), (TaskState::Failed, 1)] {
            let mut ended = status(state, Some(code), None);
            ended.container = Some(ContainerStatus { memory_kills: 1, ..Default::default() });
            let ending = of(&ended, false);
            assert_eq!(i32::from(ending.code), code);
            assert!(ending.message.is_some_and(|message| message.contains("one of its processes")));
            assert!(ending.hint.is_some_and(|hint| hint.contains("--memory")));
        }
    }

    #[test]
    fn a_kill_by_others_is_no_success() {
        let mut killed = status(TaskState::Killed, Some(0), None);
        assert_eq!(of(&killed, true), RunOutcome::quiet(0));
        killed.reason = Reason::Preempted as i32;
        let ending = of(&killed, false);
        assert_eq!(ending.code, 143);
        assert!(ending.message.expect("said").contains("taken back"));
        assert_eq!(of(&status(TaskState::Killed, None, Some(9)), true).code, 137);
        assert_eq!(of(&status(TaskState::Killed, None, None), true).code, 143);
    }

    #[test]
    fn a_program_that_cannot_be_executed_has_a_shell_s_codes() {
        for (message, code) in [
            ("cannot execute \"x\": No such file or directory (os error 2)", 127),
            ("cannot execute \"x\": Permission denied (os error 13)", 126),
            ("Docker cannot start the container: exec: \"x\": executable file not found", 127),
            ("Docker cannot start the container: exec: \"/x\": permission denied: unknown", 126),
            ("Docker cannot pull the image x: not found", 125),
        ] {
            let mut failed = status(TaskState::Failed, None, None);
            failed.reason = Reason::LaunchFailed as i32;
            failed.message = message.into();
            assert_eq!(of(&failed, false).code, code, "{message}");
        }
    }

    #[test]
    fn an_agent_s_code_counts_more_than_its_words() {
        let mut failed = status(TaskState::Failed, Some(126), None);
        failed.reason = Reason::LaunchFailed as i32;
        failed.message = "nicht ausführbar".into();
        assert_eq!(of(&failed, false).code, 126);
    }

    #[test]
    fn what_headroom_failed_at_is_125() {
        for state in [TaskState::Lost, TaskState::Error] {
            let ending = of(&status(state, None, None), false);
            assert_eq!(ending.code, 125);
            assert!(ending.message.is_some());
        }
        // Failed without a code, or with a code of 0, is not a task's success.
        assert_eq!(of(&status(TaskState::Failed, None, None), false).code, 125);
        assert_eq!(of(&status(TaskState::Failed, Some(0), None), false).code, 125);
        assert_eq!(of(&status(TaskState::Failed, Some(1000), None), false).code, 125);
    }
}
