//! Converts and validates task groups. One executor runs all tasks of a group, and either all of them are
//! launched or none. The rules are those of Mesos (src/master/validation.cpp).

use super::{
    container::shares_limits,
    task::{
        LEAST_MEMORY_MIB, agent_of, command_task, executor_in, in_order, inside, is_of, span_ms,
        with_least_memory,
    },
};
use crate::resources::{Asked, resources_in};
use headroom_allocator_core::{accept::Placed, command::RequestedTask, executor::Executor};
use headroom_allocator_service::convert::{spec, task::task_name};
use headroom_proto::{
    mesos::v1::{
        ContainerInfo, ExecutorInfo, TaskInfo, Volume, container_info, executor_info::Type,
        offer::operation::LaunchGroup, volume, volume::source::sandbox_path,
    },
    v1,
};
use prost::Message as _;
use std::sync::Arc;

/// Maximum number of tasks in a group.
pub(super) const MAX_GROUP: usize = 1_000;
/// Maximum number of directories that a task shares with other tasks of its executor.
const MAX_SHARED: usize = 64;
/// Minimum resources of a group's executor, in thousandths (Mesos: MIN_CPUS, MIN_MEM).
const LEAST_CPUS_MILLI: u64 = 10;
/// Default time between SIGTERM and SIGKILL (Mesos: src/launcher/default_executor.cpp).
const DEFAULT_GRACE_MS: u64 = 3_000;

/// Reads a task group. If one task is wrong, every task of the group gets the error.
pub(super) fn group_in(framework: &str, group: &LaunchGroup) -> Vec<Placed> {
    let tasks = &group.task_group.tasks;
    match try_group(framework, &group.executor, tasks) {
        Ok(placed) => placed,
        Err(fault) => {
            let refused = |task: &TaskInfo| {
                let (name, agent) = (task.task_id.value.clone(), Some(agent_of(task)));
                (
                    RequestedTask {
                        name,
                        agent,
                        fault: Some(fault.clone()),
                        ..RequestedTask::default()
                    },
                    None,
                )
            };
            tasks.iter().map(refused).collect()
        }
    }
}

fn try_group(
    framework: &str,
    info: &ExecutorInfo,
    tasks: &[TaskInfo],
) -> Result<Vec<Placed>, String> {
    let executor = Arc::new(executor_of_group(framework, info)?);
    let shares = tasks.first().is_none_or(shares_limits);
    let each = tasks.iter().map(|task| {
        let placed = try_task(task, info, &executor).and_then(|placed| {
            let same = shares_limits(task) == shares;
            let error = "'share_cgroups' must be the same for all tasks of a group".to_owned();
            if same { Ok(placed) } else { Err(error) }
        });
        placed.map_err(|error| format!("Task {:?} is invalid: {error}", task.task_id.value))
    });
    each.collect()
}

fn try_task(
    task: &TaskInfo,
    info: &ExecutorInfo,
    executor: &Arc<Executor>,
) -> Result<Placed, String> {
    if task.executor.as_ref().is_some_and(|own| own != info) {
        return Err("its `ExecutorInfo` is different from that of its group".to_owned());
    }
    if task.container.as_ref().is_some_and(is_docker) {
        return Err("Docker ContainerInfo is not supported on the task".to_owned());
    }
    names_no_network(task)?;
    if !task.limits.is_empty() && shares_limits(task) {
        return Err("resource limits may only be set for tasks within a task group when the \
                    'share_cgroups' field is set to 'false'"
            .to_owned());
    }
    let name = task_name("task_id", task.task_id.value.clone()).map_err(|w| w.to_string())?;
    let Asked { resources: request, parts, revocable } = resources_in(&task.resources)?;
    let given = match info.r#type() {
        Type::Default => {
            let command = task.command.clone().unwrap_or_default();
            let (task, shared_directories) = without_shared(task)?;
            let given = command_task(&task, &command)?;
            let kill_grace_ms = given.kill_grace_ms.or(Some(DEFAULT_GRACE_MS));
            let shares_limits = shares_limits(&task);
            let given = v1::TaskInfo { kill_grace_ms, shares_limits, shared_directories, ..given };
            if shares_limits { given } else { with_least_memory(&request, given) }
        }
        _ => inside(&TaskInfo { executor: Some(info.clone()), ..task.clone() }),
    };
    let launch = spec::task(name, request, given).map_err(|wrong| wrong.to_string())?;
    let (agent, executor) = (Some(agent_of(task)), Some(Arc::clone(executor)));
    let launch = RequestedTask { agent, executor, revocable, ..launch };
    Ok((launch, Some(parts.reserved())))
}

