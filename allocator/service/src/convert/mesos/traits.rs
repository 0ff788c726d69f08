//! A Mesos framework's capabilities, and the task states that it understands.

use headroom_proto::mesos::v1::{self, framework_info::capability::Type as Capability};
use headroom_types::task_status::{Reason, TaskState};

/// The capabilities of a framework on which the form of its events depends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traits {
    pub multi_role: bool,
    pub refined: bool,
    pub partition_aware: bool,
    pub task_killing: bool,
    /// Gets offers of lent (revocable) resources.
    pub revocable: bool,
}

impl Traits {
    /// The traits of a framework with all these capabilities.
    pub const fn all() -> Self {
        Self {
            multi_role: true,
            refined: true,
            partition_aware: true,
            task_killing: true,
            revocable: true,
        }
    }

    pub fn of(info: &v1::FrameworkInfo) -> Self {
        let can = |what: Capability| can(info, what);
        Self {
            multi_role: can(Capability::MultiRole),
            refined: can(Capability::ReservationRefinement),
            partition_aware: can(Capability::PartitionAware),
            task_killing: can(Capability::TaskKillingState),
            revocable: can(Capability::RevocableResources),
        }
    }
}

pub fn can(info: &v1::FrameworkInfo, what: Capability) -> bool {
    info.capabilities.iter().any(|one| one.r#type() == what)
}

/// Frameworks without PARTITION_AWARE get LOST for every state that they can't understand.
pub fn state_out(state: TaskState, reason: Reason, traits: &Traits) -> v1::TaskState {
    use v1::TaskState as Wire;
    let aware = |state| if traits.partition_aware { state } else { Wire::TaskLost };
    match (state, reason) {
        (TaskState::Killed, Reason::Preempted) => aware(Wire::TaskGone),
        // Other frameworks get the state of any killed task for the tasks of a drained agent.
        (TaskState::Killed, Reason::AgentGone) if traits.partition_aware => {
            Wire::TaskGoneByOperator
        }
        (TaskState::Lost, Reason::AgentGone) => aware(Wire::TaskGoneByOperator),
        (TaskState::Staging, _) => Wire::TaskStaging,
        (TaskState::Running, _) => Wire::TaskRunning,
        (TaskState::Killing, _) if traits.task_killing => Wire::TaskKilling,
        (TaskState::Killing, _) => Wire::TaskRunning,
        (TaskState::Finished, _) => Wire::TaskFinished,
        (TaskState::Failed, _) => Wire::TaskFailed,
        (TaskState::Killed, _) => Wire::TaskKilled,
        (TaskState::Error, _) => Wire::TaskError,
        (TaskState::Unreachable, _) => aware(Wire::TaskUnreachable),
        // The task was never started.
        (TaskState::Lost, Reason::InvalidOffers | Reason::ExecutorEnded) => {
            aware(Wire::TaskDropped)
        }
        (TaskState::Lost, Reason::Reconciliation) => aware(Wire::TaskUnknown),
        (TaskState::Lost, _) => aware(Wire::TaskGone),
    }
}
