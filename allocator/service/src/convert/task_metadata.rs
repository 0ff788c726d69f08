//! Descriptions of tasks and executors for people and tools: names, labels, containers. No decision
//! depends on them.
//!
//! The description travels in encoded form: the allocator adds it to the launch order, and the
//! agent returns it when it registers. So it survives a restart of the allocator.

use headroom_allocator_core::command::FrameworkInfo;
use headroom_proto::{mesos::v1 as mesos, v1};
use prost::Message;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Maximum size of a description, in bytes. If a task or executor has a larger one, only its name
/// and source are kept.
pub(crate) const MAX_ABOUT_BYTES: usize = 8 << 10;

/// Maximum length of a command line in a description, in characters.
const MAX_COMMAND: usize = 200;

/// Maximum size of a name in a description, in bytes.
const MAX_ABOUT_NAME_BYTES: usize = 2 << 10;

/// Encodes a task's description. Empty if the task has nothing but its id.
fn of_task(id: &str, task: &mesos::Task, command: &str) -> Vec<u8> {
    let name = task.name.clone();
    if *task == (mesos::Task { name: name.clone(), ..mesos::Task::default() })
        && name == id
        && command.is_empty()
    {
        return Vec::new();
    }
    // Fields of two messages after each other are one message.
    let command = Commanded { command: command.chars().take(MAX_COMMAND).collect() };
    let bytes = [task.encode_to_vec(), command.encode_to_vec()].concat();
    if bytes.len() <= MAX_ABOUT_BYTES {
        return bytes;
    }
    mesos::Task { name, user: task.user.clone(), ..mesos::Task::default() }.encode_to_vec()
}

/// The description of a task from Mesos' API.
pub fn of_mesos_task(info: &mesos::TaskInfo) -> Vec<u8> {
    let task = mesos::Task {
        name: cut(&info.name),
        labels: info.labels.clone(),
        discovery: info.discovery.clone(),
        container: info.container.clone(),
        health_check: info.health_check.clone(),
        kill_policy: info.kill_policy,
        limits: info.limits.clone(),
        user: info.command.as_ref().and_then(|command| command.user.clone()),
        ..mesos::Task::default()
    };
    let command = info.command.as_ref().map(command_line).unwrap_or_default();
    of_task(&info.task_id.value, &task, &command)
}

/// The description of a task from the gRPC API.
pub(crate) fn of_plain_task(info: &v1::TaskInfo) -> Vec<u8> {
    let label = |(key, value): (&String, &String)| mesos::Label {
        key: key.clone(),
        value: Some(value.clone()),
    };
    let labels: Vec<_> = info.labels.iter().map(label).collect();
    let name = if info.name.is_empty() { &info.task_id } else { &info.name };
    let user = info.command.as_ref().map(|command| command.user.clone());
    let line = info.command.as_ref().map(|command| match command.shell.as_str() {
        "" => command.argv.join(" "),
        shell => shell.to_owned(),
    });
    let task = mesos::Task {
        name: name.clone(),
        labels: (!labels.is_empty()).then_some(mesos::Labels { labels }),
        container: info.container.as_ref().and_then(container),
        user: user.filter(|user| !user.is_empty()),
        ..mesos::Task::default()
    };
    of_task(&info.task_id, &task, &line.unwrap_or_default())
}

fn command_line(command: &mesos::CommandInfo) -> String {
    match (&command.value, command.arguments.as_slice()) {
        (_, [_, ..]) if !command.shell() => command.arguments.join(" "),
        (value, _) => value.clone().unwrap_or_default(),
    }
}

