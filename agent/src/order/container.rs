//! Converts the Docker container of a launch order.

use super::OrderError;
use crate::containers::docker;
use headroom_proto::v1 as wire;

/// `user`: the command's own, which the image knows; the framework's is one of the node.
pub(super) fn docker_in(
    container: wire::Container,
    user: &str,
) -> Result<docker::DockerSpec, OrderError> {
    let Some(wire::container::Kind::Docker(given)) = container.kind else {
        return Err(OrderError::Container);
    };
    let network = match given.network() {
        wire::DockerNetwork::Unspecified | wire::DockerNetwork::Host => docker::Network::Host,
        wire::DockerNetwork::None => docker::Network::None,
        wire::DockerNetwork::Bridge => docker::Network::Bridge,
        wire::DockerNetwork::User => docker::Network::User,
    };
    let ports = given.port_mappings.iter().map(mapping).collect::<Result<_, _>>()?;
    // As Mesos has it, a framework's user is one of the node, which the image need not know.
    let user = if given.runs_as_image_user { "" } else { user };
    Ok(docker::DockerSpec {
        image: given.image,
        network,
        network_name: some(given.network_name),
        makes_network: given.makes_network,
        more_networks: given
            .more_networks
            .into_iter()
            .map(|joined| (joined.name, joined.makes_network))
            .collect(),
        ports,
        volumes: given.volumes.into_iter().map(volume).collect(),
        parameters: parameters(given.parameters),
        privileged: given.privileged,
        force_pull: given.force_pull,
        hostname: some(given.hostname),
        user: some(user.to_owned()),
        grows: false,
        is_unified: given.is_unified,
        names: given.names.map(Into::into),
        instance: given.instance.map(Into::into),
        image_id: some(given.image_id),
        never_pull: given.never_pull,
    })
}

fn some(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn mapping(given: &wire::PortMapping) -> Result<docker::PortMapping, OrderError> {
    let port = |port: u32| {
        u16::try_from(port).map_err(|_| OrderError::Docker(format!("{port} is no port")))
    };
    Ok(docker::PortMapping {
        host_port: port(given.host_port)?,
        container_port: port(given.container_port)?,
        protocol: match given.protocol.as_str() {
            "" => "tcp".to_owned(),
            other => other.to_ascii_lowercase(),
        },
        host_ip: some(given.host_ip.clone()),
    })
}

pub(super) fn volume(given: wire::DockerVolume) -> docker::Volume {
    let propagation = match given.propagation() {
        wire::MountPropagation::Unspecified => docker::Propagation::Private,
        wire::MountPropagation::HostToContainer => docker::Propagation::FromNode,
        wire::MountPropagation::Bidirectional => docker::Propagation::Both,
    };
    let named = (!given.volume_name.is_empty()).then(|| docker::DockerVolume {
        name: given.volume_name,
        driver: given.driver,
        options: parameters(given.driver_options),
    });
    docker::Volume {
        host_path: given.host_path,
        container_path: given.container_path,
        read_only: given.read_only,
        propagation,
        named,
    }
}

fn parameters(given: Vec<wire::DockerParameter>) -> Vec<(String, String)> {
    given.into_iter().map(|parameter| (parameter.key, parameter.value)).collect()
}
