//! The tasks that a project's services become.

use crate::file::{Condition, Project, RestartWhen, Scale, Service};
use headroom_proto::v1::{
    After, Apart, Command, Container, DeployPolicy, DockerContainer, Job, JobTask, Milestone,
    Resources, TaskInfo, Wanted, container::Kind,
};
use headroom_types::resources::MIB;

use super::spreading::{self, Spread};
use super::{container, health, instance, process};
use headroom_proto::jobs::NO_LIMIT_MIB;

/// The first guess for a service that says no size.
const USUAL_CPUS: f64 = 0.1;
const USUAL_MEMORY_MIB: f64 = 128.0;
/// As Compose has them.
const GRACE_MS: u64 = 10_000;

/// The job. `spread`: it may use several nodes. An error is a sentence that names the service.
pub fn job(project: &Project, spread: Option<&Spread>) -> Result<Job, String> {
    let mut tasks = Vec::new();
    for service in &project.services {
        let made = instances(project, service, spread, &tasks);
        tasks.extend(made.map_err(|problem| format!("service {}: {problem}", service.name))?);
    }
    if tasks.is_empty() {
        return Err("the file starts no service; `--profile` includes those of a profile".into());
    }
    let is_bound = |service| {
        spreading::volumes(service).next().is_some()
            || spreading::of_this_machine(service).is_some()
    };
    let on_one_node = spread.is_none();
    let stays = on_one_node && project.services.iter().any(is_bound);
    Ok(Job { tasks, on_one_node, stays, ..Job::default() })
}

/// `earlier`: the tasks of the services before it.
fn instances(
    project: &Project,
    service: &Service,
    spread: Option<&Spread>,
    earlier: &[JobTask],
) -> Result<Vec<JobTask>, String> {
    let count = match (service.scale, spread) {
        (Scale::Replicas(count), _) => count,
        (Scale::EachNode, Some(spread)) => spread.nodes_for(service)?.len().max(1) as u32,
        (Scale::EachNode, None) => 1,
    };
    let mut one =
        JobTask { after: after(service, earlier), ..task(project, service, spread.is_some())? };
    if service.scale != Scale::EachNode {
        container::check_replicas(service, count)?;
    }
    let taken = container::contested_port(service, count);
    if let Some(spread) = spread {
        (one.hostnames, one.data) = (spread.hostnames(service)?, spreading::data(project, service));
        one.set_apart(match taken.is_some() || service.scale == Scale::EachNode {
            true => Apart::Required,
            false if count > 1 => Apart::Preferred,
            false => Apart::Unspecified,
        });
    }
    if let Some(port) = taken.filter(|_| spread.is_none()) {
        return Err(format!(
            "its instances can't share port {port} of the node; publish a range of ports, or add --spread"
        ));
    }
    if one.apart() == Apart::Required && count > 1 && !one.data.is_empty() {
        return Err(format!(
            "its instances need a node each, but the volume {} is on one",
            one.data
        ));
    }
    Ok((1..=count).map(|number| numbered(one.clone(), project, service, number)).collect())
}

fn numbered(mut one: JobTask, project: &Project, service: &Service, number: u32) -> JobTask {
    let id = id(project, &service.name, number);
    one.task.iter_mut().for_each(|task| id.clone_into(&mut task.task_id));
    one.wanted.iter_mut().for_each(|wanted| id.clone_into(&mut wanted.name));
    if let Some(docker) = docker(&mut one) {
        docker.instance = Some(instance::of(project, service, number));
    }
    one
}

pub fn id(project: &Project, service: &str, number: u32) -> String {
    format!("{}-{service}-{number}", project.name)
}

pub fn id_of(one: &JobTask) -> &str {
    one.task.as_ref().map_or("", |task| &task.task_id)
}

pub fn docker(one: &mut JobTask) -> Option<&mut DockerContainer> {
    one.task.as_mut()?.docker_mut()
}

