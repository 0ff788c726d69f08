//! Descriptions of tasks and executors, as their agents get them. Whichever API a description came from, it
//! is checked once and encoded once, here.

mod check;
mod command;
mod container;

use super::{
    MAX_NAME_BYTES, Wrong,
    amounts::{cpus_and_memory, resources_out},
    at_most, plain,
    task::grace_in,
    wrong,
};
use headroom_allocator_core::{command::RequestedTask, executor::Executor};
use headroom_proto::{jobs::MAX_BATCH_TASKS, v1};
use headroom_types::{reservation::Parts, resources::Resources};
use prost::Message as _;

/// Maximum number of labels of a task. The bound is high because some tools store their configuration
/// in labels.
pub(crate) const MAX_TASK_LABELS: usize = 1_024;
/// Maximum length of a label's value, in bytes.
pub(crate) const MAX_LABEL_BYTES: usize = 64 << 10;

/// A task to launch. The core gets its name and resources, the agent the whole description.
pub fn task(name: String, request: Resources, info: v1::TaskInfo) -> Result<RequestedTask, Wrong> {
    let field = |part: &str| format!("task {name:?}, {part}");
    if request.is_empty() {
        return Err(wrong(field("resources"), "ask for something"));
    }
    // Otherwise its framework's own executor runs it, in the executor's container.
    if info.mesos.is_none() {
        limits(&field, &request, &info)?;
        if info.command.is_none() {
            return Err(wrong(field("command"), "is missing"));
        }
        container(&field, &request, &info)?;
    }
    labels(&field, &info)?;
    at_most(field("batch"), info.batch.len(), MAX_BATCH_TASKS)?;
    let payload = encoded(&name, &request, info);
    Ok(RequestedTask { name, request, payload, ..RequestedTask::default() })
}

/// An executor of a framework. Mesos' default executor has no command.
pub fn executor(
    id: String,
    request: Resources,
    reserved: Parts,
    info: v1::TaskInfo,
) -> Result<Executor, Wrong> {
    container(&|part| format!("executor {id:?}, {part}"), &request, &info)?;
    let is_default = info.command.is_none();
    let payload = encoded(&id, &request, info);
    Ok(Executor { id, request, reserved: Some(reserved), is_default, payload })
}

fn encoded(name: &str, request: &Resources, info: v1::TaskInfo) -> Vec<u8> {
    let resources = Some(resources_out(request));
    v1::TaskInfo { task_id: name.to_owned(), resources, ..info }.encode_to_vec()
}

fn limits(
    field: &dyn Fn(&str) -> String,
    request: &Resources,
    info: &v1::TaskInfo,
) -> Result<(), Wrong> {
    // Without a memory limit, a task may use no more than its request, or what its group has.
    let is_limited = info.limit_memory_mib.is_some() || info.shares_limits;
    if request.amounts.memory_milli_mib() == 0 && !is_limited {
        return Err(wrong(field("resources.memory_mib"), "is 0: the task could not hold a byte"));
    }
    let limit = cpus_and_memory(info.limit_cpus, info.limit_memory_mib);
    let limit = limit.map_err(|problem| wrong(field("limits"), problem))?;
    let below = "is less than the request";
    if info.limit_cpus.is_some() && limit.cpus_milli() < request.amounts.cpus_milli() {
        return Err(wrong(field("limit_cpus"), below));
    }
    let memory = request.amounts.memory_milli_mib();
    if info.limit_memory_mib.is_some() && limit.memory_milli_mib() < memory {
        return Err(wrong(field("limit_memory_mib"), below));
    }
    Ok(())
}

/// Checks all that runs in a container.
fn container(
    field: &dyn Fn(&str) -> String,
    request: &Resources,
    info: &v1::TaskInfo,
) -> Result<(), Wrong> {
    grace_in(&field("kill_grace_ms"), info.kill_grace_ms)?;
    at_most(field("volumes"), info.volumes.len(), container::MAX_PARTS)?;
    if let Some(command) = &info.command {
        command::check(field, command, info.container.is_some())?;
    }
    if let Some(container) = &info.container {
        container::check(field, request, container)?;
    }
    if info.max_completion_ms == Some(0) {
        return Err(wrong(field("max_completion_ms"), "is 0: it could not run at all"));
    }
    if let Some(health) = &info.health_check {
        check::health(field, health)?;
    }
    info.check.as_ref().map_or(Ok(()), |given| check::check(field, "check", given))
}

fn labels(field: &dyn Fn(&str) -> String, info: &v1::TaskInfo) -> Result<(), Wrong> {
    plain(field("name"), info.name.clone(), MAX_NAME_BYTES)?;
    at_most(field("labels"), info.labels.len(), MAX_TASK_LABELS)?;
    for (key, value) in &info.labels {
        plain(field("labels"), key.clone(), MAX_NAME_BYTES)?;
        if value.len() > MAX_LABEL_BYTES {
            let problem = format_args!("{key} has {} bytes, not {MAX_LABEL_BYTES}", value.len());
            return Err(wrong(field("labels"), problem));
        }
    }
    Ok(())
}
