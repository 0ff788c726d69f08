//! How a job's task has ended, as far as its next start depends on that.

use headroom_allocator_core::machine::Machine;
use headroom_jobs::restart::End;
use headroom_proto::v1::{JobTask, Reason, TaskState, TaskStatus};

/// `None`: it has not ended.
pub(super) fn of(status: &TaskStatus) -> Option<End> {
    let reason = status.reason();
    match status.state() {
        TaskState::Finished => Some(End::Succeeded),
        TaskState::Lost => Some(End::Displaced),
        TaskState::Error if is_refusal(status) => Some(End::Stopped),
        TaskState::Error => Some(End::Displaced),
        TaskState::Failed | TaskState::Killed => Some(by_reason(reason)),
        TaskState::Unspecified
        | TaskState::Staging
        | TaskState::Running
        | TaskState::Killing
        | TaskState::Unreachable => None,
    }
}

/// As [`of`], by the rules that this task has of its own.
pub(super) fn of_task(one: &JobTask, status: &TaskStatus) -> Option<End> {
    // A launch that was refused or killed before its program ran, or that no node knows, has not used up its start.
    let has_run = match status.reason() {
        Reason::AgentLost | Reason::AgentRestarted | Reason::AgentGone => true,
        _ => status.exit_code.or(status.signal).is_some(),
    };
    Some(match of(status)? {
        End::Displaced if one.no_requeue && has_run => End::Failed,
        End::Failed if one.requeue_signal > 0 && status.signal == Some(one.requeue_signal) => {
            End::Displaced
        }
        end => end,
    })
}

/// Whether the task can never start as it is described. Its ID is in use while a node that returns reports the end of
/// the last launch.
pub(super) fn is_refusal(status: &TaskStatus) -> bool {
    let is_passing =
        status.reason() == Reason::InvalidOffers || status.message.contains(Machine::ID_IN_USE);
    status.state() == TaskState::Error && !is_passing
}

fn by_reason(reason: Reason) -> End {
    match reason {
        Reason::KilledByOperator | Reason::KilledByFramework | Reason::FrameworkRemoved => {
            End::Stopped
        }
        Reason::Preempted
        | Reason::InvalidOffers
        | Reason::AgentLost
        | Reason::AgentRestarted
        | Reason::AgentDraining
        | Reason::AgentGone
        | Reason::StateDirectoryFull => End::Displaced,
        _ => End::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_can_forbid_a_requeue_or_ask_for_one() {
        let killed = |state: TaskState, reason: Reason, signal| TaskStatus {
            state: state.into(),
            reason: reason.into(),
            signal,
            ..TaskStatus::default()
        };
        let once = JobTask { no_requeue: true, ..JobTask::default() };
        let preempted = |signal| killed(TaskState::Killed, Reason::Preempted, signal);
        assert_eq!(of_task(&once, &preempted(Some(15))), Some(End::Failed));
        assert_eq!(of_task(&once, &preempted(None)), Some(End::Displaced), "it has not run");
        let lost = killed(TaskState::Lost, Reason::AgentLost, None);
        assert_eq!(of_task(&once, &lost), Some(End::Failed));
        let asking = JobTask { requeue_signal: 26, ..JobTask::default() };
        let failed = |signal| killed(TaskState::Failed, Reason::CommandFailed, Some(signal));
        assert_eq!(of_task(&asking, &failed(26)), Some(End::Displaced));
        assert_eq!(of_task(&asking, &failed(9)), Some(End::Failed));
    }

    #[test]
    fn only_people_stop_a_job() {
        let end = |state: TaskState, reason: Reason| {
            of(&TaskStatus { state: state.into(), reason: reason.into(), ..TaskStatus::default() })
        };
        assert_eq!(end(TaskState::Killed, Reason::KilledByOperator), Some(End::Stopped));
        assert_eq!(end(TaskState::Killed, Reason::AgentDraining), Some(End::Displaced));
        assert_eq!(end(TaskState::Killed, Reason::HealthCheck), Some(End::Failed));
        assert_eq!(end(TaskState::Failed, Reason::MemoryLimit), Some(End::Failed));
        assert_eq!(end(TaskState::Error, Reason::InvalidTask), Some(End::Stopped));
        assert_eq!(end(TaskState::Lost, Reason::Reconciliation), Some(End::Displaced));
        assert_eq!(end(TaskState::Running, Reason::Unspecified), None);
        let (state, reason) = (TaskState::Error.into(), Reason::InvalidTask.into());
        let taken =
            TaskStatus { state, reason, message: Machine::ID_IN_USE.into(), ..Default::default() };
        assert_eq!(of(&taken), Some(End::Displaced));
    }
}
