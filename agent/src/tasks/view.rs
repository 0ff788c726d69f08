//! The tasks as the agent's pages show them.

use super::{TaskManager, reports::status_out};
use crate::tasks::order;
use headroom_agent_cgroups::{Class, ContainerCgroup};
use headroom_agent_core::task::{Place, Task};
use headroom_agent_runtime::{containerizer::Container, containers::Command};
use headroom_proto::v1 as wire;
use headroom_types::task_status::TaskState;
use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    path::PathBuf,
};

/// The newest ended tasks that the pages show (Mesos: 200 of an executor).
pub const MAX_ENDED: usize = 200;

/// All tasks at one moment.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// This agent's id; empty before its first link.
    pub agent_id: String,
    /// The address by which others reach the node, if it is known.
    pub ip: Option<IpAddr>,
    /// Running tasks, and ended ones whose last update is not acknowledged.
    pub tasks: Vec<TaskView>,
    /// The newest ended tasks, oldest first.
    pub ended: Vec<TaskView>,
    /// The number of tasks that have ended since the agent started, by their last states.
    pub ends: BTreeMap<TaskState, u64>,
}

/// One task.
#[derive(Clone, Debug)]
pub struct TaskView {
    /// The framework's id: its own if it chose one.
    pub framework: String,
    /// The task's id.
    pub task: String,
    /// The executor's id; the task's where it has none.
    pub executor: String,
    /// The container's id.
    pub container: String,
    /// The container of the executor, for a task in one.
    pub outer: Option<String>,
    /// It is an executor, which has tasks.
    pub is_executor: bool,
    /// It holds other containers and runs no process itself.
    pub is_outer: bool,
    /// The task's working directory.
    pub sandbox: PathBuf,
    /// The files with its usage are there.
    pub cgroup: Option<ContainerCgroup>,
    /// Promised or lent.
    pub class: Class,
    /// The role it counts for.
    pub role: String,
    /// The user that the task or its framework names.
    pub user: Option<String>,
    /// The program and its arguments.
    pub command: Command,
    /// The resources that it holds.
    pub resources: wire::Resources,
    /// The reserved part of that.
    pub reserved: Vec<wire::Reserved>,
    /// The CPUs it may never pass.
    pub limit_cpus: Option<f64>,
    /// The memory it may never pass.
    pub limit_memory_bytes: u64,
    /// The newest state, reported or not.
    pub state: TaskState,
    /// The newest status update.
    pub told: Option<wire::TaskStatus>,
    /// An encoded `mesos.v1.Task` or, of an executor, `mesos.v1.ExecutorInfo`, with what its framework said
    /// for people. Empty if it said nothing.
    pub about: Vec<u8>,
}

/// The newest ended tasks.
#[derive(Debug, Default)]
pub(super) struct Ended {
    last: VecDeque<TaskView>,
    counts: BTreeMap<TaskState, u64>,
}

impl Ended {
    /// Counts an ended task, and keeps it to be shown.
    pub(super) fn note(&mut self, task: &Task, container: &Container) {
        *self.counts.entry(task.state).or_default() += 1;
        if self.last.len() >= MAX_ENDED {
            self.last.pop_front();
        }
        self.last.push_back(TaskView { cgroup: None, ..of(task, container) });
    }
}

impl TaskManager {
    pub(super) fn view(&self) -> View {
        let tasks = self.tasks.iter().filter_map(|task| {
            let view = of(task, self.container(task)?);
            let is_outer = task.place == Place::DefaultExecutor;
            let limit_memory_bytes =
                if is_outer { self.tasks.memory_bytes_of(task) } else { view.limit_memory_bytes };
            Some(TaskView { limit_memory_bytes, ..view })
        });
        View {
            agent_id: self.place.agent_id.clone(),
            ip: self.place.ip,
            tasks: tasks.collect(),
            ended: self.ended.last.iter().cloned().collect(),
            ends: self.ended.counts.clone(),
        }
    }
}

fn of(task: &Task, container: &Container) -> TaskView {
    let spec = container.spec();
    let (newest, given_id) = (task.updates.newest(), &task.order.framework_given_id);
    TaskView {
        framework: if given_id.is_empty() { &spec.framework } else { given_id }.clone(),
        task: task.name.clone(),
        executor: task.order.executor.clone().unwrap_or_else(|| spec.executor().to_owned()),
        container: spec.id.clone(),
        outer: match task.place {
            Place::InExecutor(_) => Some(spec.id.clone()),
            _ => spec.outer().map(|outer| outer.container.clone()),
        },
        is_executor: matches!(task.place, Place::Executor | Place::DefaultExecutor),
        is_outer: spec.is_outer(),
        sandbox: container.sandbox().to_owned(),
        cgroup: container.cgroup().cloned(),
        class: spec.class,
        role: task.order.role.clone(),
        user: spec.user.clone(),
        command: spec.command.clone(),
        resources: order::resources(&task.order),
        reserved: headroom_server::wire::parts_out(&task.order.reserved),
        limit_cpus: spec.limit_cpus,
        limit_memory_bytes: spec.memory_bytes,
        state: task.state,
        told: newest.map(|update| status_out(update, &task.name, Vec::new())),
        about: task.order.about_bytes(),
    }
}
