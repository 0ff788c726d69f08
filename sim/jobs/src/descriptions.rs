//! The jobs of the simulations, as the command line sends them.

use headroom_proto::v1::{
    Apart, Check, Command, Container, DockerContainer, FrameworkInfo, Job, JobTask, Overlap,
    Resources, ServiceInstance, TaskInfo, Wanted, check::Kind, container,
};
use headroom_types::ids::FrameworkId;

pub(crate) fn framework(id: Option<FrameworkId>, tasks: Vec<JobTask>) -> FrameworkInfo {
    FrameworkInfo {
        framework_id: id.map(|id| id.to_string()).unwrap_or_default(),
        name: "job".into(),
        user: "nobody".into(),
        failover_timeout_ms: 7 * 24 * 3_600_000,
        says_wants: true,
        detached: true,
        job: Some(Job { tasks, ..Job::default() }),
        ..FrameworkInfo::default()
    }
}

pub(crate) fn task(name: &str, command: &str) -> JobTask {
    let command = Some(Command { shell: command.into(), ..Command::default() });
    let resources = Some(Resources { cpus: 0.1, memory_mib: 128.0, ..Resources::default() });
    JobTask {
        task: Some(TaskInfo { task_id: name.into(), command, ..TaskInfo::default() }),
        wanted: Some(Wanted { name: name.into(), resources, ..Wanted::default() }),
        ..JobTask::default()
    }
}

/// An instance of a service with a health check.
pub(crate) fn instance(service: usize, number: usize, command: &str) -> JobTask {
    let mut one = task(&format!("{service}-{number}"), command);
    let check = Kind::Command(Command { shell: "true".into(), ..Command::default() });
    let check = Check { kind: Some(check), ..Check::default() };
    one.task.iter_mut().for_each(|task| task.check = Some(check.clone()));
    one.set_apart(Apart::Preferred);
    JobTask { always: true, service: service.to_string(), well_within_ms: Some(60_000), ..one }
}

/// Has it replaced start-first.
pub(crate) fn allow_overlap(one: &mut JobTask) {
    let instance = ServiceInstance { overlap: Overlap::Always.into(), ..Default::default() };
    let docker =
        DockerContainer { image: "app".into(), instance: Some(instance), ..Default::default() };
    let container = Container { kind: Some(container::Kind::Docker(docker)) };
    one.task.get_or_insert_default().container = Some(container);
}

/// A service that says no size.
pub(crate) fn unsized_service(service: usize) -> JobTask {
    let mut one = task(&service.to_string(), "serve");
    one.task.iter_mut().for_each(|task| task.limit_memory_mib = Some(1e9));
    JobTask { always: true, cpus_follow_use: true, memory_follows_use: true, ..one }
}

pub(crate) fn array(size: u32, command: &str) -> JobTask {
    JobTask { first_index: Some(1), last_index: Some(size), ..task("part", command) }
}
