//! The Docker container of a service.

mod mounts;
mod networks;
mod options;

use crate::file::{Project, Service};
use headroom_proto::v1::DockerContainer;

use super::process;

/// The container. `is_spread`: the project may use several nodes. An error is a sentence about the service.
pub fn of(
    project: &Project,
    service: &Service,
    is_spread: bool,
) -> Result<DockerContainer, String> {
    if let Some(other) = service.joined_services().next().filter(|_| is_spread) {
        return Err(format!("it shares a namespace with {other}, so run the project on one node"));
    }
    let mut options = options::of(project, service);
    let mut container = DockerContainer {
        image: image(project, service),
        hostname: service.container.hostname.clone().unwrap_or_default(),
        privileged: service.container.privileged,
        volumes: mounts::of(project, service, &mut options)?,
        ..DockerContainer::default()
    };
    networks::join(project, service, &mut container, &mut options)?;
    if !is_spread {
        options.extra_hosts.extend(process::hosts(project, service));
    }
    container.options = Some(Box::new(options));
    Ok(container)
}

/// Refuses what only one instance on a node can have. `count` of them share one.
pub fn check_replicas(service: &Service, count: u32) -> Result<(), String> {
    let own = match &service.container.name {
        Some(_) => Some("`container_name`"),
        None => service.networks.iter().any(|it| it.has_fixed_address()).then_some("fixed address"),
    };
    match own.filter(|_| count > 1) {
        Some(own) => Err(format!("its {count} instances can't share one {own}; remove that")),
        None => Ok(()),
    }
}

/// The first published port that `count` instances on one node cannot all have.
pub fn contested_port(service: &Service, count: u32) -> Option<u16> {
    let mut published = service.ports.iter().filter_map(|port| port.published);
    let choices = |first: u16, last: u16| {
        if service.process.is_some() { 1 } else { u32::from(last - first) + 1 }
    };
    published.find(|ports| choices(ports.first, ports.last) < count).map(|ports| ports.first)
}

/// What the file names, or what Compose calls a built one.
pub fn image(project: &Project, service: &Service) -> String {
    service.image.clone().unwrap_or_else(|| format!("{}-{}", project.name, service.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::project;

    fn container(keys: &str, shared: &str) -> DockerContainer {
        let project = project(&format!("services:\n  web: {{image: a, {keys}}}\n{shared}"));
        of(&project, &project.services[0], false).expect("a container")
    }

    #[test]
    fn a_thousand_ports_in_a_row_are_one_mapping() {
        let ports = container("ports: ['4000-5000:6000-7000', '8000-8010:80', '0:81']", "");
        let ports = ports.port_mappings.iter();
        let ports = ports.map(|it| (it.host_port, it.last_host_port, it.more_ports, it.is_extra));
        let expected = [(4000, 0, 1000, true), (8000, 8010, 0, true), (0, 0, 0, false)];
        assert_eq!(ports.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_alias_holds_in_its_own_network() {
        let made = container("networks: {a: {aliases: [x]}, b: }", "networks: {a: , b: }");
        let endpoints = made.options.expect("options").endpoints;
        assert_eq!(endpoints["shop_a"].aliases, ["web", "x"]);
        assert_eq!(endpoints["shop_b"].aliases, ["web"]);
    }

    #[test]
    fn the_node_gets_plain_paths_and_no_flags() {
        let made = container("volumes: ['../src:/app'], user: a, cap_drop: [ALL]", "");
        assert_eq!(made.volumes[0].host_path, "/src");
        assert!(made.options.is_some() && made.parameters.is_empty(), "{made:?}");
    }
}
