//! Converts launch orders from the wire, to tasks and their containers.

mod checks;
mod container;

use crate::{config::reserved, tasks::executors::LENT_ENDING};
use headroom_agent_cgroups::Class;
use headroom_agent_core::{
    order::StoredOrder,
    task::{Place, Task},
};
use headroom_agent_fetcher::Uri;
use headroom_agent_runtime::containers::{
    Command, ContainerSpec, JobOfTask, Nesting, PmiService, VolumeSpec, Warning,
};
use headroom_proto::v1::{self as wire, launch::Kind};
use headroom_types::resources::Amounts;
use thiserror::Error;

/// The time from SIGTERM to SIGKILL unless the task says (Mesos: 5 s).
const DEFAULT_GRACE_MS: u64 = 5_000;

/// Why an order can't be carried out.
#[derive(Debug, Error)]
pub enum OrderError {
    /// A part of the message is missing.
    #[error("the launch order has no {0}; the allocator is of another version")]
    Missing(&'static str),
    /// The task's container is of a kind that this agent does not know.
    #[error("the task's container is of a kind that this agent does not know; upgrade the agent")]
    Container,
    /// A port or network that is none.
    #[error("the task's Docker container: {0}")]
    Docker(String),
    /// A document of an earlier agent is not understood.
    #[error("container {id}: its order is not understood: {source}")]
    Damaged {
        /// The container.
        id: String,
        /// What is wrong.
        source: serde_json::Error,
    },
}

/// The order that was stored in a container's description.
///
/// # Errors
/// It was not written by an agent of this version.
pub fn of(spec: &ContainerSpec) -> Result<StoredOrder, OrderError> {
    serde_json::from_str(&spec.payload)
        .map_err(|source| OrderError::Damaged { id: spec.id.clone(), source })
}

/// An order as it is stored in a container's description.
#[must_use]
pub fn document(order: &StoredOrder) -> String {
    serde_json::to_string(order).unwrap_or_default()
}

/// The task that a launch orders. Starting it fails if the message lacks a part.
#[must_use]
pub fn task(DecodedOrder { order: launch, info }: &DecodedOrder) -> Task {
    let place = match launch.kind {
        Some(Kind::IsExecutor(true)) => Place::Executor,
        Some(Kind::IsDefaultExecutor(true)) => Place::DefaultExecutor,
        Some(Kind::ExecutorHandle(executor)) => Place::InExecutor(executor),
        _ => Place::Alone,
    };
    let name = info.task_id.clone();
    let executor = match place {
        // A framework can have an executor of the same id on guaranteed resources.
        Place::Executor if launch.revocable => Some(format!("{name}{LENT_ENDING}")),
        Place::Executor | Place::DefaultExecutor => Some(name.clone()),
        _ => None,
    };
    let order = StoredOrder {
        handle: launch.handle,
        role: launch.role.clone(),
        framework_given_id: launch.framework_given_id.clone(),
        shared_gpu: launch.shared_gpu,
        reserved: reserved::parts(launch.reserved.clone()),
        executor,
        preemption_notice: info.preemption_notice,
        ..amounts(&info.resources.clone().unwrap_or_default())
    };
    let memory_mib = info.limit_memory_mib.unwrap_or(order.amounts.memory_mib());
    let order = order.with_about(&info.about);
    let mut task = Task::new(order, launch.framework_id.clone(), name, place);
    task.revocable = launch.revocable;
    task.memory_bytes = memory_bytes(memory_mib);
    task.grace_ms = match place {
        // Its executor decides.
        Place::InExecutor(_) => info.kill_grace_ms,
        _ => Some(info.kill_grace_ms.unwrap_or(DEFAULT_GRACE_MS)),
    };
    task
}

/// The task of a container that an earlier agent left.
#[must_use]
pub fn adopted(spec: &ContainerSpec, order: StoredOrder) -> Task {
    let place = match (&order.executor, order.group) {
        (Some(_), _) if spec.is_outer() => Place::DefaultExecutor,
        (Some(_), _) => Place::Executor,
        (None, Some(group)) => Place::InDefaultExecutor(group.executor),
        (None, None) => Place::Alone,
    };
    let mut task = Task::new(order, spec.framework.clone(), spec.task.clone(), place);
    task.revocable = spec.class == Class::Revocable;
    task.memory_bytes = spec.memory_bytes;
    task.grace_ms = Some(spec.grace_ms);
    task
}

fn amounts(resources: &wire::Resources) -> StoredOrder {
    StoredOrder {
        // The allocator has checked them.
        amounts: Amounts::from_units(resources.amounts()).unwrap_or_default(),
        ports: resources.ports.iter().map(|range| (range.first, range.last)).collect(),
        ..StoredOrder::default()
    }
}

/// What the task of an order holds, on the wire.
#[must_use]
pub fn resources(order: &StoredOrder) -> wire::Resources {
    let port = |(first, last): &(u32, u32)| wire::PortRange { first: *first, last: *last };
    wire::Resources {
        ports: order.ports.iter().map(port).collect(),
        ..wire::Resources::of(order.amounts.units())
    }
}

/// What a promoted task holds. `None`: the message lacks its resources.
#[must_use]
pub fn promotion(ordered: wire::PromoteTask) -> Option<StoredOrder> {
    let (handle, reserved) = (ordered.handle, reserved::parts(ordered.reserved));
    Some(StoredOrder { handle, reserved, ..amounts(&ordered.resources?) })
}

/// The container of a promoted task, which held `held` and holds what `order` says.
#[must_use]
pub fn promoted(spec: &ContainerSpec, held: &StoredOrder, order: &StoredOrder) -> ContainerSpec {
    // A limit that differs from the request stays.
    let own_limit = spec.memory_bytes != memory_bytes(held.amounts.memory_mib());
    ContainerSpec {
        class: Class::Guaranteed,
        request_cpus: order.amounts.cpus(),
        memory_bytes: if own_limit {
            spec.memory_bytes
        } else {
            memory_bytes(order.amounts.memory_mib())
        },
        payload: document(order),
        ..spec.clone()
    }
}

/// The allocator of this machine reads from it whose rights a confined task has.
fn container_id(framework: &str, is_confined: bool) -> String {
    let random = uuid::Uuid::new_v4();
    match framework.parse() {
        Ok(framework) if is_confined => {
            headroom_server::callers::confined_container_id(framework, random.as_u64_pair().1)
        }
        _ => random.to_string(),
    }
}

fn memory_bytes(mib: f64) -> u64 {
    (mib * f64::from(1 << 20)) as u64
}

/// The container to run for an order, whose task is `ordered`; `agent`: this agent's id.
///
/// # Errors
/// The message lacks a part.
pub fn spec(
    DecodedOrder { order: launch, info: task }: DecodedOrder,
    ordered: &Task,
    agent: &str,
    pids_limit: u32,
) -> Result<ContainerSpec, OrderError> {
    task.resources.as_ref().ok_or(OrderError::Missing("resources"))?;
    let image = task.image().cloned().map(container::image_in);
    let command = task.command.ok_or(OrderError::Missing("command"))?;
    let volumes = ordered.order.reserved.keys().filter_map(|tag| {
        let volume = tag.volume.as_ref()?;
        Some(VolumeSpec {
            role: tag.role()?.to_owned(),
            id: volume.id.clone(),
            container_path: volume.container_path.clone(),
        })
    });
    let volumes = volumes.collect();
    let docker = task
        .container
        .filter(|_| image.is_none())
        .map(|container| container::docker_in(container, &command.user))
        .transpose()?;
    let user = [command.user, launch.framework_user].into_iter().find(|user| !user.is_empty());
    let mut monitoring = checks::monitoring(task.max_completion_ms, task.health_check, task.check)?;
    monitoring.warning =
        task.warning.map(|wire::Warning { signal, lead_ms }| Warning { signal, lead_ms });
    Ok(ContainerSpec {
        id: container_id(&launch.framework_id, task.confined),
        agent: agent.to_owned(),
        framework: launch.framework_id,
        name: task.task_id.clone(),
        task: task.task_id,
        command: command_of(command.shell, command.argv),
        uris: command.uris.into_iter().map(Uri::from).collect(),
        batch: task.batch.into_iter().map(Into::into).collect(),
        one_output: command.one_output,
        requirements: command.requirements.map(Into::into),
        exec_prefix: command.exec_prefix,
        job: task.job.map(job_of),
        fails_on_memory_kill: task.fails_on_memory_kill,
        env: command.environment,
        user,
        account_name: None,
        replaced_files: Default::default(),
        class: if ordered.revocable { Class::Revocable } else { Class::Guaranteed },
        request_cpus: ordered.order.amounts.cpus(),
        limit_cpus: task.limit_cpus,
        memory_bytes: ordered.memory_bytes,
        pids_limit: Some(pids_limit),
        grace_ms: ordered.grace_ms.unwrap_or(DEFAULT_GRACE_MS),
        no_new_privs: task.confined,
        isolation: None,
        image,
        principal: task.principal.unwrap_or_default(),
        package_cache: None,
        node_files: Vec::new(),
        starts_containers: task.starts_containers,
        volumes,
        mounts: task.volumes.into_iter().map(container::volume).collect(),
        gpus: Vec::new(),
        gpu_minors: None,
        docker,
        monitoring,
        nesting: Nesting::default(),
        payload: document(&ordered.order),
    })
}

fn job_of(job: wire::JobContext) -> JobOfTask {
    JobOfTask {
        number: job.number,
        outputs: job.outputs,
        required_outputs: job.required_outputs.into_iter().map(Into::into).collect(),
        needs_lease: job.needs_lease,
        hostfile: job.hostfile,
        pmi: job.pmi.map(|wire::PmiService { port, ids }| PmiService { port, ids }),
        checkpoint_directory: job.checkpoint_directory,
        hosts: job.hosts,
    }
}

/// Neither: what a Docker image runs by itself.
fn command_of(shell: String, argv: Vec<String>) -> Command {
    let is_shell = argv.is_empty() && !shell.is_empty();
    if is_shell { Command::Shell(shell) } else { Command::Argv(argv) }
}

/// A launch order with the description of its task.
#[derive(Clone, Debug, Default)]
pub struct DecodedOrder {
    /// As the allocator sent it, without the description.
    pub order: wire::Launch,
    /// The description. One that is not understood has no parts, so its start fails.
    pub info: wire::TaskInfo,
}

impl From<wire::Launch> for DecodedOrder {
    fn from(mut order: wire::Launch) -> Self {
        let info = order.task_info().unwrap_or_default();
        order.task.clear();
        Self { order, info }
    }
}
