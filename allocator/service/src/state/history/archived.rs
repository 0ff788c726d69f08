//! What is written down of an ended task.

use super::TaskHistory;
use crate::{
    convert::task::{container_status, reason_out, state_out, status_time_ms},
    state::task_archive::TaskArchive,
};
use headroom_allocator_core::{
    command::FrameworkInfo,
    executor::Kind,
    tasks::{EndedTask, Task},
};
use headroom_proto::v1::{BatchTaskStatus, ContainerStatus, Reason};
use headroom_server::lending_report::counter::{Phase, Reading, Subject};
use headroom_types::task_status::{self, TaskState, TaskStatus};
use prost::Message as _;
use std::sync::Arc;

/// The tasks that have exited with a launch: several for a batch.
pub(super) fn tasks_of(ended: &Arc<EndedTask>) -> Vec<Arc<EndedTask>> {
    let mut container = container_status(ended.status.container.as_deref()).unwrap_or_default();
    let batch = std::mem::take(&mut container.batch);
    let of_task = |BatchTaskStatus { task_id, container_id, succeeded_ms, .. }| {
        let finished =
            TaskStatus::of("", ended.status.agent, TaskState::Finished, task_status::Reason::None);
        let status = succeeded_ms.map_or_else(
            || TaskStatus::clone(&ended.status),
            |timestamp_ms| TaskStatus {
                timestamp_ms,
                exit_code: Some(0),
                handle: ended.status.handle,
                ..finished
            },
        );
        let container =
            Some(ContainerStatus { container_id, ..container.clone() }.encode_to_vec().into());
        let mut task = Task::clone(&ended.task);
        task.name = task_id.as_str().into();
        task.state = status.state;
        let status = TaskStatus { name: task_id, container, ..status };
        Arc::new(EndedTask {
            task: Arc::new(task),
            status: Arc::new(status),
            ..EndedTask::clone(ended)
        })
    };
    if batch.is_empty() {
        vec![Arc::clone(ended)]
    } else {
        batch.into_iter().map(of_task).collect()
    }
}

/// `removed`: its framework, if that was removed before the task exited.
pub(super) fn describe(
    ended: &EndedTask,
    removed: Option<&FrameworkInfo>,
    history: &TaskHistory,
    now_ms: u64,
) -> TaskArchive {
    let (task, status) = (&ended.task, &ended.status);
    let container = container_status(status.container.as_deref()).unwrap_or_default();
    // The container's own counter is that of a batch's last task.
    let earlier = container.batch.iter().rev().skip(1).filter_map(|task| task.cpu_seconds);
    TaskArchive {
        ended_ms: status_time_ms(status, now_ms),
        started_ms: history.started_ms(),
        task: task.name.to_string(),
        framework_id: task.framework.to_string(),
        framework: removed.map_or(&ended.framework_name, |info| &info.name).clone(),
        role: ended.role.to_string(),
        user: removed.map_or(&ended.framework_user, |info| &info.user).clone(),
        principal: removed.map_or(&ended.framework_principal, |info| &info.principal).clone(),
        host: ended.hostname.clone(),
        is_lent: task.revocable,
        state: state_out(status.state).as_str_name().to_owned(),
        reason: reason_out(status.reason).as_str_name().to_owned(),
        exit_code: status.exit_code,
        signal: status.signal,
        cpus: task.request.amounts.cpus(),
        memory_mib: task.request.amounts.memory_mib(),
        cpu_seconds: container.cpu_seconds.map(|last| last + earlier.sum::<f64>()),
        peak_memory_mib: container.peak_memory_mib,
        has_own_volumes: container.has_own_volumes || history.container().has_own_volumes,
    }
}

/// What the end of a lent task adds to the lending report.
pub(super) fn last_reading(ended: &EndedTask, past: &TaskArchive) -> Option<Reading> {
    let task = &ended.task;
    // A default executor's CPU time is that of its tasks, which are counted themselves.
    if !task.revocable || matches!(task.kind, Kind::Executor { is_default: true, .. }) {
        return None;
    }
    let is_preempted = reason_out(ended.status.reason) == Reason::Preempted;
    let (node, user, principal) = (past.host.clone(), past.user.clone(), past.principal.clone());
    Some(Reading {
        key: Reading::task_key(task.handle.number()),
        subject: Subject::Tasks { node, user, principal },
        value: past
            .cpu_seconds
            .or(task.usage.cpu_seconds)
            .filter(|it| it.is_finite())
            .unwrap_or(0.0),
        started_ms: past.started_ms.unwrap_or(past.ended_ms),
        at_ms: past.ended_ms,
        phase: if is_preempted { Phase::Preempted } else { Phase::Finished },
    })
}
