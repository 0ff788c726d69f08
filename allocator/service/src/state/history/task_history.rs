//! The history of one task.

use crate::convert::{task::container_status, task_metadata};
use headroom_proto::{mesos::v1 as mesos, v1};
use headroom_types::task_status::{CheckResult, TaskState, TaskStatus};
use prost::Message as _;
use std::sync::Arc;

/// Bound on the statuses of one task; the newest stay.
pub(crate) const MAX_STATUSES: usize = 16;
/// Bound on the executor's part of one status, without its data.
const MAX_SAID_BYTES: usize = 4 << 10;

/// The history of one task.
#[derive(Clone, Debug, Default)]
pub struct TaskHistory {
    /// The framework's description of the task ([`crate::convert::task_metadata`]).
    pub about: Option<Arc<[u8]>>,
    /// The GPUs that its agent named when it registered.
    pub(super) gpus: Vec<String>,
    /// When its agent got it, if an earlier allocator ordered it: in milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// When it began to run, if its agent has reported that here: in milliseconds since 1970.
    ran_since_ms: Option<u64>,
    /// The statuses, the oldest first. Of successive ones with the same state only the newest
    /// stays.
    pub statuses: Vec<TaskStatus>,
}

impl TaskHistory {
    /// The ID of the task that a launch runs. That of a batch is its current one, or its first until it has reported.
    pub fn task_id(&self, launch: &headroom_allocator_core::tasks::Task) -> String {
        let Some(first) = headroom_jobs::kinds::batch::first_task(&launch.name) else {
            return launch.name.to_string();
        };
        self.container().batch.pop().map_or_else(|| first.to_owned(), |current| current.task_id)
    }

    /// The task's GPUs, by their ids.
    pub fn gpus(&self) -> Vec<String> {
        let last = self.statuses.iter().rev().find_map(|status| status.container.as_deref());
        container_status(last).map_or_else(|| self.gpus.clone(), |container| container.gpus)
    }

    /// The task's container, as its agent described it last.
    pub(super) fn container(&self) -> v1::ContainerStatus {
        let last = self.statuses.iter().rev().find_map(|status| status.container.as_deref());
        container_status(last).unwrap_or_default()
    }

    pub fn health(&self) -> v1::Health {
        let running = self.statuses.last().filter(|status| status.state == TaskState::Running);
        match running.filter(|_| self.container().reports_health).map(|status| status.check) {
            None => v1::Health::Unspecified,
            Some(Some(CheckResult::Command(Some(0)))) => v1::Health::Healthy,
            Some(Some(CheckResult::Command(Some(_)))) => v1::Health::Unhealthy,
            Some(_) => v1::Health::Starting,
        }
    }

    /// When it began to run, in milliseconds since 1970.
    pub fn started_ms(&self) -> Option<u64> {
        self.since_ms.or(self.ran_since_ms)
    }

    /// Adds a status: as in Mesos, one of the same state as the last takes its place.
    pub(super) fn add(&mut self, status: &TaskStatus) {
        let state = status.state;
        if state == TaskState::Running {
            self.ran_since_ms.get_or_insert(status.timestamp_ms);
        }
        if self.statuses.last().is_some_and(|last| last.state == state) {
            self.statuses.pop();
        } else if self.statuses.len() == MAX_STATUSES {
            self.statuses.remove(0);
        } else {
            self.statuses.reserve_exact(1);
        }
        self.statuses.push(TaskStatus {
            name: String::new(),
            payload: without_data(&status.payload),
            uuid: None,
            ..status.clone()
        });
    }

    /// What everybody may see of it.
    pub fn public(&self, is_executor: bool) -> Self {
        let about = self.about.as_deref().map(|of| task_metadata::public(of, is_executor).into());
        let statuses = self.statuses.iter().map(without_words).collect();
        Self { about, statuses, gpus: self.gpus.clone(), ..*self }
    }

    /// Completes the answer to a reconciliation with details of the last update.
    pub(super) fn complete(&self, answer: &mut TaskStatus) {
        let Some(last) = self.statuses.last() else { return };
        answer.container.clone_from(&last.container);
        answer.healthy = last.healthy;
        answer.check = last.check;
    }
}

/// An executor's update without its data, which only the framework needs.
fn without_data(payload: &[u8]) -> Vec<u8> {
    if payload.is_empty() {
        return Vec::new();
    }
    let Ok(said) = mesos::TaskStatus::decode(payload) else { return Vec::new() };
    let said = mesos::TaskStatus { data: None, uuid: None, ..said }.encode_to_vec();
    if said.len() > MAX_SAID_BYTES { Vec::new() } else { said }
}

/// A status without what a task or its executor says in it.
fn without_words(status: &TaskStatus) -> TaskStatus {
    let mut public = TaskStatus { message: String::new(), ..status.clone() };
    if !status.payload.is_empty() {
        let said = mesos::TaskStatus::decode(&*status.payload).unwrap_or_default();
        public.payload = mesos::TaskStatus { message: None, data: None, ..said }.encode_to_vec();
    }
    public
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::task_status::Reason;

    fn status(state: TaskState, timestamp_ms: u64) -> TaskStatus {
        TaskStatus { timestamp_ms, ..TaskStatus::of("t", None, state, Reason::None) }
    }

    #[test]
    fn each_state_is_kept_once_on_end_and_all_is_bounded() {
        let mut task_history = TaskHistory::default();
        for (state, at) in
            [(TaskState::Running, 1), (TaskState::Running, 2), (TaskState::Killed, 3)]
        {
            task_history.add(&status(state, at));
        }
        let reported: Vec<_> =
            task_history.statuses.iter().map(|reported| reported.timestamp_ms).collect();
        assert_eq!(reported, [2, 3]);
        for at in 0..100 {
            let state = if at % 2 == 0 { TaskState::Running } else { TaskState::Killing };
            task_history.add(&status(state, at));
        }
        assert_eq!(task_history.statuses.len(), MAX_STATUSES);
        assert_eq!(task_history.statuses.last().map(|reported| reported.timestamp_ms), Some(99));
    }

    #[test]
    fn what_is_for_the_framework_alone_is_not_kept() {
        let said = mesos::TaskStatus {
            data: Some(vec![7; 1_000].into()),
            healthy: Some(true),
            ..mesos::TaskStatus::default()
        };
        let mut task_history = TaskHistory::default();
        let payload = said.encode_to_vec();
        task_history.add(&TaskStatus { payload, ..status(TaskState::Running, 1) });
        let kept = mesos::TaskStatus::decode(&task_history.statuses[0].payload[..]).unwrap();
        assert_eq!((kept.data, kept.healthy), (None, Some(true)));
    }
}
