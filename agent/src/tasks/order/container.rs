//! Converts the container of a launch order.

use super::OrderError;
use headroom_agent_runtime::containers::ImageSpec;
use headroom_agent_runtime::containers::docker;
use headroom_proto::v1 as wire;

pub(super) fn image_in(image: wire::SandboxImage) -> ImageSpec {
    let wire::SandboxImage {
        reference,
        login,
        replaces_entrypoint,
        force_pull,
        is_unified,
        directories,
        mounts,
        default_variables,
    } = image;
    let directories = directories.into_iter().map(Into::into).collect();
    ImageSpec {
        reference,
        login,
        replaces_entrypoint,
        force_pull,
        is_unified,
        directories,
        mounts: mounts.into_iter().map(Into::into).collect(),
        default_variables: default_variables.into_iter().collect(),
        working_dir: None,
    }
}

/// `user`: the command's own, which the image knows; the framework's is one of the node.
pub(super) fn docker_in(
    container: wire::Container,
    user: &str,
) -> Result<docker::DockerSpec, OrderError> {
    let Some(wire::container::Kind::Docker(mut given)) = container.kind else {
        return Err(OrderError::Container);
    };
    let options = take_options(&mut given)?;
    let network = match given.network() {
        wire::DockerNetwork::Unspecified | wire::DockerNetwork::Host => docker::Network::Host,
        wire::DockerNetwork::None => docker::Network::None,
        wire::DockerNetwork::Bridge => docker::Network::Bridge,
        wire::DockerNetwork::User => docker::Network::User,
    };
    let ports = given.port_mappings.iter().map(mapping).collect::<Result<_, _>>()?;
    let joined = given.more_networks.into_iter().map(|it| (it.name, it.makes_network));
    // As Mesos has it, a framework's user is one of the node, which the image need not know.
    let user = if given.runs_as_image_user { "" } else { user };
    Ok(docker::DockerSpec {
        image: given.image,
        network,
        network_name: some(given.network_name),
        makes_network: given.makes_network,
        more_networks: joined.collect(),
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
        options,
    })
}

/// Clients of 0.13 send this parameter beside the options, and their stored jobs have it.
const OPTIONS_MARKER: &str = "upgrade-this-agent-for-typed-options";

/// Takes the options out, and adds the labels and the name that Docker Compose gives an instance.
fn take_options(given: &mut wire::DockerContainer) -> Result<Option<docker::Options>, OrderError> {
    given.parameters.retain(|parameter| parameter.key != OPTIONS_MARKER);
    let Some(mut options) = given.options.take() else { return Ok(None) };
    if let Some(wire::ServiceInstance { project, service, number, .. }) = &given.instance {
        options.labels.insert(headroom_agent_docker::PROJECT_LABEL.to_owned(), project.clone());
        options.labels.insert(headroom_agent_docker::SERVICE_LABEL.to_owned(), service.clone());
        let chosen = some(options.container_name.clone());
        let name = chosen.unwrap_or_else(|| format!("{project}-{service}-{number}"));
        options.endpoints.values_mut().for_each(|joined| joined.aliases.insert(0, name.clone()));
    }
    Ok(Some(docker::Options(options)))
}

fn some(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn mapping(given: &wire::PortMapping) -> Result<docker::PortMapping, OrderError> {
    let port = |port: u32| {
        u16::try_from(port).map_err(|_| OrderError::Docker(format!("{port} is not a port")))
    };
    Ok(docker::PortMapping {
        host_port: port(given.host_port)?,
        container_port: port(given.container_port)?,
        protocol: match given.protocol.as_str() {
            "" => "tcp".to_owned(),
            other => other.to_ascii_lowercase(),
        },
        host_ip: some(given.host_ip.clone()),
        last_host_port: Some(port(given.last_host_port)?).filter(|last| *last > 0),
        more_ports: port(given.more_ports)?,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_of_a_stored_job_is_no_parameter() {
        let sent = wire::DockerContainer {
            image: "i".into(),
            options: Some(Box::new(wire::DockerOptions { read_only: true, ..Default::default() })),
            parameters: vec![wire::DockerParameter {
                key: OPTIONS_MARKER.into(),
                value: String::new(),
            }],
            ..Default::default()
        };
        let received = |docker| {
            docker_in(wire::Container { kind: Some(wire::container::Kind::Docker(docker)) }, "")
        };
        let spec = received(sent).expect("a container");
        assert!(spec.parameters.is_empty() && spec.options.is_some_and(|it| it.read_only));
    }
}
