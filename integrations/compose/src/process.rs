//! A service without an image: a process of its node.

use crate::file::{Project, Service};
use headroom_proto::v1::{Command, DockerHost};

use headroom_proto::jobs::in_directory;

/// An error is a sentence about the service.
pub fn command(service: &Service, argv: &[String]) -> Result<Command, String> {
    if !service.mounts.is_empty() || !service.files.is_empty() {
        return Err(
            "a process has no mounts, configs or secrets; it sees the files of its node".into()
        );
    }
    let moved =
        service.ports.iter().find(|port| port.published.is_some_and(|on| on.first != port.target));
    if let Some(port) = moved {
        return Err(format!("a process listens on the node itself; write {0}:{0}", port.target));
    }
    let directory =
        service.container.working_dir.iter().flat_map(|path| in_directory(path.clone()));
    Ok(Command {
        argv: directory.chain(argv.iter().cloned()).collect(),
        environment: service.environment.clone(),
        user: service.container.user.clone().unwrap_or_default(),
        ..Command::default()
    })
}

/// Sentences about processes whose ports name an address.
pub fn warnings(project: &Project) -> impl Iterator<Item = String> {
    let processes = project.services.iter().filter(|service| service.process.is_some());
    processes.filter_map(|service| {
        let address = service.ports.iter().find_map(|port| port.address.as_ref())?;
        Some(format!(
            "{address} in the ports of {} is ignored: a process chooses its own address",
            service.name
        ))
    })
}

/// On one node, a container reaches the processes of its project by their names.
pub fn hosts<'a>(
    project: &'a Project,
    container: &'a Service,
) -> impl Iterator<Item = DockerHost> + 'a {
    let processes = project.services.iter().filter(|service| service.process.is_some());
    processes.filter(|_| container.network_mode.is_none()).map(|service| DockerHost {
        name: service.name.clone(),
        address: "host-gateway".to_owned(),
    })
}
