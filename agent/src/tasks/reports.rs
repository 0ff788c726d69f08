//! Messages about tasks, on their way to the allocator.

use super::{TaskManager, state_files, warning};
use headroom_agent_core::{
    failure::FailureCause,
    status_update::StatusUpdate,
    task::{Place, Task},
    termination::EndCause,
};
use headroom_agent_runtime::{containerizer::Container, containers::batch};
use headroom_proto::v1 as wire;
use headroom_types::{
    resources::MIB,
    task_status::{Eviction, TaskState},
};
use tracing::{error, warn};

impl TaskManager {
    /// Sends the oldest unacknowledged update of a task. Returns false if there is no room.
    pub(super) fn send(&self, handle: u64) -> bool {
        let Some(task) = self.tasks.get(handle) else { return true };
        let Some(oldest) = task.updates.iter().next() else { return true };
        let mut update = oldest.update.clone();
        if oldest.has_status_file
            && let Some(dir) = self.dir(task)
        {
            match state_files::read_payload(&dir, &oldest.uuid) {
                Ok(payload) => update.executor_status = payload,
                Err(error) => error!(task = task.name, "lost an executor's status: {error}"),
            }
        }
        let uuid = oldest.uuid.parse::<uuid::Uuid>().unwrap_or_default();
        let status = status_out(&update, &task.name, uuid.as_bytes().to_vec());
        let container = self.container_status(task, &update);
        self.report(task, task.state, Some(wire::TaskStatus { container, ..status }))
    }

    /// The newest update of a task, for a hello: an allocator that has just started knows none.
    pub(super) fn newest_status(&self, task: &Task) -> Option<wire::TaskStatus> {
        let newest = task.updates.newest()?;
        let status = status_out(newest, &task.name, Vec::new());
        Some(wire::TaskStatus { container: self.container_status(task, newest), ..status })
    }

    fn container_status(
        &self,
        task: &Task,
        update: &StatusUpdate,
    ) -> Option<wire::ContainerStatus> {
        let container = self.container(task)?;
        let mut status = container.status(self.place.ip);
        // While a batch starts, its list would still grow.
        if !container.spec().batch.is_empty() && (task.has_ended() || !container.is_starting()) {
            status.batch = batch::status(container.dir(), container.spec());
        }
        // A kill for a lent task's disk request could hit the next task of a batch.
        let has_disk_limit = task.revocable && task.order.amounts.disk_milli_mib() > 0;
        if update.state == TaskState::Finished && task.place == Place::Alone && !has_disk_limit {
            status.run_ms = container.mean_run_ms(&status.batch);
        }
        let usage = update.usage.as_deref().cloned().unwrap_or_default();
        Some(wire::ContainerStatus {
            memory_kills: update.memory_kills,
            was_warned: update.is_terminal()
                && warning::was_sent_before(container, update.timestamp_ms),
            missing_outputs: update.observed.missing_outputs.clone(),
            disk_was_full: update.observed.disk_was_full,
            was_paused: update.observed.was_paused,
            memory_ran_out_elsewhere: usage.has_run_out_of_memory_elsewhere(),
            mpi_abort: match update.end_cause {
                Some(EndCause::Aborted { rank, code }) => Some(wire::MpiAbort { rank, code }),
                _ => None,
            },
            results_kept_s: (!container.spec().results().is_empty()).then_some(self.results_kept_s),
            peak_memory_mib: usage.peak_without_cache_bytes().map(|bytes| bytes as f64 / MIB),
            time_use: usage
                .time_use
                .as_ref()
                .map(|it| Box::new(headroom_server::wire::time_use_out(it))),
            cpu_seconds: usage.cpu_usage_ns.map(|ns| ns as f64 / 1e9),
            cpu_wait_seconds: usage.cpu_wait_ns.map(|ns| ns as f64 / 1e9),
            cause: update.cause.map(cause_out).unwrap_or_default().into(),
            evicted_disk_mib: match update.eviction {
                Some(Eviction::DiskSpace { held_mib, .. }) => Some(held_mib),
                _ => None,
            },
            evicted_inodes: match update.eviction {
                Some(Eviction::DiskSpace { held_inodes, .. }) => held_inodes,
                _ => 0,
            },
            evicted_by_owner: update.eviction == Some(Eviction::ByOwner),
            ..status
        })
    }

    /// The container that a task runs in.
    pub(super) fn container(&self, task: &Task) -> Option<&Container> {
        let host = match task.place {
            Place::InExecutor(executor) => executor,
            _ => task.handle(),
        };
        self.containers.get(&host)
    }

    /// Sends a task's newest state without an update.
    pub(super) fn send_state(&self, handle: u64) {
        if let Some(task) = self.tasks.get(handle) {
            self.report(task, task.state, None);
        }
    }

    /// Reports a launch that came to nothing. If the report is lost with the stream, the allocator repeats
    /// the order.
    pub(super) fn refuse(&self, task: &Task, update: &StatusUpdate) {
        let Task { name, framework, .. } = task;
        warn!(task = name, framework, "did not launch the task: {}", update.message);
        let container = update.cause.map(|cause| wire::ContainerStatus {
            cause: cause_out(cause).into(),
            ..Default::default()
        });
        let status = wire::TaskStatus { container, ..status_out(update, &task.name, Vec::new()) };
        self.report(task, update.state, Some(status));
    }

    fn report(&self, task: &Task, latest: TaskState, status: Option<wire::TaskStatus>) -> bool {
        let update = wire::StatusUpdate {
            handle: task.handle(),
            framework_id: task.framework.clone(),
            status,
            latest_state: latest.into(),
        };
        self.outputs.statuses.try_send(update).is_ok()
    }
}

const fn cause_out(cause: FailureCause) -> wire::FailureCause {
    match cause {
        FailureCause::UnknownUser => wire::FailureCause::UnknownUser,
        FailureCause::NoSpace => wire::FailureCause::NoSpace,
        FailureCause::InputUnavailable => wire::FailureCause::InputUnavailable,
        FailureCause::DiskLimit => wire::FailureCause::DiskLimit,
    }
}

/// The message for the allocator; an empty `uuid` asks for no acknowledgement.
pub(super) fn status_out(update: &StatusUpdate, task: &str, uuid: Vec<u8>) -> wire::TaskStatus {
    wire::TaskStatus {
        task_id: task.to_owned(),
        agent_id: String::new(),
        state: update.state.into(),
        reason: update.reason.into(),
        message: update.message.clone(),
        exit_code: update.exit_code,
        signal: update.signal,
        uuid,
        timestamp_ms: update.timestamp_ms,
        mesos: update.executor_status.clone(),
        healthy: update.healthy,
        check: update.check.map(headroom_server::wire::result_out),
        container: None,
    }
}
