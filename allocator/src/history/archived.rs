//! What is written down of an ended task.

use super::TaskHistory;
use crate::{
    convert::task::{container_status, reason_out, state_out, status_time_ms},
    jobs::{self, batch},
    lending_report::counter::{Phase, Reading, Subject},
    task_archive::TaskArchive,
};
use headroom_allocator_core::{
    command::FrameworkInfo,
    executor::Kind,
    ids::FrameworkId,
    machine::State,
    tasks::{EndedTask, Task},
};
use headroom_proto::v1::{Reason, TaskState};
use std::sync::Arc;

/// The tasks that have exited with a launch, each with its start if that is not the launch's: several for a batch.
pub(super) fn tasks_of(
    ended: &Arc<EndedTask>,
    history: &TaskHistory,
) -> Vec<(Arc<EndedTask>, Option<u64>)> {
    let earlier = history.container();
    let Some(updates) =
        batch::split(&ended.status, !earlier.batch.is_empty(), batch::current(&earlier))
    else {
        return vec![(Arc::clone(ended), None)];
    };
    let of_task = |batch::TaskUpdate { status, started_ms }| {
        let mut task = Task::clone(&ended.task);
        (task.name, task.state) = (status.name.as_str().into(), status.state);
        let (task, status) = (Arc::new(task), Arc::new(status));
        (Arc::new(EndedTask { task, status, ..EndedTask::clone(ended) }), started_ms)
    };
    updates.into_iter().map(of_task).collect()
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
        cpu_seconds: container.cpu_seconds,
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

/// The tasks of a removed job that waited for a lost node. Nothing else says any more that their data is there, and this
/// allocator may never have seen them run.
pub(super) fn stranded(
    state: &State,
    id: FrameworkId,
    info: &FrameworkInfo,
    now_ms: u64,
) -> Vec<TaskArchive> {
    let mut homes = jobs::homes(&info.job);
    homes.retain(|(_, home, _)| {
        state.agents.iter().all(|agent| agent.node.hostname != *home || !agent.connected)
    });
    let row = |(task, host, has_own_volumes)| TaskArchive {
        ended_ms: now_ms,
        task,
        framework_id: id.to_string(),
        framework: info.name.clone(),
        role: info.roles.first().cloned().unwrap_or_default(),
        user: info.user.clone(),
        principal: info.principal.clone(),
        host,
        state: TaskState::Lost.as_str_name().to_owned(),
        reason: Reason::AgentLost.as_str_name().to_owned(),
        has_own_volumes,
        ..TaskArchive::default()
    };
    homes.into_iter().map(row).collect()
}
