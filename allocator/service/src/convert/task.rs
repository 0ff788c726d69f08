//! Converts the names, states and statuses of tasks.

use super::{MAX_NAME_BYTES, Wrong, cut, uuid, wrong};
use headroom_allocator_core::{machine::State, tasks::Task};
use headroom_proto::{
    jobs::MAX_BATCH_TASKS,
    v1::{self, check_status::Kind as Found},
};
use headroom_types::{
    ids::AgentId,
    names::name_error,
    task_status::{CheckResult, Reason, TaskState, TaskStatus},
};
use prost::Message as _;
use std::{fmt::Display, sync::Arc, time::Duration};

/// Maximum time between SIGTERM and SIGKILL.
pub(crate) const MAX_GRACE: Duration = Duration::from_secs(24 * 3_600);

pub fn task_name(field: impl Display, name: String) -> Result<String, Wrong> {
    match name_error(&name) {
        None => Ok(name),
        Some(fault) if name.is_empty() || name.len() > MAX_NAME_BYTES => Err(wrong(field, fault)),
        Some(fault) => Err(wrong(field, format_args!("{name:?} {fault}"))),
    }
}

pub fn grace_in(field: &str, grace_ms: Option<u64>) -> Result<Option<Duration>, Wrong> {
    let grace = grace_ms.map(Duration::from_millis);
    if grace.is_some_and(|grace| grace > MAX_GRACE) {
        return Err(wrong(field, "is more than a day"));
    }
    Ok(grace)
}

pub(crate) fn state_in(field: &str, state: i32) -> Result<TaskState, Wrong> {
    TaskState::try_from(state).map_err(|problem| wrong(field, problem))
}

pub fn state_out(state: TaskState) -> v1::TaskState {
    v1::TaskState::try_from(i32::from(state)).unwrap_or_default()
}

/// The state of a task as readers see it: nobody knows whether the tasks of a silent agent run.
pub fn state_seen(state: &State, task: &Task) -> TaskState {
    let answers = state.agents.get(task.agent).is_some_and(|agent| agent.connected);
    if answers || task.state.is_terminal() { task.state } else { TaskState::Unreachable }
}

pub fn reason_out(reason: Reason) -> v1::Reason {
    v1::Reason::try_from(i32::from(reason)).unwrap_or_default()
}

/// Maximum number of IP addresses of a container.
const MAX_ADDRESSES: usize = 16;

/// Encodes a container's status for the core, which does not read it. Parts that are too long are cut
/// or left out.
fn container_status_in(mut status: v1::ContainerStatus) -> Arc<[u8]> {
    status.container_id.truncate(status.container_id.floor_char_boundary(MAX_NAME_BYTES));
    status.executor_id.truncate(status.executor_id.floor_char_boundary(MAX_NAME_BYTES));
    status.ip_addresses.retain(|address| address.len() <= MAX_NAME_BYTES);
    status.ip_addresses.truncate(MAX_ADDRESSES);
    status.network_name.truncate(status.network_name.floor_char_boundary(MAX_NAME_BYTES));
    status.peer_key.truncate(status.peer_key.floor_char_boundary(MAX_NAME_BYTES));
    status.image_id.truncate(status.image_id.floor_char_boundary(MAX_NAME_BYTES));
    status.batch.truncate(MAX_BATCH_TASKS);
    status.batch.retain(|one| one.task_id.len().max(one.container_id.len()) <= MAX_NAME_BYTES);
    status.encode_to_vec().into()
}

/// Decodes a container's status from the core.
pub fn container_status(bytes: Option<&[u8]>) -> Option<v1::ContainerStatus> {
    v1::ContainerStatus::decode(bytes?).ok()
}

/// When the update was made, or `now_ms` if it does not say.
pub(crate) const fn status_time_ms(status: &TaskStatus, now_ms: u64) -> u64 {
    if status.timestamp_ms > 0 { status.timestamp_ms } else { now_ms }
}

pub(crate) fn status_in(agent: AgentId, status: v1::TaskStatus) -> Result<TaskStatus, Wrong> {
    Ok(TaskStatus {
        name: task_name("status.task_id", status.task_id)?,
        agent: Some(agent),
        state: state_in("status.state", status.state)?,
        latest: None,
        reason: status.reason.into(),
        message: cut(status.message),
        exit_code: status.exit_code,
        signal: status.signal,
        uuid: uuid("status.uuid", &status.uuid)?,
        timestamp_ms: status.timestamp_ms,
        payload: status.mesos,
        healthy: status.healthy,
        check: status.check.and_then(result_in),
        handle: None,
        container: status.container.map(container_status_in),
    })
}

pub fn status_out(status: TaskStatus) -> v1::TaskStatus {
    v1::TaskStatus {
        task_id: status.name,
        agent_id: status.agent.map(|agent| agent.to_string()).unwrap_or_default(),
        state: state_out(status.state).into(),
        reason: reason_out(status.reason).into(),
        message: status.message,
        exit_code: status.exit_code,
        signal: status.signal,
        uuid: status.uuid.map(|uuid| uuid.to_vec()).unwrap_or_default(),
        timestamp_ms: status.timestamp_ms,
        mesos: status.payload,
        healthy: status.healthy,
        check: status.check.map(result_out),
        container: container_status(status.container.as_deref()),
    }
}

pub(super) use headroom_server::wire::result_out;

pub(super) fn result_in(status: v1::CheckStatus) -> Option<CheckResult> {
    Some(match status.kind? {
        Found::Command(found) => CheckResult::Command(found.exit_code),
        Found::Http(found) => CheckResult::Http(found.status_code),
        Found::Tcp(found) => CheckResult::Tcp(found.succeeded),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_and_reasons_have_the_numbers_of_the_wire() {
        for number in 1..100 {
            let states = (v1::TaskState::try_from(number), TaskState::try_from(number));
            let states =
                (states.0.map(|it| format!("{it:?}")), states.1.map(|it| format!("{it:?}")));
            assert_eq!(states.0.ok(), states.1.ok());
            let known = v1::Reason::try_from(number).unwrap_or_default();
            assert_eq!(reason_out(number.into()), known);
            if known != v1::Reason::Unspecified {
                assert_eq!(format!("{:?}", Reason::from(number)), format!("{known:?}"));
            }
        }
        assert_eq!(reason_out(Reason::NotOnAgent), v1::Reason::Reconciliation);
    }
}