/// What all instances have in common.
fn task(project: &Project, service: &Service, is_spread: bool) -> Result<JobTask, String> {
    let resources = resources(service);
    let (command, container, ports) = program(project, service, is_spread)?;
    let limit_mib = |bytes| (bytes as f64 / MIB).max(resources.memory_mib);
    let task = TaskInfo {
        command: Some(command),
        limit_cpus: service.limits.cpus_milli.map(|milli| (milli as f64 / 1e3).max(resources.cpus)),
        limit_memory_mib: Some(service.limits.memory_bytes.map_or(NO_LIMIT_MIB, limit_mib)),
        kill_grace_ms: Some(service.container.stop_grace_period_ms.unwrap_or(GRACE_MS)),
        check: service.health.as_ref().and_then(health::check),
        container,
        ..TaskInfo::default()
    };
    let ports = u32::try_from(ports).unwrap_or(u32::MAX);
    let (always, retries) = service.restart.map_or((false, 0), |restart| match restart.when {
        RestartWhen::Never => (false, 0),
        RestartWhen::OnFailure => (false, restart.max_attempts.unwrap_or(u32::MAX)),
        RestartWhen::Always | RestartWhen::UnlessStopped => (true, 0),
    });
    Ok(JobTask {
        task: Some(task),
        wanted: Some(Wanted { resources: Some(resources), ports, ..Wanted::default() }),
        always,
        retries,
        service: service.name.clone(),
        cpus_follow_use: service.requests.cpus_milli.is_none(),
        memory_follows_use: service.requests.memory_bytes.is_none(),
        deploy: deploy_policy(service, is_spread),
        well_within_ms: Some(health::change_timeout_ms(service.health.as_ref())),
        ..JobTask::default()
    })
}

fn deploy_policy(service: &Service, is_spread: bool) -> Option<DeployPolicy> {
    let policy = DeployPolicy {
        restart_delay_ms: service.restart.and_then(|restart| restart.delay_ms),
        restart_window_ms: service.restart.and_then(|restart| restart.window_ms),
        update_parallelism: service.update_parallelism,
        update_delay_ms: service.update_delay_ms,
        // A volume keeps all instances on its node.
        max_per_node: service
            .max_per_node
            .filter(|_| is_spread && spreading::volumes(service).next().is_none()),
    };
    (policy != DeployPolicy::default()).then_some(policy)
}

/// What runs, and how many of its node's ports it needs.
fn program(
    project: &Project,
    service: &Service,
    is_spread: bool,
) -> Result<(Command, Option<Container>, usize), String> {
    if let Some(argv) = &service.process {
        let ports = service.ports.iter().filter(|port| port.published.is_none());
        return Ok((process::command(service, argv)?, None, ports.count()));
    }
    let mut docker = container::of(project, service, is_spread)?;
    if is_spread {
        docker.names = spreading::names(project, service);
    }
    let ports = docker.port_mappings.iter().filter(|port| !port.is_extra).count();
    let ports = ports + usize::from(docker.names.is_some());
    Ok((command(service), Some(Container { kind: Some(Kind::Docker(docker)) }), ports))
}

/// All instances of what the service depends on.
fn after(service: &Service, earlier: &[JobTask]) -> Vec<After> {
    let mut after = Vec::new();
    for needed in &service.depends_on {
        let milestone = match needed.condition {
            Condition::Started => Milestone::Started,
            Condition::Healthy => Milestone::Healthy,
            Condition::Completed => Milestone::Succeeded,
        };
        let instances = earlier.iter().filter(|one| one.service == needed.service);
        let ids = instances.filter_map(|one| Some(one.task.as_ref()?.task_id.clone()));
        after.extend(ids.map(|task_id| After {
            task_id,
            milestone: milestone.into(),
            is_optional: !needed.required,
        }));
    }
    after
}

/// The words behind the image. The entrypoint is a setting of the container.
fn command(service: &Service) -> Command {
    let argv = service.command.clone().unwrap_or_default();
    let environment = service.environment.clone().into_iter().collect();
    Command { argv, environment, ..Command::default() }
}

