//! Task states as operators see them. All states of Mesos occur.

use super::snapshot::{Snapshot, TaskView};
use crate::scheduler::status::status_out;
use headroom_allocator_core::executor::Kind;
use headroom_allocator_service::convert::mesos::traits::{Traits, state_out};
use headroom_proto::mesos::v1;
use headroom_types::{
    ids::TaskHandle,
    task_status::{Reason, TaskState, TaskStatus},
};
use std::collections::HashMap;

/// Operators see the states of all capabilities.
const TRAITS: Traits = Traits::all();

/// Converts a status to Mesos' message.
pub(super) fn wire_status(status: &TaskStatus) -> v1::TaskStatus {
    status_out(status, &TRAITS)
}

impl TaskView {
    pub(super) fn wire_state(&self) -> v1::TaskState {
        match self.status() {
            // The executor may have reported a more specific state.
            Some(status) if self.state == status.state => wire_status(status).state(),
            _ => state_out(self.state, Reason::None, &TRAITS),
        }
    }

    /// Whether the task ended because its agent was removed, so that nobody knows how it ended.
    pub(super) fn is_unreachable(&self) -> bool {
        self.state == TaskState::Unreachable
            || self.state == TaskState::Lost
                && self.status().is_some_and(|status| status.reason == Reason::AgentLost)
    }

    /// All known updates, oldest first.
    pub(super) fn statuses(&self) -> &[TaskStatus] {
        self.task_history.as_ref().map_or(&[], |task_history| &task_history.statuses)
    }

    /// All known updates as messages.
    pub(super) fn wire_statuses(&self) -> Vec<v1::TaskStatus> {
        let statuses = self.statuses().iter().map(|status| v1::TaskStatus {
            task_id: v1::TaskId { value: self.name.to_string() },
            ..wire_status(status)
        });
        statuses.collect()
    }

    /// ID of the executor that the task runs in.
    pub(super) fn executor_id<'a>(
        &self,
        executors: &HashMap<TaskHandle, &'a TaskView>,
    ) -> Option<&'a str> {
        let Kind::In(handle) = self.kind else { return None };
        executors.get(&handle).map(|executor| &*executor.name)
    }
}

impl Snapshot {
    /// All active tasks, without executors.
    pub(super) fn without_executors(&self) -> impl Iterator<Item = &TaskView> {
        self.tasks.iter().filter(|task| !task.kind.is_executor())
    }

    /// Ended tasks, without those lost with their agent.
    pub(super) fn completed(&self) -> impl Iterator<Item = &TaskView> {
        self.ended.iter().filter(|task| !task.is_unreachable())
    }

    /// Tasks lost with their agent.
    pub(super) fn unreachable(&self) -> impl Iterator<Item = &TaskView> {
        self.ended.iter().filter(|task| task.is_unreachable())
    }
}
