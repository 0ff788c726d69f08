//! Converts the tasks of Mesos frameworks to launches.

use super::{
    check::{check_in, health_in},
    command::{command_in, command_of},
    container::{container_in, shares_limits, volumes_of_process},
};
use crate::resources::{Asked, resources_in};
use headroom_allocator_core::{accept::Placed, command::RequestedTask, executor::Executor};
use headroom_allocator_service::convert::{spec, task::task_name, task_metadata};
use headroom_proto::{
    mesos::v1::{
        CommandInfo, ContainerInfo, DurationInfo, ExecutorInfo, FrameworkId, TaskInfo,
        container_info, executor_info,
    },
    v1,
};
use headroom_types::{
    ids::AgentId,
    resources::{MAX_AMOUNT, Resources},
};
use prost::Message;
use std::sync::Arc;

/// Of each container, as in Mesos.
pub(super) const LEAST_MEMORY_MIB: f64 = 32.0;

/// Reads a task to launch. An invalid one carries its error, sent as its status update.
pub(super) fn launch_in(framework: &str, info: &TaskInfo) -> Placed {
    let name = info.task_id.value.clone();
    match try_launch(framework, info) {
        Ok((launch, parts)) => (RequestedTask { agent: Some(agent_of(info)), ..launch }, parts),
        Err(fault) => {
            let (agent, fault) = (Some(agent_of(info)), Some(fault));
            (RequestedTask { name, agent, fault, ..RequestedTask::default() }, None)
        }
    }
}

/// The agent that the framework named. An id that cannot be parsed never matches an agent.
pub(super) fn agent_of(info: &TaskInfo) -> AgentId {
    info.agent_id.value.parse().unwrap_or(AgentId::from_number(0))
}

fn try_launch(framework: &str, info: &TaskInfo) -> Result<Placed, String> {
    let name = task_name("task_id", info.task_id.value.clone()).map_err(|w| w.to_string())?;
    let Asked { resources: request, parts, revocable } = resources_in(&info.resources)?;
    let parts = Some(parts.reserved());
    if !shares_limits(info) {
        return Err("only tasks in a task group may have 'share_cgroups' set to 'false'".to_owned());
    }
    let (task, executor) = match (&info.executor, &info.command) {
        (Some(_), Some(_)) | (None, None) => {
            return Err("a task has a command or an executor, and not both".to_owned());
        }
        (Some(_), None) if !info.limits.is_empty() => {
            let fault = "limits: the container of its executor limits all tasks in it together";
            return Err(fault.to_owned());
        }
        (None, Some(command)) => (with_least_memory(&request, command_task(info, command)?), None),
        (Some(executor), None) => {
            is_of(framework, executor)?;
            (inside(info), Some(Arc::new(executor_in(&in_order(framework, executor))?)))
        }
    };
    let launch = spec::task(name, request, task).map_err(|wrong| wrong.to_string())?;
    Ok((RequestedTask { revocable, executor, ..launch }, parts))
}

/// Mesos never limits a container's memory to less than 32 MiB, whatever its task requests.
pub(super) fn with_least_memory(request: &Resources, task: v1::TaskInfo) -> v1::TaskInfo {
    let is_small = request.amounts.memory_mib() < LEAST_MEMORY_MIB;
    let limit = task.limit_memory_mib.map(|limit| limit.max(LEAST_MEMORY_MIB));
    let limit = limit.or(is_small.then_some(LEAST_MEMORY_MIB));
    v1::TaskInfo { limit_memory_mib: limit, ..task }
}

/// The same executor in one order. The core compares descriptions byte by byte, and some frameworks
/// write theirs from an unordered map.
pub(super) fn in_order(framework: &str, executor: &ExecutorInfo) -> ExecutorInfo {
    let mut executor = executor.clone();
    executor.framework_id = Some(FrameworkId { value: framework.to_owned() });
    executor.resources.sort_by_cached_key(Message::encode_to_vec);
    let environment = executor.command.as_mut().and_then(|command| command.environment.as_mut());
    if let Some(environment) = environment {
        environment.variables.sort_by(|a, b| a.name.cmp(&b.name));
    }
    executor
}

/// Checks that an executor names no other framework.
pub(super) fn is_of(framework: &str, executor: &ExecutorInfo) -> Result<(), String> {
    match executor.framework_id.as_ref().map(|id| &id.value) {
        Some(id) if id != framework => {
            Err(format!("ExecutorInfo has an invalid FrameworkID: {id} instead of {framework}"))
        }
        _ => Ok(()),
    }
}

