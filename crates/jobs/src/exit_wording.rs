//! The words for each verdict. The command line, events, `why` and the Python client all show these.

use crate::{
    attempt::Attempt,
    checkpoint,
    verdict::{Cancellation, Failure, Interruption, Verdict},
};
use headroom_allocator_core::tasks::Task;

pub(crate) const MADE_ROOM: &str =
    "it or other lent tasks have grown beyond what their node or a limit of their user leaves";

/// Why the allocator has preempted a launch, if its node cannot know that.
#[must_use]
pub fn preemption_reason(task: &Task) -> Option<&'static str> {
    if task.is_killed_for_memory() {
        Some(MADE_ROOM)
    } else if task.is_killed_by_lending_switch() {
        Some("an operator has switched lending off")
    } else {
        None
    }
}

impl Attempt {
    /// What became of it, to follow its task's name. It leaves out the message, which only the job's owner may see.
    #[must_use]
    pub fn describe(&self) -> String {
        let words = match self.verdict {
            Verdict::Succeeded if self.was_lost => "succeeded after its node had been given up",
            Verdict::Succeeded => "succeeded",
            Verdict::Failed(failure) => return self.describe_failure(failure),
            Verdict::Interrupted(interruption) => describe_interruption(interruption),
            Verdict::Cancelled(Cancellation::KilledByUser) => "was killed by a user",
            Verdict::Cancelled(Cancellation::StoppedByJob) => "was stopped by its job",
        };
        match self.gave_up_after {
            Some(count) => format!("{words}, and was given up after {count} interruptions"),
            None => words.to_owned(),
        }
    }

    /// As [`Self::describe`], with what the message adds.
    #[must_use]
    pub fn explain(&self) -> String {
        match self.detail() {
            Some(detail) => format!("{}: {detail}", self.describe()),
            None => self.describe(),
        }
    }

    /// The message, unless it only repeats [`Self::describe`] or states the exit status.
    #[must_use]
    pub fn detail(&self) -> Option<&str> {
        use {Failure as F, Interruption as I};
        let is_redundant = matches!(
            self.verdict,
            Verdict::Succeeded
                | Verdict::Failed(F::ExitCode | F::Signal | F::TimeLimit | F::HealthCheck)
                | Verdict::Interrupted(I::Checkpoint | I::Requeued | I::Starved)
        );
        Some(self.message.as_str()).filter(|message| !message.is_empty() && !is_redundant)
    }

    /// What its user can change.
    #[must_use]
    pub fn advice(&self) -> Option<&'static str> {
        use {Failure as F, Interruption as I};
        Some(match self.verdict {
            Verdict::Failed(F::ExitCode) if self.exit_code == Some(checkpoint::EXIT_CODE) => {
                "exit code 85 asks for another start only with --checkpoint"
            }
            Verdict::Failed(F::MissingOutput) => {
                "check the path; if a task need not write it, use --optional-output"
            }
            Verdict::Failed(F::TimeLimit) => {
                "raise its time limit; `headroom limit list` shows the operator's, which applies without --max-time"
            }
            Verdict::Failed(F::StoppedEarly) => {
                "raise --max-time; with --checkpoint, a program that exits with 85 goes on in its next attempt"
            }
            Verdict::Failed(F::MemoryLimit) => {
                "ask for more with --memory, or allow more with --limit-memory"
            }
            Verdict::Failed(F::MemoryGrowth) => {
                "check it for a leak; `headroom lending` and `headroom limit list` show what it can get"
            }
            Verdict::Failed(F::DiskLimit) => "ask for more with --disk",
            Verdict::Interrupted(interruption) if self.gave_up_after.is_some() => {
                match interruption {
                    I::DiskFull => "check how much it writes, and ask for that with --disk",
                    I::NodeOutOfMemory => "check it for a leak",
                    I::Starved => "raise --max-time, or use calmer nodes",
                    I::Checkpoint => {
                        "the program has to work for 10 s and save its progress before it exits with 85"
                    }
                    _ => {
                        "`headroom job retry` starts it again; with --checkpoint it keeps its progress"
                    }
                }
            }
            _ => return None,
        })
    }

    fn describe_failure(&self, failure: Failure) -> String {
        let words = match failure {
            Failure::ExitCode => {
                return format!("failed with exit code {}", self.exit_code.unwrap_or_default());
            }
            Failure::Signal => {
                return format!("was killed by signal {}", self.signal.unwrap_or_default());
            }
            Failure::MissingOutput => "exited with 0, but an output is missing",
            Failure::TimeLimit => "exceeded its time limit",
            Failure::StoppedEarly => {
                "exited with 0 after the signal of its time limit, so it may have stopped early"
            }
            Failure::MemoryLimit | Failure::MemoryGrowth => "ran out of memory",
            Failure::DiskLimit => "ran out of disk space",
            Failure::HealthCheck => "failed its health check",
            Failure::MpiAbort => "was aborted",
            Failure::CannotStart => "could not start",
            Failure::InvalidTask => "was refused",
        };
        words.to_owned()
    }
}

const fn describe_interruption(interruption: Interruption) -> &'static str {
    match interruption {
        Interruption::Preempted => "was preempted",
        Interruption::Drained => "was stopped by a drain",
        Interruption::NodeLost => "was lost with its node",
        Interruption::NodeRestarted => "was lost when its node restarted",
        Interruption::SupervisorLost => "was lost with its supervisor",
        Interruption::ExitUnknown => "has an unknown result",
        Interruption::Paused => "was interrupted by a pause of its node",
        Interruption::DiskFull => "was interrupted by a full disk",
        Interruption::NodeOutOfMemory => "was killed because its node ran out of memory",
        Interruption::Starved => {
            "reached its time limit while it was frozen, or other work had the CPUs"
        }
        Interruption::NodeNotReady | Interruption::NodeUnsuitable => "could not start",
        Interruption::Checkpoint => "exited to save a checkpoint",
        Interruption::Requeued => "was requeued",
    }
}
