//! A batch is one launch in which a node runs several short tasks of an array, one after the other. The core knows
//! only that launch. This turns its updates into those of its tasks, for the controller, the job's record and the
//! history alike.

use crate::convert::task::container_status;
use headroom_allocator_core::tasks::{Reason, TaskState, TaskStatus};
use headroom_proto::v1::{BatchTaskStatus, ContainerStatus};
use prost::Message as _;

const INFIX: &str = ".batch";

/// The name of a launch whose first task has this ID.
pub(super) fn name(first_task: &str, number: u32) -> String {
    format!("{first_task}{INFIX}{number}")
}

/// The first task and the number. `None`: no batch has this name.
pub(super) fn parse(name: &str) -> Option<(&str, u32)> {
    let (first_task, number) = name.rsplit_once(INFIX)?;
    Some((first_task, number.parse().ok()?))
}

/// What an update says of one task.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TaskUpdate {
    pub(crate) status: TaskStatus,
    pub(crate) started_ms: Option<u64>,
}

/// The tasks that have succeeded, and last the one that the update itself is about, if there is one. `None`: it is
/// not a batch's. `is_array`: whether the launch may be a batch although its node has not said so. `current`: the
/// task that an earlier update has named.
pub(crate) fn split(
    status: &TaskStatus,
    is_array: bool,
    current: Option<&str>,
) -> Option<Vec<TaskUpdate>> {
    let (first_task, _) = parse(&status.name)?;
    let mut container = container_status(status.container.as_deref()).unwrap_or_default();
    let started = std::mem::take(&mut container.batch);
    if started.is_empty() {
        // It was refused or lost. After a power cut the node may know only that it has succeeded.
        let has_failed = status.state.is_terminal() && status.state != TaskState::Finished;
        let status =
            TaskStatus { name: current.unwrap_or(first_task).to_owned(), ..status.clone() };
        let update = has_failed.then_some(TaskUpdate { status, started_ms: None });
        return is_array.then(|| update.into_iter().collect());
    }
    Some(started.into_iter().map(|one| update_of(one, status, &container)).collect())
}

/// The task of a batch that has started last and has not succeeded.
pub(crate) fn current(container: &ContainerStatus) -> Option<&str> {
    container.batch.last().filter(|one| one.succeeded_ms.is_none()).map(|one| one.task_id.as_str())
}

fn update_of(one: BatchTaskStatus, batch: &TaskStatus, container: &ContainerStatus) -> TaskUpdate {
    let BatchTaskStatus { task_id, container_id, cpu_seconds, peak_memory_mib, .. } = one;
    let (status, container) = match one.succeeded_ms {
        None => (batch.clone(), ContainerStatus { container_id, ..container.clone() }),
        Some(timestamp_ms) => {
            let finished = TaskStatus::of("", batch.agent, TaskState::Finished, Reason::None);
            (
                TaskStatus { timestamp_ms, exit_code: Some(0), handle: batch.handle, ..finished },
                ContainerStatus {
                    container_id,
                    cpu_seconds,
                    peak_memory_mib,
                    results_kept_s: container.results_kept_s,
                    ..Default::default()
                },
            )
        }
    };
    let container = Some(container.encode_to_vec().into());
    TaskUpdate {
        status: TaskStatus { name: task_id, container, ..status },
        started_ms: Some(one.started_ms),
    }
}
