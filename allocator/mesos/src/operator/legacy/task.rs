//! Tasks and executors in the format of the legacy endpoints.

use super::{
    as_text::AsText,
    short_resources::ShortResources,
    status::{Label, Status, labels},
};
use crate::operator::{
    responses::executor_type,
    snapshot::{Snapshot, TaskView},
};
use headroom_allocator_service::convert::task_metadata;
use headroom_proto::mesos::{json::MesosJson, v1};
use headroom_types::ids::{AgentId, TaskHandle};
use serde::Serialize;
use std::collections::HashMap;

#[derive(Serialize)]
pub(super) struct Task<'a> {
    id: &'a str,
    name: String,
    framework_id: &'a str,
    /// Empty for a task in its own container.
    executor_id: &'a str,
    slave_id: AsText<AgentId>,
    state: &'static str,
    resources: ShortResources,
    role: &'a str,
    statuses: Vec<Status>,
    #[serde(flatten)]
    about: TaskMetadata,
}

/// The framework's description of the task.
#[derive(Serialize)]
struct TaskMetadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovery: Option<MesosJson<v1::DiscoveryInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<MesosJson<v1::ContainerInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<MesosJson<v1::HealthCheck>>,
}

impl<'a> Task<'a> {
    pub(super) fn of(task: &'a TaskView, executors: &HashMap<TaskHandle, &'a TaskView>) -> Self {
        let about = task_metadata::task(task.about());
        Self {
            id: &task.name,
            name: if about.name.is_empty() { task.name.to_string() } else { about.name },
            framework_id: &task.framework_id,
            executor_id: task.executor_id(executors).unwrap_or_default(),
            slave_id: AsText(task.agent),
            state: task.wire_state().as_str_name(),
            resources: holding(task),
            role: &task.role,
            statuses: task.statuses().iter().map(Status::of).collect(),
            about: TaskMetadata {
                user: about.user,
                labels: about.labels.map(labels),
                discovery: about.discovery.map(MesosJson),
                container: about.container.map(MesosJson),
                health_check: about.health_check.map(MesosJson),
            },
        }
    }
}

#[derive(Serialize)]
pub(super) struct Executor<'a> {
    executor_id: &'a str,
    name: String,
    source: String,
    framework_id: &'a str,
    slave_id: AsText<AgentId>,
    role: &'a str,
    resources: ShortResources,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<MesosJson<v1::CommandInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<MesosJson<v1::ContainerInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(rename = "type")]
    kind: &'static str,
}

impl<'a> Executor<'a> {
    pub(super) fn of(executor: &'a TaskView) -> Self {
        let about = task_metadata::executor(executor.about());
        Self {
            executor_id: &executor.name,
            name: about.name.unwrap_or_default(),
            source: about.source.unwrap_or_default(),
            framework_id: &executor.framework_id,
            slave_id: AsText(executor.agent),
            role: &executor.role,
            resources: holding(executor),
            command: about.command.map(MesosJson),
            container: about.container.map(MesosJson),
            kind: executor_type(executor.kind).as_str_name(),
            labels: about.labels.map(labels),
        }
    }
}

pub(super) fn holding(task: &TaskView) -> ShortResources {
    let mut short_resources = ShortResources::default();
    short_resources.add(&task.request, task.revocable);
    short_resources
}

/// Default number of tasks in `/tasks`.
const DEFAULT_LIMIT: usize = 100;

/// Query parameters of `/tasks`.
#[derive(Debug, Default, serde::Deserialize)]
pub(super) struct TaskQuery {
    limit: Option<String>,
    offset: Option<String>,
    order: Option<String>,
    task_id: Option<String>,
    framework_id: Option<String>,
}

/// As in Mesos, a negative number is the largest one, and what is no number counts as absent.
fn count(text: Option<&str>) -> Option<usize> {
    let number: i64 = text?.parse().ok()?;
    Some(usize::try_from(number).unwrap_or(usize::MAX))
}

#[derive(Serialize)]
pub(super) struct Tasks<'a> {
    tasks: Vec<Task<'a>>,
}

impl<'a> Tasks<'a> {
    /// Newest tasks first, unless the query has `order=asc`.
    pub(super) fn of(snapshot: &'a Snapshot, query: &TaskQuery) -> Self {
        let framework = query.framework_id.as_deref().filter(|id| !id.is_empty());
        let framework = framework.map(|id| snapshot.framework_named(id));
        let is_wanted = |task: &&TaskView| {
            let id = query.task_id.as_deref().filter(|id| !id.is_empty());
            id.is_none_or(|id| *task.name == *id)
                && framework.is_none_or(|framework| task.framework == framework)
        };
        let all = snapshot.without_executors().chain(&snapshot.ended);
        let mut found: Vec<_> = all.filter(is_wanted).collect();
        found.sort_by_key(|task| (task.since, task.task.handle));
        if query.order.as_deref() != Some("asc") {
            found.reverse();
        }
        let executors = snapshot.executors();
        let found = found.into_iter().skip(count(query.offset.as_deref()).unwrap_or(0));
        let found = found.take(count(query.limit.as_deref()).unwrap_or(DEFAULT_LIMIT));
        Self { tasks: found.map(|task| Task::of(task, &executors)).collect() }
    }
}
