//! Starts the containers of tasks, and stores tasks for their executors.

#![expect(
    clippy::result_large_err,
    reason = "a refused start is rare, and its update is sent as it is"
)]

use super::{
    TaskManager, actions::LEAST_MEMORY_BYTES, batch::at_once, job_environment, state_files,
};
use crate::{
    meter::{self, Metered, Workload},
    tasks::{
        executors::{ExecutorSession, TOKEN_VARIABLE, decode},
        gpus::{self, GpuRequest},
        order,
    },
};
use headroom_agent_core::{
    failure::FailureCause,
    full_disk,
    status_update::StatusUpdate,
    task::{Place, Task},
    tasks::Input,
};
use headroom_agent_runtime::{
    containerizer::Container,
    containers::{
        Command, ContainerError, ContainerSpec, Nesting, Outer, Shared, docker::Network,
        user::TaskUser,
    },
};
use headroom_proto::{mesos::v1::TaskInfo, v1 as wire};
use headroom_types::task_status::{Reason, TaskState};
use prost::Message as _;
use std::net::SocketAddr;
use tracing::{info, warn};
use uuid::Uuid;

/// The framework's `ExecutorInfo` and `FrameworkInfo`, beside the container's other documents.
pub(super) const INFO_FILE: &str = "executor_info";
pub(super) const FRAMEWORK_FILE: &str = "framework_info";
/// How long an executor may look for its agent, and how long it waits between two looks at most.
const RECOVERY_TIMEOUT: &str = "15mins";
const BACKOFF_MAX: &str = "2secs";

/// A container before its start.
struct PendingStart {
    handle: u64,
    spec: ContainerSpec,
    mesos: wire::Mesos,
}

#[allow(clippy::needless_pass_by_value, reason = "`map_err` has it by value")]
fn failed(fault: impl ToString) -> StatusUpdate {
    StatusUpdate::failed(Reason::LaunchFailed, fault.to_string())
}

impl TaskManager {
    /// Starts tasks, and says which of them run.
    pub(super) fn start(&mut self, handles: Vec<u64>) -> Vec<Input> {
        let (mut answers, mut launching) = (Vec::new(), Vec::new());
        for handle in handles {
            let Some(launch) = self.ordered.remove(&handle) else { continue };
            let Some(task) = self.tasks.get(handle).cloned() else { continue };
            let prepared = match task.place {
                Place::InExecutor(executor) => {
                    let stored = self.store_for_executor(&task, executor, &launch);
                    stored.map(|container| answers.push(Input::Launched(handle, container)))
                }
                _ => self.prepare(&task, launch).map(|prepared| launching.push(prepared)),
            };
            answers.extend(prepared.err().map(|update| Input::NotLaunched(handle, update.into())));
        }
        let containerizer = &self.containerizer;
        let prepared = at_once(&mut launching, |PendingStart { spec, mesos, .. }| {
            let infos =
                [(INFO_FILE, &*mesos.executor_info), (FRAMEWORK_FILE, &mesos.framework_info)];
            let count = if mesos.executor_info.is_empty() { 0 } else { infos.len() };
            containerizer.prepare(spec, &infos[..count])
        });
        let started = containerizer.start_all(prepared);
        for (PendingStart { handle, .. }, started) in launching.into_iter().zip(started) {
            answers.push(match started {
                Ok(container) => Input::Launched(handle, self.enter(handle, container)),
                Err(error) => {
                    self.sessions.remove(&handle);
                    Input::NotLaunched(handle, not_started(&error).into())
                }
            });
        }
        self.gpus.none_starts();
        answers
    }

    /// Takes a container that runs into the table; returns its id.
    fn enter(&mut self, handle: u64, container: Container) -> String {
        let spec = container.spec();
        let id = spec.id.clone();
        self.log_start(handle, spec);
        self.containers.insert(handle, container);
        self.measure(handle);
        self.watch(handle);
        id
    }