fn container(given: &v1::Container) -> Option<mesos::ContainerInfo> {
    use mesos::container_info::{DockerInfo, Type, docker_info::Network};
    let Some(v1::container::Kind::Docker(docker)) = &given.kind else { return None };
    let network = match docker.network() {
        v1::DockerNetwork::Bridge => Network::Bridge,
        v1::DockerNetwork::None => Network::None,
        v1::DockerNetwork::User => Network::User,
        v1::DockerNetwork::Host | v1::DockerNetwork::Unspecified => Network::Host,
    };
    Some(mesos::ContainerInfo {
        r#type: Type::Docker.into(),
        docker: Some(DockerInfo {
            image: docker.image.clone(),
            network: Some(network.into()),
            privileged: Some(docker.privileged),
            force_pull_image: Some(docker.force_pull),
            ..DockerInfo::default()
        }),
        ..mesos::ContainerInfo::default()
    })
}

/// The description of an executor from Mesos' API, without its data.
pub fn of_executor(info: &mesos::ExecutorInfo) -> Vec<u8> {
    let about = mesos::ExecutorInfo { data: None, ..info.clone() };
    let bytes = about.encode_to_vec();
    if bytes.len() <= MAX_ABOUT_BYTES {
        return bytes;
    }
    let little = mesos::ExecutorInfo {
        r#type: info.r#type,
        executor_id: info.executor_id.clone(),
        name: info.name.as_deref().map(cut),
        source: info.source.as_deref().map(cut),
        ..mesos::ExecutorInfo::default()
    };
    little.encode_to_vec()
}

fn cut(name: &str) -> String {
    name[..name.floor_char_boundary(MAX_ABOUT_NAME_BYTES)].to_owned()
}

/// The only field of `headroom.v1.TaskInfo` that this module reads.
#[derive(Clone, PartialEq, Message)]
struct Carrier {
    #[prost(bytes = "vec", tag = "41")]
    about: Vec<u8>,
}

/// The only field of `mesos.v1.Task` that `ps` shows.
#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
}

/// Our own field in it. The numbers of Mesos' fields are far below.
#[derive(Clone, PartialEq, Message)]
struct Commanded {
    #[prost(string, tag = "1001")]
    command: String,
}

/// Whose job a task is of, so that its owner can control it after the registry has lost the job.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct JobIdentity {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(string, tag = "2")]
    pub(crate) framework_name: String,
    #[prost(string, tag = "3")]
    pub(crate) owner: String,
    #[prost(string, tag = "4")]
    pub(crate) user: String,
    #[prost(string, tag = "5")]
    pub(crate) principal: String,
    /// A `headroom.v1.JobKind`.
    #[prost(int32, tag = "6")]
    pub(crate) kind: i32,
}

#[derive(Clone, PartialEq, Message)]
struct OfJob {
    #[prost(message, optional, tag = "1002")]
    job: Option<JobIdentity>,
}

impl JobIdentity {
    /// Nobody subscribes as it, and it ends with its last task.
    pub(crate) fn framework(self, role: &str) -> FrameworkInfo {
        let Self { framework_name: name, user, principal, .. } = self;
        let (roles, failover_timeout) =
            (vec![role.to_owned()], Duration::from_secs(100 * 365 * 86_400));
        FrameworkInfo {
            name,
            user,
            principal,
            roles,
            failover_timeout,
            detached: true,
            ..FrameworkInfo::default()
        }
    }

    /// A description with it, if that has the space.
    pub(crate) fn added_to(self, about: Option<&[u8]>) -> Vec<u8> {
        let both = [about.unwrap_or_default(), &OfJob { job: Some(self) }.encode_to_vec()].concat();
        if both.len() <= MAX_ABOUT_BYTES { both } else { Vec::new() }
    }
}

pub(crate) fn job(about: &[u8]) -> Option<JobIdentity> {
    OfJob::decode(about).ok()?.job
}

/// What lists show of a description on demand.
#[derive(Clone, PartialEq, Message)]
pub struct Shown {
    /// As in `mesos.v1.Task`.
    #[prost(string, tag = "14")]
    pub user: String,
    #[prost(string, tag = "1001")]
    pub command: String,
}

pub fn shown(about: Option<&[u8]>) -> Shown {
    about.and_then(|about| Shown::decode(about).ok()).unwrap_or_default()
}

