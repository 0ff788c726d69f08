//! Names of task states and reasons.

use headroom_proto::v1::{Reason, TaskState};

use crate::render::output::Tone;

/// The name of a state in JSON and tables, such as `running`. An unknown number from a newer
/// allocator is shown unchanged. The unspecified state belongs to tasks that wait for a node.
pub(crate) fn state_word(state: i32) -> String {
    if state == TaskState::Unspecified as i32 {
        return "waiting".into();
    }
    word(TaskState::try_from(state).ok().map(|s| s.as_str_name()), "TASK_STATE_", state)
}

/// The name of a reason, such as `memory_limit`; none if there is no reason.
pub(crate) fn reason_word(reason: i32) -> Option<String> {
    let name = Reason::try_from(reason).ok().map(|r| r.as_str_name());
    (reason != Reason::Unspecified as i32).then(|| word(name, "REASON_", reason))
}

fn word(name: Option<&'static str>, prefix: &str, number: i32) -> String {
    match name {
        Some(name) => name.trim_start_matches(prefix).to_ascii_lowercase(),
        None => format!("unknown_{number}"),
    }
}

/// Describes a reason in a sentence.
pub(crate) fn reason_text(reason: Reason) -> &'static str {
    match reason {
        Reason::Unspecified => "",
        Reason::CommandFailed => "the command failed",
        Reason::MemoryLimit => "it exceeded its memory limit",
        Reason::Preempted => "lent resources were taken back",
        Reason::LaunchFailed => "the agent could not start it",
        Reason::InvalidTask => "the task's description was invalid",
        Reason::GroupEnded => "a task of its group failed or was killed",
        Reason::InvalidGroup => "the description of a task of its group was invalid",
        Reason::InvalidOffers => "the offer was no longer valid",
        Reason::KilledByFramework => "its job or framework stopped it",
        Reason::KilledByOperator => "a user killed it",
        Reason::AgentDraining => "an operator drains its node",
        Reason::AgentGone => "an operator declared its node gone",
        Reason::FrameworkRemoved => "its framework was removed, or was disconnected for too long",
        Reason::AgentLost => "its agent was lost",
        Reason::AgentRestarted => "its agent came back without it",
        Reason::AgentReturned => "its agent is back",
        Reason::Reconciliation => "nobody knows of it any more",
        Reason::StateDirectoryFull => "the agent's state directory is full",
        Reason::ExecutorEnded => "its executor exited before it",
        Reason::ExecutorSilent => "its executor did not register in time",
        Reason::MaxCompletionTime => "it exceeded its time limit",
        Reason::HealthCheck => "its health check",
        Reason::Check => "its check",
    }
}

/// Whether the task has ended and sends no more updates.
pub(crate) fn is_terminal(state: i32) -> bool {
    matches!(
        TaskState::try_from(state),
        Ok(TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Lost
            | TaskState::Error)
    )
}

/// The colour of a state.
pub(crate) fn tone(state: i32) -> Tone {
    match TaskState::try_from(state) {
        Ok(TaskState::Running) => Tone::Good,
        Ok(
            TaskState::Unspecified
            | TaskState::Staging
            | TaskState::Killing
            | TaskState::Unreachable,
        ) => Tone::Attention,
        Ok(TaskState::Failed | TaskState::Lost | TaskState::Error) => Tone::Bad,
        Ok(TaskState::Finished | TaskState::Killed) => Tone::Faint,
        Err(_) => Tone::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_stable() {
        assert_eq!(state_word(TaskState::Running as i32), "running");
        assert_eq!(state_word(99), "unknown_99");
        assert_eq!(reason_word(Reason::MemoryLimit as i32).as_deref(), Some("memory_limit"));
        assert_eq!(reason_word(0), None);
        assert!(is_terminal(TaskState::Lost as i32));
        assert!(!is_terminal(TaskState::Unreachable as i32));
        assert!(!is_terminal(99));
    }
}