    fn prepare(
        &mut self,
        task: &Task,
        mut launch: order::DecodedOrder,
    ) -> Result<PendingStart, StatusUpdate> {
        if task.revocable {
            self.check_lending()?;
        }
        let (handle, role) = (launch.order.handle, launch.order.role.clone());
        let info = &mut launch.info;
        if self.docker_absence.as_ref().is_some_and(|absence| absence.borrow().is_some()) {
            info.avoid_docker();
        }
        let mesos = info.mesos.take().unwrap_or_default();
        let shares_limits = info.shares_limits;
        let shared = std::mem::take(&mut info.shared_directories);
        if task.place == Place::DefaultExecutor {
            info.command.get_or_insert_default();
        }
        let mut spec = self.spec(task, launch)?;
        match task.place {
            Place::DefaultExecutor => {
                spec.command = Command::Argv(Vec::new());
                spec.nesting = Nesting::Outer;
                spec.memory_bytes = spec.memory_bytes.max(LEAST_MEMORY_BYTES);
                spec.pids_limit = None;
            }
            Place::InDefaultExecutor(executor) => {
                self.nest(&mut spec, executor, shares_limits, shared)?;
                self.place.tell(&mut spec, self.containerizer.layout(), &role);
            }
            Place::Executor => {
                let infos = decode(&mesos.executor_info, &mesos.framework_info).map_err(failed)?;
                let id = task.order.executor.clone().unwrap_or_default();
                self.prepare_executor(&mut spec, &id, &role).map_err(failed)?;
                let session = ExecutorSession::new(id, infos, spec.id.clone());
                self.sessions.insert(handle, session);
                return Ok(PendingStart { handle, spec, mesos });
            }
            _ => self.place.tell_task(&mut spec, self.containerizer.layout(), &role),
        }
        Ok(PendingStart { handle, spec, mesos: wire::Mesos::default() })
    }

    /// Places a container in that of a default executor.
    fn nest(
        &self,
        spec: &mut ContainerSpec,
        executor: u64,
        shares_limits: bool,
        shared: Vec<wire::SharedDirectory>,
    ) -> Result<(), StatusUpdate> {
        let outer = self.containers.get(&executor).ok_or_else(StatusUpdate::dropped)?;
        let (executor, container) = (outer.spec().task.clone(), outer.spec().id.clone());
        if let Some(docker) = &mut spec.docker {
            docker.grows = shares_limits;
        }
        let shared =
            shared.into_iter().map(|wire::SharedDirectory { name, container_path, read_only }| {
                Shared { name, container_path, read_only }
            });
        let shared = shared.collect();
        spec.nesting = Nesting::Inner(Outer { executor, container, shares_limits, shared });
        Ok(())
    }

    /// The container that an order asks for.
    fn spec(
        &mut self,
        task: &Task,
        launch: order::DecodedOrder,
    ) -> Result<ContainerSpec, StatusUpdate> {
        let gpus = GpuRequest::of(task.order.amounts.gpus(), task.order.shared_gpu);
        let (agent_id, pids_limit) = (&self.place.agent_id, self.pids_limit);
        let secret = launch.info.job.as_ref().map(|job| job.secret.clone()).unwrap_or_default();
        let accepts_isolation = launch.info.accepts_isolation;
        let person = launch.order.person.clone();
        let mut spec = order::spec(launch, task, agent_id, pids_limit).map_err(failed)?;
        self.node_environment.add_to(&mut spec);
        job_environment::add(&mut spec, &secret, &self.allocators);
        self.choose_account(&mut spec, person);
        // A default executor runs no process.
        if task.place != Place::DefaultExecutor {
            self.admit(&mut spec, accepts_isolation)
                .map_err(|why| failed(why).with_cause(TaskUser::failure_of(&spec)))?;
        }
        let running = self.tasks.iter().filter(|task| !task.has_ended());
        let held = running.flat_map(|task| {
            let container = self.containers.get(&task.handle());
            let gpus = container.into_iter().flat_map(|container| &container.spec().gpus);
            gpus.map(|uuid| (uuid.clone(), task.order.shared_gpu))
        });
        spec.gpus = self.gpus.give(gpus, held).map_err(failed)?;
        for (name, value) in self.gpus.environment(&spec.gpus, gpus) {
            spec.env.insert(name.to_owned(), value);
        }
        if !spec.gpus.is_empty() && (spec.image.is_some() || spec.starts_containers) {
            match gpus::driver::files() {
                Ok(files) => spec.node_files.extend(files),
                Err(error) if spec.image.is_some() => return Err(failed(error)),
                // Most such jobs start no container.
                Err(error) => warn!("{error}"),
            }
        }
        // Docker limits its containers itself. Later tasks of an executor may have other GPUs.
        let is_executor = matches!(task.place, Place::Executor | Place::DefaultExecutor);
        if spec.docker.is_none() && !is_executor {
            spec.gpu_minors = self.gpus.minors(&spec.gpus);
        }
        Ok(spec)
    }

