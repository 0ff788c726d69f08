//! The networks and published ports of a service's container.

use crate::file::{Attachment, Network, Port, Project, Service};
use headroom_proto::v1::{
    DockerContainer, DockerEndpoint, DockerNetwork, DockerNetworkOptions, DockerOptions,
    DockerSubnet, JoinedNetwork, PortMapping,
};

use super::options::namespace;

/// An error is a sentence about the service.
pub(super) fn join(
    project: &Project,
    service: &Service,
    container: &mut DockerContainer,
    options: &mut DockerOptions,
) -> Result<(), String> {
    let network = match service.network_mode.as_deref() {
        Some("host") => DockerNetwork::Host,
        Some("none") => DockerNetwork::None,
        Some("bridge" | "default") => DockerNetwork::Bridge,
        Some(mode) if mode.starts_with("service:") || mode.starts_with("container:") => {
            options.network_namespace = Some(namespace(mode));
            DockerNetwork::None
        }
        Some(name) => {
            name.clone_into(&mut container.network_name);
            DockerNetwork::User
        }
        None => {
            join_those_of_the_project(project, service, container, options);
            DockerNetwork::User
        }
    };
    container.set_network(network);
    if matches!(network, DockerNetwork::Bridge | DockerNetwork::User) {
        container.port_mappings = port_mappings(&service.ports)?;
    }
    Ok(())
}

fn join_those_of_the_project(
    project: &Project,
    service: &Service,
    container: &mut DockerContainer,
    options: &mut DockerOptions,
) {
    for joined in &service.networks {
        // The reader refuses a network that is not declared.
        let Some(network) = project.networks.get(&joined.network) else { continue };
        let (name, makes_network) = (network.name.clone(), !network.external);
        if options.endpoints.insert(name.clone(), endpoint(service, joined, network)).is_some() {
            continue;
        }
        if container.network_name.is_empty() {
            (container.network_name, container.makes_network) = (name, makes_network);
        } else {
            container.more_networks.push(JoinedNetwork { name, makes_network });
        }
    }
}

fn endpoint(service: &Service, joined: &Attachment, network: &Network) -> DockerEndpoint {
    let aliases = [&service.name].into_iter().chain(&joined.aliases);
    DockerEndpoint {
        aliases: aliases.cloned().collect(),
        ipv4_address: joined.ipv4_address.clone().unwrap_or_default(),
        ipv6_address: joined.ipv6_address.clone().unwrap_or_default(),
        network: (!network.external).then(|| definition(network.clone())),
    }
}

fn definition(network: Network) -> DockerNetworkOptions {
    let subnets = network.ipam.subnets.into_iter().map(|subnet| DockerSubnet {
        subnet: subnet.subnet.unwrap_or_default(),
        ip_range: subnet.ip_range.unwrap_or_default(),
        gateway: subnet.gateway.unwrap_or_default(),
        aux_addresses: subnet.aux_addresses,
    });
    DockerNetworkOptions {
        driver: network.driver.unwrap_or_default(),
        driver_opts: network.driver_opts,
        labels: network.labels,
        internal: network.internal,
        enable_ipv6: network.enable_ipv6,
        ipam_driver: network.ipam.driver.unwrap_or_default(),
        ipam_options: network.ipam.options,
        subnets: subnets.collect(),
    }
}

/// A port that the file chooses is none of those that nodes offer, so it needs no place. Consecutive
/// ones are one mapping.
fn port_mappings(ports: &[Port]) -> Result<Vec<PortMapping>, String> {
    let mut mappings: Vec<PortMapping> = Vec::new();
    for port in ports {
        if port.protocol == "sctp" {
            return Err(format!(
                "port {}/sctp is not supported: only tcp and udp are",
                port.target
            ));
        }
        let choice = port.published.filter(|ports| ports.first < ports.last);
        let next = PortMapping {
            host_port: port.published.map_or(0, |ports| ports.first.into()),
            last_host_port: choice.map_or(0, |ports| ports.last.into()),
            container_port: port.target.into(),
            protocol: port.protocol.clone(),
            is_extra: port.published.is_some(),
            host_ip: port.address.clone().unwrap_or_default(),
            more_ports: 0,
        };
        match mappings.last_mut().filter(|last| is_followed_by(last, &next)) {
            Some(last) => last.more_ports += 1,
            None => mappings.push(next),
        }
    }
    Ok(mappings)
}

fn is_followed_by(last: &PortMapping, next: &PortMapping) -> bool {
    let step = last.more_ports + 1;
    let (host_port, container_port) = (last.host_port + step, last.container_port + step);
    let following = PortMapping { host_port, container_port, more_ports: 0, ..last.clone() };
    last.is_extra && last.last_host_port == 0 && following == *next
}