/// The resources that the file reserves. A limit alone reserves nothing.
fn resources(service: &Service) -> Resources {
    let (asked, limits) = (&service.requests, &service.limits);
    let cpus = |milli: u64| milli as f64 / 1e3;
    let memory = |bytes: u64| bytes as f64 / MIB;
    let usual = |usual: f64, limit: Option<f64>| limit.map_or(usual, |limit| limit.min(usual));
    Resources {
        cpus: asked.cpus_milli.map_or(usual(USUAL_CPUS, limits.cpus_milli.map(cpus)), cpus),
        memory_mib: asked
            .memory_bytes
            .map_or(usual(USUAL_MEMORY_MIB, limits.memory_bytes.map(memory)), memory),
        // What `all` means depends on the nodes.
        gpus: service.gpus.as_ref().map_or(0.0, |gpus| gpus.count.unwrap_or(1).into()),
        ..Resources::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::project;

    #[test]
    fn the_files_own_directory_can_be_built_and_mounted() {
        let project = project("services:\n  web: {build: ., volumes: ['.:/app']}\n");
        let context = project.services[0].build.as_ref().map(|build| build.context.as_os_str());
        assert_eq!(context, Some(".".as_ref()));
        assert_eq!(job(&project, None).map(drop), Ok(()));
    }

    #[test]
    fn services_become_tasks_of_one_node() {
        let text = "services:\n  web:\n    image: nginx\n    ports: ['8080:80', '9000']\n    restart: always\n    \
                    depends_on: {db: {condition: service_healthy}}\n    entrypoint: [a, b]\n    command: c d\n  \
                    db:\n    image: postgres\n    healthcheck: {test: pg_isready, interval: 1m}\n    \
                    volumes: ['data:/var/lib']\n    mem_limit: 64m\nvolumes: {data: }\n";
        let job = job(&project(text), None).expect("a job");
        assert!(job.stays && job.on_one_node);
        let [db, web] = &job.tasks[..] else { panic!("{job:?}") };
        let after = After {
            task_id: "shop-db-1".into(),
            milestone: Milestone::Healthy.into(),
            is_optional: false,
        };
        assert_eq!((&web.after, web.always), (&vec![after], true));
        let (web_task, db_task) =
            (web.task.as_ref().expect("a task"), db.task.as_ref().expect("a task"));
        assert_eq!(web_task.command.as_ref().expect("a command").argv, ["c", "d"]);
        assert_eq!(web.wanted.as_ref().expect("a place").ports, 1, "8080 needs no place");
        assert_eq!(db_task.limit_memory_mib, Some(64.0));
        assert_eq!(
            db.wanted.as_ref().and_then(|it| it.resources.as_ref()).expect("sizes").memory_mib,
            64.0
        );
        assert!(db_task.check.is_some());
        let Some(Kind::Docker(docker)) =
            web_task.container.as_ref().and_then(|it| it.kind.as_ref())
        else {
            panic!("{web_task:?}")
        };
        assert_eq!((docker.network_name.as_str(), docker.makes_network), ("shop_default", true));
        let options = docker.options.as_ref().expect("options");
        assert_eq!(options.entrypoint.as_ref().expect("an entrypoint").words, ["a", "b"]);
    }

    #[test]
    fn what_cannot_work_is_named_with_its_service() {
        for (service, named) in [
            ("{image: a, ports: ['80:80'], deploy: {replicas: 2}}", "service web: its instances"),
            ("{image: a, ports: ['80-81:80'], scale: 3}", "share port 80"),
            ("{image: a, container_name: one, scale: 2}", "`container_name`"),
            ("{image: a, deploy: {replicas: 0}}", "starts no service"),
        ] {
            let text = format!("services:\n  web: {service}\n");
            let error = job(&project(&text), None).expect_err(service);
            assert!(error.contains(named), "{error}");
        }
    }
}