    /// Adds to a container what executors need.
    fn prepare_executor(
        &self,
        spec: &mut ContainerSpec,
        id: &str,
        role: &str,
    ) -> Result<(), String> {
        if self.node.port == 0 {
            let why = "the agent has no HTTP server for executors to call; start it without \
                       an empty --listen";
            return Err(why.to_owned());
        }
        if let Some(docker) = &mut spec.docker {
            can_reach(&self.place.endpoint, docker.network)?;
            docker.grows = true;
        }
        spec.memory_bytes = spec.memory_bytes.max(LEAST_MEMORY_BYTES);
        self.place.tell(spec, self.containerizer.layout(), role);
        // 244 random bits. spec.json keeps it for the next agent.
        let token = [Uuid::new_v4(), Uuid::new_v4()].map(|part| part.simple().to_string()).concat();
        for (name, value) in [
            (TOKEN_VARIABLE, &token[..]),
            ("MESOS_EXECUTOR_ID", id),
            ("MESOS_RECOVERY_TIMEOUT", RECOVERY_TIMEOUT),
            ("MESOS_SUBSCRIPTION_BACKOFF_MAX", BACKOFF_MAX),
        ] {
            spec.env.insert(name.to_owned(), value.to_owned());
        }
        Ok(())
    }

    /// Stores a task for its executor; returns the id of the executor's container.
    fn store_for_executor(
        &self,
        task: &Task,
        executor: u64,
        launch: &order::DecodedOrder,
    ) -> Result<String, StatusUpdate> {
        let container = self.containers.get(&executor).ok_or_else(StatusUpdate::dropped)?;
        let info = launch.info.mesos.as_ref().map(|mesos| &mesos.task_info[..]).unwrap_or_default();
        TaskInfo::decode(info).map_err(failed)?;
        let dir = state_files::dir_in_executor(container.dir(), task.handle());
        state_files::store_in_executor(&dir, task, info)
            .map_err(|error| StatusUpdate::failed(Reason::StateDirectoryFull, error.to_string()))?;
        info!(task = task.name, framework = task.framework, "stored the task for its executor");
        Ok(container.spec().id.clone())
    }

    /// Has the meter measure a container.
    pub(super) fn measure(&self, handle: u64) {
        self.watch_disk_space(handle);
        let (Some(task), Some(container)) = (self.tasks.get(handle), self.containers.get(&handle))
        else {
            return;
        };
        let spec = container.spec();
        // The containers in it are measured by themselves.
        if spec.is_outer() {
            return;
        }
        let metered = Metered {
            handle,
            class: spec.class,
            cgroup: container.cgroup().cloned(),
            name: spec.task.clone(),
            request: self.tasks.held_by(task),
            weight_cpus: spec.weight_cpus(),
            ran: container.age().filter(|_| task.state != TaskState::Staging),
            workload: if spec.job.is_some() { Workload::JobTask } else { Workload::FrameworkTask },
        };
        if self.outputs.meter.try_send(meter::Message::Add(Box::new(metered))).is_err() {
            warn!(task = spec.task, "the meter is overloaded: it does not measure the task");
        }
    }
}

fn not_started(fault: &ContainerError) -> StatusUpdate {
    match fault {
        ContainerError::Spec { .. } => StatusUpdate::invalid(fault.to_string()),
        ContainerError::StateDirFull { .. } => {
            StatusUpdate::failed(Reason::StateDirectoryFull, fault.to_string())
                .with_cause(Some(FailureCause::NoSpace))
        }
        _ => failed(fault).with_cause(full_disk::cause(fault)),
    }
}

/// Whether an executor on such a network can call the agent.
fn can_reach(endpoint: &str, network: Network) -> Result<(), String> {
    let is_of_node = endpoint.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback());
    match network {
        Network::Host => Ok(()),
        Network::None => Err("on network NONE an executor cannot call its agent; give it HOST, \
                              or BRIDGE"
            .to_owned()),
        Network::Bridge | Network::User if is_of_node => Err(format!(
            "the agent listens for executors at {endpoint}, which those on a network of their own cannot \
             reach: give them HOST, or start the agent with an address of its node that they can \
             reach, such as --listen ADDRESS:5051"
        )),
        Network::Bridge | Network::User => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_executor_that_cannot_call_its_agent_is_refused_with_what_to_do() {
        let reach = |network| can_reach("127.0.0.1:5051", network);
        assert_eq!(reach(Network::Host), Ok(()));
        assert!(reach(Network::None).is_err_and(|why| why.contains("HOST")));
        for network in [Network::Bridge, Network::User] {
            assert!(reach(network).is_err_and(|why| why.contains("--listen")));
            assert_eq!(can_reach("10.0.0.1:5051", network), Ok(()));
        }
    }
}