/// A task that an executor of its framework's own runs.
pub(super) fn inside(info: &TaskInfo) -> v1::TaskInfo {
    v1::TaskInfo {
        command: Some(v1::Command::default()),
        about: task_metadata::of_mesos_task(info),
        mesos: Some(v1::Mesos { task_info: info.encode_to_vec(), ..v1::Mesos::default() }),
        ..v1::TaskInfo::default()
    }
}

/// Reads a task that has its own container.
pub(super) fn command_task(info: &TaskInfo, command: &CommandInfo) -> Result<v1::TaskInfo, String> {
    if let Some(other) = info.limits.keys().find(|kind| !["cpus", "mem"].contains(&kind.as_str())) {
        return Err(format!("limits: {other:?} cannot be limited, only cpus and mem"));
    }
    let limit = |kind| info.limits.get(kind).map(|scalar| scalar.value);
    // Without a memory limit here, the request would be the limit.
    let memory = limit("mem").map(|mib| if mib == f64::INFINITY { MAX_AMOUNT } else { mib });
    let Contained { container, command, volumes } = contained(info.container.as_ref(), command)?;
    let grace = info.kill_policy.as_ref().and_then(|policy| policy.grace_period.as_ref());
    let longest = info.max_completion_time.as_ref();
    Ok(v1::TaskInfo {
        command: Some(command),
        about: task_metadata::of_mesos_task(info),
        limit_cpus: limit("cpus").filter(|cpus| *cpus != f64::INFINITY),
        limit_memory_mib: memory,
        kill_grace_ms: span_ms("kill_policy.grace_period", grace)?,
        // As in Mesos, 0 is no limit.
        max_completion_ms: span_ms("max_completion_time", longest)?.filter(|ms| *ms > 0),
        health_check: info.health_check.as_ref().map(health_in).transpose()?,
        check: info.check.as_ref().map(check_in).transpose()?,
        container,
        volumes,
        ..v1::TaskInfo::default()
    })
}

/// Converts a span of time, which cannot be negative.
pub(super) fn span_ms(field: &str, span: Option<&DurationInfo>) -> Result<Option<u64>, String> {
    let Some(DurationInfo { nanoseconds }) = span else { return Ok(None) };
    let ns = u64::try_from(*nanoseconds);
    ns.map(|ns| Some(ns / 1_000_000)).map_err(|_| format!("{field}: {nanoseconds} ns is negative"))
}

/// A command and its container.
struct Contained {
    container: Option<v1::Container>,
    command: v1::Command,
    /// Of a task without an image. Those of an image are in `container`.
    volumes: Vec<v1::DockerVolume>,
}

