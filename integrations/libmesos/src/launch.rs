//! Which tasks an ACCEPT launches, and what becomes of them when its answer is missing or a refusal.

use prost::Message;

use crate::{
    task_status::TaskStatus,
    wire::{Body, Call, Reconcile, Task, Update},
};

const LAUNCH: i32 = 1;

/// `mesos.Offer.Operation`, as far as it launches tasks.
#[derive(Message)]
struct Operation {
    #[prost(int32, optional, tag = "1")]
    kind: Option<i32>,
    #[prost(message, optional, tag = "2")]
    launch: Option<Tasks>,
    #[prost(message, optional, tag = "7")]
    launch_group: Option<LaunchGroup>,
}

#[derive(Message)]
struct LaunchGroup {
    #[prost(message, optional, tag = "2")]
    task_group: Option<Tasks>,
}

#[derive(Message)]
struct Tasks {
    /// Each an encoded TaskInfo.
    #[prost(bytes = "vec", repeated, tag = "1")]
    tasks: Vec<Vec<u8>>,
}

#[derive(Message)]
struct TaskInfo {
    #[prost(bytes = "vec", required, tag = "2")]
    task_id: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "3")]
    agent_id: Option<Vec<u8>>,
}

/// The operation that launches these tasks, each an encoded TaskInfo.
pub(crate) fn operation(tasks: Vec<Vec<u8>>) -> Vec<u8> {
    let launch = Some(Tasks { tasks });
    Operation { kind: Some(LAUNCH), launch, launch_group: None }.encode_to_vec()
}

fn tasks(call: &Call) -> Vec<Task> {
    let Some(Body::Accept(accept)) = &call.body else { return Vec::new() };
    let operations = accept.operations.iter().filter_map(|it| Operation::decode(&**it).ok());
    let launched = operations.flat_map(|operation| {
        let group = operation.launch_group.and_then(|group| group.task_group);
        operation.launch.into_iter().chain(group).flat_map(|tasks| tasks.tasks)
    });
    let launched = launched.filter_map(|task| TaskInfo::decode(&*task).ok());
    launched.map(|task| Task { task_id: task.task_id, agent_id: task.agent_id }).collect()
}

/// What to send when it is unknown whether the master has done a call. An ACCEPT that was done
/// must not be repeated: its tasks would be reported as lost.
pub(crate) fn repeated(call: Call) -> Option<Call> {
    if !matches!(call.body, Some(Body::Accept(_))) {
        return Some(call);
    }
    // An empty list would ask for all tasks.
    let tasks = Some(tasks(&call)).filter(|tasks| !tasks.is_empty())?;
    Some(Body::Reconcile(Reconcile { tasks }).into())
}

/// Updates for the tasks of an ACCEPT that the master refused.
pub(crate) fn lost(call: &Call, reason: &str) -> Vec<Update> {
    let updates = tasks(call).into_iter().map(|task| {
        let status = TaskStatus::lost(task.task_id, task.agent_id, reason.to_owned());
        Update { status: status.encode_to_vec() }
    });
    updates.collect()
}