/// The description in a launch order that this allocator encoded.
pub(crate) fn within(payload: &[u8]) -> Option<Arc<[u8]>> {
    let carrier = Carrier::decode(payload).ok()?;
    (!carrier.about.is_empty()).then(|| carrier.about.into())
}

/// The description that an agent returned. None if it is empty or too large to come from an
/// allocator.
pub(crate) fn returned(about: Vec<u8>) -> Option<Arc<[u8]>> {
    (!about.is_empty() && about.len() <= MAX_ABOUT_BYTES).then(|| about.into())
}

/// The task's name if it differs from the id.
pub fn name(about: Option<&[u8]>) -> Option<String> {
    Some(Named::decode(about?).ok()?.name).filter(|name| !name.is_empty())
}

/// The user that a task or executor runs as on its node, if its description names one. A user of a Docker
/// image is none.
pub(crate) fn user(about: &[u8], is_executor: bool) -> Option<String> {
    let (user, container) = if is_executor {
        let executor = executor(Some(about));
        (executor.command.and_then(|command| command.user), executor.container)
    } else {
        let task = task(Some(about));
        (task.user, task.container)
    };
    let is_in_image = container.is_some_and(|container| container.docker.is_some());
    user.filter(|user| !user.is_empty() && !is_in_image)
}

/// A description without arguments, environments and paths, for those whose task it is not.
pub(crate) fn public(about: &[u8], is_executor: bool) -> Vec<u8> {
    let plain = |container: mesos::ContainerInfo| mesos::ContainerInfo {
        volumes: Vec::new(),
        docker: container
            .docker
            .map(|docker| mesos::container_info::DockerInfo { parameters: Vec::new(), ..docker }),
        ..container
    };
    if is_executor {
        let about = executor(Some(about));
        let container = about.container.map(plain);
        let about = mesos::ExecutorInfo { command: None, data: None, container, ..about };
        return about.encode_to_vec();
    }
    let about = task(Some(about));
    let container = about.container.map(plain);
    mesos::Task { health_check: None, container, ..about }.encode_to_vec()
}

/// Decodes a task's description.
pub fn task(about: Option<&[u8]>) -> mesos::Task {
    about.and_then(|about| mesos::Task::decode(about).ok()).unwrap_or_default()
}

pub(crate) fn labels(about: Option<&[u8]>) -> BTreeMap<String, String> {
    let labels = task(about).labels.unwrap_or_default().labels;
    labels.into_iter().map(|label| (label.key, label.value.unwrap_or_default())).collect()
}

/// Decodes an executor's description.
pub fn executor(about: Option<&[u8]>) -> mesos::ExecutorInfo {
    about.and_then(|about| mesos::ExecutorInfo::decode(about).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(name: &str, label: &str) -> mesos::TaskInfo {
        let label = mesos::Label { key: "k".into(), value: Some(label.into()) };
        mesos::TaskInfo {
            name: name.into(),
            task_id: mesos::TaskId { value: "t".into() },
            labels: Some(mesos::Labels { labels: vec![label] }),
            ..mesos::TaskInfo::default()
        }
    }

    #[test]
    fn it_is_found_in_a_launch_again() {
        let about = of_mesos_task(&info("web", "v"));
        let launch = v1::TaskInfo { about, task_id: "t".into(), ..v1::TaskInfo::default() };
        let found = within(&launch.encode_to_vec()).unwrap();
        assert_eq!(name(Some(&found)).as_deref(), Some("web"));
        let task = task(Some(&found));
        assert_eq!(task.labels.unwrap().labels[0].value.as_deref(), Some("v"));
    }

    #[test]
    fn nothing_is_kept_of_one_with_an_id_only_and_little_of_one_that_says_much() {
        let alone = mesos::TaskInfo { labels: None, ..info("t", "") };
        assert!(of_mesos_task(&alone).is_empty());
        let about = of_mesos_task(&info("web", &"v".repeat(MAX_ABOUT_BYTES)));
        assert!(about.len() < 100);
        assert_eq!(task(Some(&about)).name, "web");
    }
}