fn names_no_network(task: &TaskInfo) -> Result<(), String> {
    let networks = task.container.iter().flat_map(|container| &container.network_infos);
    if let Some(name) = networks.filter_map(|network| network.name.as_ref()).next() {
        return Err(format!(
            "container.network_infos.name is {name:?}, but tasks of a group use the node's network"
        ));
    }
    Ok(())
}

/// Separates a task from its volumes that are directories of its executor's sandbox (source SANDBOX_PATH,
/// type PARENT).
fn without_shared(task: &TaskInfo) -> Result<(TaskInfo, Vec<v1::SharedDirectory>), String> {
    let mut task = task.clone();
    let Some(container) = &mut task.container else { return Ok((task, Vec::new())) };
    let has_root = container.mesos.as_ref().is_some_and(|mesos| mesos.image.is_some());
    let of_parent = |volume: &Volume| {
        let path = volume.source.as_ref().and_then(|source| source.sandbox_path.as_ref());
        path.filter(|path| path.r#type() == sandbox_path::Type::Parent)
            .map(|path| path.path.clone())
    };
    let (shared, others) = std::mem::take(&mut container.volumes)
        .into_iter()
        .partition::<Vec<_>, _>(|volume| of_parent(volume).is_some());
    container.volumes = others;
    if shared.len() > MAX_SHARED {
        return Err(format!("container.volumes: at most {MAX_SHARED} are allowed"));
    }
    let each = shared.iter().map(|volume| {
        let name = of_parent(volume).unwrap_or_default();
        let container_path = volume.container_path.clone();
        let wrong = |why| Err(format!("container.volumes: {container_path:?} {why}"));
        let read_only = volume.mode() != volume::Mode::Rw;
        if read_only && has_root {
            return wrong("is read-only, which a SANDBOX_PATH in an image cannot be");
        }
        let first = name.split('/').next().unwrap_or_default();
        if name.split('/').any(|step| ["", ".", ".."].contains(&step))
            || ["containers", "tasks"].contains(&first)
        {
            return wrong("has a `path` that is no plain path of a directory");
        }
        if container_path.starts_with('/') && !has_root {
            return wrong("is absolute, which needs an image");
        }
        Ok(v1::SharedDirectory { name, container_path, read_only })
    });
    let shared = each.collect::<Result<_, String>>()?;
    Ok((task, shared))
}

fn is_docker(container: &ContainerInfo) -> bool {
    container.r#type() == container_info::Type::Docker
}

fn executor_of_group(framework: &str, info: &ExecutorInfo) -> Result<Executor, String> {
    if info.framework_id.is_none() {
        return Err("'ExecutorInfo.framework_id' must be set".to_owned());
    }
    is_of(framework, info)?;
    if info.container.as_ref().is_some_and(is_docker) {
        return Err("Docker ContainerInfo is not supported on the executor".to_owned());
    }
    let executor = match (info.r#type, info.r#type()) {
        (None, _) => return Err("'ExecutorInfo.type' must be set".to_owned()),
        (_, Type::Default) => default_executor(&in_order(framework, info))?,
        (_, Type::Custom) => executor_in(&in_order(framework, info))?,
        (_, Type::Unknown) => return Err("Unknown executor type".to_owned()),
    };
    // Mesos also requires disk space, but offers of lent resources may lack it.
    let amounts = executor.request.amounts;
    if amounts.cpus_milli() < LEAST_CPUS_MILLI || amounts.memory_mib() < LEAST_MEMORY_MIB {
        return Err(format!(
            "executor {:?} needs at least 0.01 CPUs and 32 MB of memory",
            executor.id
        ));
    }
    Ok(executor)
}

/// Converts Mesos' default executor. In Headroom it is no program: the agent runs its tasks directly.
fn default_executor(info: &ExecutorInfo) -> Result<Executor, String> {
    let id = info.executor_id.value.clone();
    let id = task_name("executor_id", id).map_err(|wrong| wrong.to_string())?;
    if info.command.is_some() {
        return Err("'ExecutorInfo.command' must not be set for 'DEFAULT' executor".to_owned());
    }
    if let Some(container) = &info.container {
        plain_container(container)?;
    }
    let Asked { resources: request, parts, .. } = resources_in(&info.resources)?;
    let grace = info.shutdown_grace_period.as_ref();
    let task = v1::TaskInfo {
        kill_grace_ms: span_ms("shutdown_grace_period", grace)?,
        about: headroom_allocator_service::convert::task_metadata::of_executor(info),
        mesos: Some(v1::Mesos { executor_info: info.encode_to_vec(), ..v1::Mesos::default() }),
        ..v1::TaskInfo::default()
    };
    spec::executor(id, request, parts.reserved(), task).map_err(|wrong| wrong.to_string())
}

/// Refuses the options of a container that the default executor does not support.
fn plain_container(container: &ContainerInfo) -> Result<(), String> {
    let linux = container.linux_info.as_ref();
    if linux.is_some_and(|linux| linux.share_cgroups == Some(true)) {
        return Err("'share_cgroups' cannot be set to 'true' on executor containers".to_owned());
    }
    if container.mesos.as_ref().is_some_and(|mesos| mesos.image.is_some()) {
        let why = "'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor";
        return Err(why.to_owned());
    }
    if !container.volumes.is_empty() {
        return Err("executor.container.volumes is not supported".to_owned());
    }
    super::container::container_in(container)
        .map(|_| ())
        .map_err(|error| format!("executor: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::mesos::v1::{
        CommandInfo, ContainerInfo, ExecutorId, FrameworkId as Id, LinuxInfo, NetworkInfo,
        Resource, TaskGroupInfo, TaskId, Volume, value::Scalar, volume::Source,
        volume::source::SandboxPath,
    };
    use headroom_types::ids::FrameworkId;

    fn scalar(name: &str, value: f64) -> Resource {
        Resource { name: name.into(), scalar: Some(Scalar { value }), ..Resource::default() }
    }

    fn framework() -> FrameworkId {
        FrameworkId::from_number(7)
    }

    fn executor() -> ExecutorInfo {
        ExecutorInfo {
            r#type: Some(Type::Default.into()),
            executor_id: ExecutorId { value: "e".into() },
            framework_id: Some(Id { value: framework().to_string() }),
            resources: vec![scalar("cpus", 0.1), scalar("mem", 32.0)],
            ..ExecutorInfo::default()
        }
    }

    fn task(name: &str) -> TaskInfo {
        TaskInfo {
            task_id: TaskId { value: name.into() },
            command: Some(CommandInfo { value: Some("true".into()), ..CommandInfo::default() }),
            resources: vec![scalar("cpus", 0.1), scalar("mem", 32.0)],
            ..TaskInfo::default()
        }
    }

    fn contained(name: &str, container: ContainerInfo) -> TaskInfo {
        let container = ContainerInfo { r#type: container_info::Type::Mesos.into(), ..container };
        TaskInfo { container: Some(container), ..task(name) }
    }

    fn apart(name: &str) -> TaskInfo {
        let linux = LinuxInfo { share_cgroups: Some(false), ..LinuxInfo::default() };
        contained(name, ContainerInfo { linux_info: Some(linux), ..ContainerInfo::default() })
    }

    fn sharing(path: &str, container_path: &str) -> TaskInfo {
        let source = Source {
            sandbox_path: Some(SandboxPath {
                r#type: Some(sandbox_path::Type::Parent.into()),
                path: path.into(),
            }),
            ..Source::default()
        };
        let volume = Volume {
            mode: volume::Mode::Rw.into(),
            container_path: container_path.into(),
            source: Some(source),
            ..Volume::default()
        };
        contained("s", ContainerInfo { volumes: vec![volume], ..ContainerInfo::default() })
    }

    fn networked() -> ContainerInfo {
        let network = NetworkInfo { name: Some("net".into()), ..NetworkInfo::default() };
        ContainerInfo {
            r#type: container_info::Type::Mesos.into(),
            network_infos: vec![network],
            ..ContainerInfo::default()
        }
    }

    fn placed(executor: ExecutorInfo, tasks: Vec<TaskInfo>) -> Vec<Placed> {
        let task_group = TaskGroupInfo { tasks };
        group_in(&framework().to_string(), &LaunchGroup { executor, task_group })
    }

    fn given(launch: &RequestedTask) -> v1::TaskInfo {
        v1::TaskInfo::decode(launch.payload.as_slice()).unwrap()
    }

    #[test]
    fn tasks_of_a_group_share_an_executor_and_their_limits() {
        let group = placed(executor(), vec![task("a"), sharing("volumes/d", "data")]);
        let [(one, _), (two, _)] = &group[..] else { panic!("{group:?}") };
        assert!(one.fault.is_none() && two.fault.is_none(), "{group:?}");
        let executor = one.executor.as_ref().unwrap();
        assert!(executor.is_default && Arc::ptr_eq(executor, two.executor.as_ref().unwrap()));
        let (one, two) = (given(one), given(two));
        assert!(one.shares_limits && one.kill_grace_ms == Some(DEFAULT_GRACE_MS));
        let shared = &two.shared_directories[0];
        assert_eq!((shared.name.as_str(), shared.container_path.as_str()), ("volumes/d", "data"));
    }

    #[test]
    fn a_task_may_use_32_mib_where_it_shares_no_limits() {
        let limit = |task: TaskInfo| {
            let task = TaskInfo { resources: vec![scalar("cpus", 0.1)], ..task };
            let group = placed(executor(), vec![task]);
            assert_eq!(group[0].0.fault, None);
            given(&group[0].0).limit_memory_mib
        };
        assert_eq!(limit(task("a")), None);
        assert_eq!(limit(apart("a")), Some(LEAST_MEMORY_MIB));
    }

    #[test]
    fn what_is_wrong_with_one_is_told_to_all() {
        let id = |value: &str| Some(Id { value: value.into() });
        let command = task("x").command;
        let with = |change: fn(&mut TaskInfo)| {
            let mut task = task("b");
            change(&mut task);
            task
        };
        for (executor, second, words) in [
            (ExecutorInfo { framework_id: None, ..executor() }, task("b"), "must be set"),
            (ExecutorInfo { framework_id: id("F1-1"), ..executor() }, task("b"), "FrameworkID"),
            (ExecutorInfo { r#type: None, ..executor() }, task("b"), "type"),
            (ExecutorInfo { command, ..executor() }, task("b"), "must not be set"),
            (ExecutorInfo { resources: vec![], ..executor() }, task("b"), "32 MB"),
            (
                ExecutorInfo { container: Some(networked()), ..executor() },
                task("b"),
                "network_infos",
            ),
            (executor(), with(|task| task.command = None), "nothing to run"),
            (executor(), with(|task| task.resources.clear()), "resources"),
            (executor(), with(|task| task.executor = Some(ExecutorInfo::default())), "different"),
            (
                executor(),
                with(|task| _ = task.limits.insert("mem".into(), Scalar { value: 64.0 })),
                "share_cgroups",
            ),
            (executor(), apart("b"), "must be the same"),
            (executor(), sharing("/a", "data"), "plain path"),
            (executor(), sharing("a/..", "data"), "plain path"),
            (executor(), sharing("tasks/a", "data"), "plain path"),
            (executor(), sharing("common", "/data"), "needs an image"),
        ] {
            let group = placed(executor, vec![task("a"), second]);
            let faults = group.iter().map(|(launch, _)| launch.fault.clone().unwrap_or_default());
            let faults: Vec<_> = faults.collect();
            assert_eq!(faults[0], faults[1]);
            assert!(faults[0].contains(words), "{words}: {faults:?}");
        }
        let group = placed(executor(), vec![apart("a"), apart("b")]);
        assert!(group.iter().all(|(launch, _)| launch.fault.is_none()), "{group:?}");
        assert!(!given(&group[0].0).shares_limits);
    }
}