/// Converts a command and its container. A shell command replaces the image's entrypoint. Without a
/// shell, a Docker container passes the program and all arguments to the entrypoint, and a Mesos
/// container replaces the entrypoint with the program.
fn contained(given: Option<&ContainerInfo>, command: &CommandInfo) -> Result<Contained, String> {
    let Some(mut docker) = given.map(container_in).transpose()?.flatten() else {
        let volumes = given.map(volumes_of_process).transpose()?.unwrap_or_default();
        return Ok(Contained { container: None, command: command_in(command)?, volumes });
    };
    let is_docker = given.is_some_and(|given| given.r#type() == container_info::Type::Docker);
    let command = match &command.value {
        Some(value) if is_docker && !command.shell() => {
            let words = [value].into_iter().chain(&command.arguments).cloned();
            command_of(String::new(), words.collect(), command)?
        }
        Some(value) if !command.shell() => {
            let key = "entrypoint".to_owned();
            docker.parameters.push(v1::DockerParameter { key, value: value.clone() });
            let arguments = command.arguments.iter().skip(1).cloned();
            command_of(String::new(), arguments.collect(), command)?
        }
        Some(_) => command_in(command)?,
        // The image's own command, with these arguments.
        None => command_of(String::new(), command.arguments.clone(), command)?,
    };
    let kind = Some(v1::container::Kind::Docker(docker));
    Ok(Contained { container: Some(v1::Container { kind }), command, volumes: Vec::new() })
}

pub(super) fn executor_in(info: &ExecutorInfo) -> Result<Executor, String> {
    let id = info.executor_id.value.clone();
    let id = task_name("executor_id", id).map_err(|wrong| wrong.to_string())?;
    if info.r#type() == executor_info::Type::Default {
        return Err(format!(
            "executor {id:?}: 'ExecutorInfo.type' must be 'CUSTOM'; the default executor runs task \
             groups only (LAUNCH_GROUP)"
        ));
    }
    let Some(command) = &info.command else {
        return Err(format!("executor {id:?} has no command"));
    };
    let Asked { resources: request, parts, .. } = resources_in(&info.resources)?;
    let Contained { container, command, volumes } = contained(info.container.as_ref(), command)?;
    let grace = info.shutdown_grace_period.as_ref();
    let task = v1::TaskInfo {
        command: Some(command),
        container,
        volumes,
        kill_grace_ms: span_ms("shutdown_grace_period", grace)?,
        about: task_metadata::of_executor(info),
        mesos: Some(v1::Mesos { executor_info: info.encode_to_vec(), ..v1::Mesos::default() }),
        ..v1::TaskInfo::default()
    };
    spec::executor(id, request, parts.reserved(), task).map_err(|wrong| wrong.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::mesos::v1::{
        Environment, ExecutorId, Resource, TaskId,
        environment::Variable,
        value::{self, Scalar},
    };

    /// D9 and D11: these were dropped without a word, or the message named something else.
    #[test]
    fn what_a_task_cannot_have_is_refused_by_name() {
        let scalar = |value| Scalar { value };
        let cpus = Resource {
            name: "cpus".into(),
            r#type: value::Type::Scalar.into(),
            scalar: Some(scalar(1.0)),
            ..Resource::default()
        };
        let command = CommandInfo { value: Some("true".into()), ..CommandInfo::default() };
        let mem = Resource { name: "mem".into(), scalar: Some(scalar(32.0)), ..cpus.clone() };
        let task = TaskInfo {
            task_id: TaskId { value: "t".into() },
            resources: vec![cpus, mem],
            command: Some(command.clone()),
            ..TaskInfo::default()
        };
        let executor = |framework: &str| ExecutorInfo {
            executor_id: ExecutorId { value: "e".into() },
            framework_id: Some(FrameworkId { value: framework.into() }),
            command: Some(command.clone()),
            ..ExecutorInfo::default()
        };
        let inside = |framework| TaskInfo {
            command: None,
            executor: Some(executor(framework)),
            ..task.clone()
        };
        let limited = |kind: &str| [(kind.to_owned(), scalar(2.0))].into();
        let late = Some(DurationInfo { nanoseconds: -1 });
        let fault = |task: &TaskInfo| launch_in("F1-1", task).0.fault;
        assert_eq!((fault(&task), fault(&inside("F1-1"))), (None, None));
        for (wrong, word) in [
            (TaskInfo { limits: limited("foo"), ..task.clone() }, "\"foo\" cannot be limited"),
            (TaskInfo { limits: limited("cpus"), ..inside("F1-1") }, "limits"),
            (TaskInfo { max_completion_time: late, ..task.clone() }, "max_completion_time: -1 ns"),
            (inside("F1-2"), "F1-2 instead of F1-1"),
        ] {
            let fault = fault(&wrong).expect(word);
            assert!(fault.contains(word), "{word}: {fault}");
        }
        let endless = TaskInfo {
            limits: [("mem".to_owned(), scalar(f64::INFINITY))].into(),
            max_completion_time: Some(DurationInfo { nanoseconds: 0 }),
            ..task.clone()
        };
        let launch = launch_in("F1-1", &endless).0;
        assert_eq!(launch.fault, None, "neither is a limit");
        let given = v1::TaskInfo::decode(&launch.payload[..]).unwrap();
        assert_eq!((given.max_completion_ms, given.limit_memory_mib), (None, Some(MAX_AMOUNT)));
        let without_memory = TaskInfo { resources: task.resources[..1].to_vec(), ..task.clone() };
        assert_eq!(fault(&without_memory), None, "it may use 32 MiB");
        let inside = TaskInfo { resources: without_memory.resources, ..inside("F1-1") };
        let launch = launch_in("F1-1", &inside).0;
        assert_eq!(launch.fault, None);
        let limit = v1::TaskInfo::decode(&launch.payload[..]).unwrap().limit_memory_mib;
        assert_eq!(limit, None, "its executor's container has the limit");
    }

    #[test]
    fn an_executor_is_the_same_in_any_order() {
        let variable = |name: &str| Variable { name: name.into(), ..Variable::default() };
        let executor = |names: [&str; 2], framework_id| ExecutorInfo {
            executor_id: ExecutorId { value: "e".into() },
            framework_id,
            command: Some(CommandInfo {
                environment: Some(Environment { variables: names.map(variable).to_vec() }),
                ..CommandInfo::default()
            }),
            ..ExecutorInfo::default()
        };
        let id = FrameworkId { value: "F1-1".into() };
        let one = in_order("F1-1", &executor(["a", "b"], None));
        assert_eq!(one, in_order("F1-1", &executor(["b", "a"], Some(id))));
    }
}
