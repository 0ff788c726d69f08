//! Converts the containers of Mesos tasks.
//!
//! Each message is destructured completely. So the compiler reports a new field until the code uses or
//! refuses it.

use headroom_proto::{
    mesos::v1::{
        ContainerInfo, Image, LinuxInfo, MountPropagation, NetworkInfo, Parameter, TaskInfo,
        Volume,
        container_info::{self, DockerInfo, MesosInfo, docker_info::Network},
        image, mount_propagation,
        network_info::PortMapping,
        volume::{
            Mode, Source,
            source::{DockerVolume, HostPath, SandboxPath, sandbox_path},
        },
    },
    v1,
};

/// Converts a container. None if the task runs as a plain process without an image.
pub(super) fn container_in(info: &ContainerInfo) -> Result<Option<v1::DockerContainer>, String> {
    let ContainerInfo {
        r#type: _,
        volumes,
        hostname,
        docker,
        mesos,
        network_infos,
        linux_info,
        rlimit_info,
        // Output goes to files: there is no terminal.
        tty_info: _,
    } = info;
    let image = mesos.as_ref().and_then(|MesosInfo { image }| image.as_ref());
    let (container, driver) = match (info.r#type(), docker, image) {
        // Mesos ignores `linux_info` and `rlimit_info` here too.
        (container_info::Type::Docker, Some(given), None) => {
            (docker_in(given, network_infos)?, given.volume_driver.as_deref())
        }
        (container_info::Type::Docker, None, _) => return Err("container.docker is not set".into()),
        (container_info::Type::Docker, Some(_), Some(_)) => {
            return Err("container.mesos.image is set, but the container's type is DOCKER".into());
        }
        (container_info::Type::Mesos, Some(_), _) => {
            return Err("container.docker is set, but the container's type is MESOS".into());
        }
        (container_info::Type::Mesos, None, image) => {
            refuse("linux_info", linux_info.as_ref().is_some_and(asks_more))?;
            refuse("rlimit_info", rlimit_info.is_some())?;
            let Some(image) = image else {
                without_image(info)?;
                return Ok(None);
            };
            (image_in(image, network_infos)?, None)
        }
    };
    let volumes = volumes.iter().map(|volume| volume_in(volume, driver));
    Ok(Some(v1::DockerContainer {
        volumes: volumes.collect::<Result<_, _>>()?,
        hostname: hostname.clone().unwrap_or_default(),
        ..container
    }))
}

/// The volumes of a task without an image.
pub(super) fn volumes_of_process(info: &ContainerInfo) -> Result<Vec<v1::DockerVolume>, String> {
    let volumes = info.volumes.iter().map(|volume| match volume_in(volume, None)? {
        made if made.volume_name.is_empty() => Ok(made),
        made => Err(format!(
            "container.volumes: {:?} is a volume of Docker, which needs an image here",
            made.volume_name
        )),
    });
    volumes.collect()
}

/// Refuses what a plain process cannot have.
fn without_image(info: &ContainerInfo) -> Result<(), String> {
    let networks = info.network_infos.iter().any(|network| network.name.is_some());
    for (what, there) in [("hostname", info.hostname.is_some()), ("network_infos.name", networks)] {
        if there {
            return Err(format!("container.{what} needs an image here"));
        }
    }
    Ok(())
}

/// Returns an error with the field's name if it is set.
fn refuse(what: &str, is_asked: bool) -> Result<(), String> {
    if is_asked { Err(format!("container.{what} is not supported")) } else { Ok(()) }
}

/// Whether any field other than `share_cgroups` is set. The module `group` handles that one.
fn asks_more(info: &LinuxInfo) -> bool {
    *info != LinuxInfo { share_cgroups: info.share_cgroups, ..LinuxInfo::default() }
}

/// Whether a task shares the limits of its group instead of having its own.
pub(super) fn shares_limits(task: &TaskInfo) -> bool {
    let linux = task.container.as_ref().and_then(|container| container.linux_info.as_ref());
    linux.and_then(|linux| linux.share_cgroups).unwrap_or(true)
}

/// Whether a parameter chooses the container's network.
fn is_network(Parameter { key, .. }: &Parameter) -> bool {
    key == "net" || key == "network"
}

/// The network of a DOCKER container, with its name for USER. As in Mesos, a parameter counts more than
/// the field, and only USER reads `infos`. Frameworks send those of a status again, so only the name
/// counts in them.
fn network_in(
    given: &DockerInfo,
    infos: &[NetworkInfo],
) -> Result<(v1::DockerNetwork, String), String> {
    let named = given.parameters.iter().find(|parameter| is_network(parameter));
    Ok(match (named.map(|parameter| &*parameter.value), given.network()) {
        (Some("host"), _) | (None, Network::Host) => (v1::DockerNetwork::Host, String::new()),
        (Some("bridge"), _) | (None, Network::Bridge) => (v1::DockerNetwork::Bridge, String::new()),
        (Some("none"), _) | (None, Network::None) => (v1::DockerNetwork::None, String::new()),
        (Some(name), _) => (v1::DockerNetwork::User, name.to_owned()),
        (None, Network::User) => (v1::DockerNetwork::User, only_network(infos)?.0),
    })
}

/// The name of the network that the container joins, and its port mappings. Empty if it names none.
fn only_network(infos: &[NetworkInfo]) -> Result<(String, &[PortMapping]), String> {
    match infos {
        [] => Ok(Default::default()),
        [one] => Ok((one.name.clone().unwrap_or_default(), &one.port_mappings)),
        _ => Err("container.network_infos: a container joins one network".to_owned()),
    }
}

fn docker_in(given: &DockerInfo, infos: &[NetworkInfo]) -> Result<v1::DockerContainer, String> {
    let DockerInfo {
        image,
        network: _,
        port_mappings,
        privileged: _,
        parameters,
        force_pull_image: _,
        // Used by the caller, for the volumes.
        volume_driver: _,
    } = given;
    let (network, network_name) = network_in(given, infos)?;
    let ports = port_mappings.iter().map(|mapping| v1::PortMapping {
        host_port: mapping.host_port,
        container_port: mapping.container_port,
        protocol: mapping.protocol.clone().unwrap_or_default(),
        ..v1::PortMapping::default()
    });
    let others = parameters.iter().filter(|parameter| !is_network(parameter));
    Ok(v1::DockerContainer {
        image: image.clone(),
        network: network.into(),
        network_name,
        port_mappings: ports.collect(),
        parameters: others.map(parameter_in).collect(),
        privileged: given.privileged(),
        force_pull: given.force_pull_image(),
        // As in Mesos, `command.user` is a user of the agent's machine, who owns the sandbox.
        runs_as_image_user: true,
        ..v1::DockerContainer::default()
    })
}

fn parameter_in(Parameter { key, value }: &Parameter) -> v1::DockerParameter {
    v1::DockerParameter { key: key.clone(), value: value.clone() }
}

/// Converts a MESOS container with an image. Docker runs it, on the network of that name.
fn image_in(given: &Image, infos: &[NetworkInfo]) -> Result<v1::DockerContainer, String> {
    let Image { r#type: _, appc: _, docker, cached: _ } = given;
    let (image::Type::Docker, Some(docker)) = (given.r#type(), docker) else {
        return Err("container: images other than Docker's are not supported".to_owned());
    };
    let image::Docker { name, credential, config } = docker;
    for (what, there) in [("credential", credential.is_some()), ("config", config.is_some())] {
        if there {
            return Err(format!(
                "container.mesos.image.docker.{what}: secrets are not supported; have the file \
                 fetched as .docker/config.json, or see docker_config of the agents"
            ));
        }
    }
    let (network_name, ports) = only_network(infos)?;
    let (network, ports) = match network_name.as_str() {
        "" => (v1::DockerNetwork::Host, &[][..]),
        _ => (v1::DockerNetwork::User, ports),
    };
    let ports = ports.iter().map(|mapping| v1::PortMapping {
        host_port: mapping.host_port,
        container_port: mapping.container_port,
        protocol: mapping.protocol.clone().unwrap_or_default(),
        ..v1::PortMapping::default()
    });
    Ok(v1::DockerContainer {
        image: name.clone(),
        network: network.into(),
        network_name,
        port_mappings: ports.collect(),
        force_pull: !given.cached(),
        is_unified: true,
        ..v1::DockerContainer::default()
    })
}

/// Converts a volume. `driver` is the volume driver that the container names.
fn volume_in(given: &Volume, driver: Option<&str>) -> Result<v1::DockerVolume, String> {
    let Volume { mode: _, container_path, host_path, image, source } = given;
    let wrong = |why: &str| format!("container.volumes: {container_path:?} {why}");
    if image.is_some() {
        return Err(wrong("has an image, which is not supported"));
    }
    let volume = match (host_path, source) {
        (Some(path), None) => path_in(path, driver),
        (None, Some(source)) => source_in(source, driver).map_err(|why| wrong(&why))?,
        (Some(_), Some(_)) => return Err(wrong("has a host_path and a source")),
        (None, None) => return Err(wrong("has neither a host_path nor a source")),
    };
    let read_only = given.mode() == Mode::Ro;
    Ok(v1::DockerVolume { container_path: container_path.clone(), read_only, ..volume })
}

/// Converts a path. As `docker run --volume` has it, an absolute one is a place of the node, whatever the
/// driver, and with a driver any other is the name of a volume.
fn path_in(path: &str, driver: Option<&str>) -> v1::DockerVolume {
    match driver {
        Some(driver) if !path.starts_with('/') => v1::DockerVolume {
            volume_name: path.to_owned(),
            driver: driver.to_owned(),
            ..v1::DockerVolume::default()
        },
        _ => v1::DockerVolume { host_path: path.to_owned(), ..v1::DockerVolume::default() },
    }
}

fn source_in(source: &Source, driver: Option<&str>) -> Result<v1::DockerVolume, String> {
    let Source { r#type: _, docker_volume, host_path, sandbox_path, secret, csi_volume } = source;
    for (what, there) in [("secret", secret.is_some()), ("csi_volume", csi_volume.is_some())] {
        if there {
            return Err(format!("has the source {what}, which is not supported"));
        }
    }
    match (docker_volume, host_path, sandbox_path) {
        (Some(DockerVolume { driver: own, name, driver_options }), None, None) => {
            let options = driver_options.as_ref().map(|options| &options.parameter[..]);
            let options = options.unwrap_or_default().iter().map(parameter_in);
            let volume = path_in(name, Some(own.as_deref().or(driver).unwrap_or_default()));
            Ok(v1::DockerVolume { driver_options: options.collect(), ..volume })
        }
        (None, Some(HostPath { path, mount_propagation }), None) => Ok(v1::DockerVolume {
            host_path: path.clone(),
            propagation: propagation_in(mount_propagation.as_ref()).into(),
            ..v1::DockerVolume::default()
        }),
        (None, None, Some(own)) => {
            let SandboxPath { r#type: _, path } = own;
            if own.r#type() != sandbox_path::Type::Self_ {
                return Err("has a sandbox_path that is not of type SELF; a task in a group can \
                            have type PARENT"
                    .to_owned());
            }
            Ok(v1::DockerVolume { host_path: path.clone(), ..v1::DockerVolume::default() })
        }
        _ => Err("needs one of the sources docker_volume, host_path and sandbox_path".to_owned()),
    }
}

fn propagation_in(given: Option<&MountPropagation>) -> v1::MountPropagation {
    match given.map(MountPropagation::mode) {
        None | Some(mount_propagation::Mode::Unknown) => v1::MountPropagation::Unspecified,
        Some(mount_propagation::Mode::HostToContainer) => v1::MountPropagation::HostToContainer,
        Some(mount_propagation::Mode::Bidirectional) => v1::MountPropagation::Bidirectional,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::mesos::v1::{
        CapabilityInfo, Credential, RLimitInfo, Secret, TtyInfo, network_info::IpAddress,
    };

    fn docker(volumes: Vec<Volume>) -> ContainerInfo {
        let docker = DockerInfo { image: "i".into(), ..DockerInfo::default() };
        ContainerInfo {
            r#type: container_info::Type::Docker.into(),
            docker: Some(docker),
            volumes,
            ..ContainerInfo::default()
        }
    }

    fn in_network(network: Network, info: NetworkInfo) -> ContainerInfo {
        let mut container = docker(Vec::new());
        container.network_infos = vec![info];
        container.docker.as_mut().unwrap().network = Some(network.into());
        container
    }

    fn image(docker: image::Docker) -> ContainerInfo {
        let r#type = image::Type::Docker.into();
        let image = Image { r#type, docker: Some(docker), ..Image::default() };
        ContainerInfo {
            r#type: container_info::Type::Mesos.into(),
            mesos: Some(MesosInfo { image: Some(image) }),
            ..ContainerInfo::default()
        }
    }

    fn volume(source: Source) -> Volume {
        let (mode, container_path) = (Mode::Rw.into(), "/data".into());
        Volume { mode, container_path, source: Some(source), ..Volume::default() }
    }

    fn plain(path: &str) -> Volume {
        Volume { host_path: Some(path.into()), source: None, ..volume(Source::default()) }
    }

    fn named(network: &str) -> NetworkInfo {
        NetworkInfo { name: Some(network.into()), ..NetworkInfo::default() }
    }

    fn user() -> ContainerInfo {
        in_network(Network::User, named("blue"))
    }

    fn capable() -> LinuxInfo {
        let effective_capabilities = Some(CapabilityInfo::default());
        LinuxInfo { effective_capabilities, ..LinuxInfo::default() }
    }

    fn made(info: &ContainerInfo) -> v1::DockerContainer {
        container_in(info).unwrap().unwrap()
    }

    #[test]
    fn what_cannot_be_had_is_refused_by_its_name() {
        let secret = || Some(Secret::default());
        let process = || ContainerInfo { mesos: None, ..image(image::Docker::default()) };
        for (info, word) in [
            (ContainerInfo { rlimit_info: Some(RLimitInfo::default()), ..process() }, "rlimit"),
            (ContainerInfo { linux_info: Some(capable()), ..process() }, "linux_info"),
            (ContainerInfo { network_infos: vec![named("blue")], ..process() }, "network_infos"),
            (ContainerInfo { network_infos: vec![named("a"); 2], ..user() }, "one network"),
            (ContainerInfo { docker: None, ..docker(vec![]) }, "container.docker is not set"),
            (
                ContainerInfo { r#type: container_info::Type::Mesos.into(), ..docker(vec![]) },
                "type is MESOS",
            ),
            (
                image(image::Docker {
                    credential: Some(Credential::default()),
                    ..image::Docker::default()
                }),
                "image.docker.credential",
            ),
            (image(image::Docker { config: secret(), ..image::Docker::default() }), "config"),
            (docker(vec![Volume { image: Some(Image::default()), ..plain("/a") }]), "an image"),
            (docker(vec![volume(Source { secret: secret(), ..Source::default() })]), "secret"),
            (docker(vec![volume(Source::default())]), "docker_volume"),
        ] {
            let fault = container_in(&info).unwrap_err();
            assert!(fault.contains(word), "{word}: {fault}");
        }
    }

    #[test]
    fn a_driver_gets_its_volumes_by_name() {
        let mut info = docker(vec![plain("db"), plain("/db")]);
        info.docker.as_mut().unwrap().volume_driver = Some("rexray".into());
        let [named, plain] = &made(&info).volumes[..] else { panic!("two volumes") };
        assert_eq!((named.volume_name.as_str(), named.driver.as_str()), ("db", "rexray"));
        assert!(named.host_path.is_empty(), "an older agent must not take it for a path");
        assert_eq!((plain.host_path.as_str(), plain.volume_name.as_str()), ("/db", ""));
        let own = DockerVolume { driver: None, name: "logs".into(), driver_options: None };
        let source = Source { docker_volume: Some(own), ..Source::default() };
        assert_eq!(made(&docker(vec![volume(source)])).volumes[0].volume_name, "logs");
    }

    #[test]
    fn an_absolute_volume_is_a_place_of_the_node_whatever_its_driver() {
        let driver = Some("local".into());
        let place = DockerVolume { driver, name: "/data/db".into(), driver_options: None };
        let source = Source { docker_volume: Some(place), ..Source::default() };
        let made = &made(&docker(vec![volume(source)])).volumes[0];
        assert_eq!((made.host_path.as_str(), made.volume_name.as_str()), ("/data/db", ""));
    }

    #[test]
    fn only_network_user_reads_the_name_in_network_infos() {
        let joined = |info: &ContainerInfo| {
            let made = made(info);
            (made.network(), made.network_name)
        };
        for (network, wire) in
            [(Network::Host, v1::DockerNetwork::Host), (Network::Bridge, v1::DockerNetwork::Bridge)]
        {
            let info = in_network(network, named("default"));
            assert_eq!(joined(&info), (wire, String::new()));
        }
        // What a status says of the container's network.
        let address = IpAddress { ip_address: Some("10.0.0.7".into()), ..IpAddress::default() };
        let said = NetworkInfo { ip_addresses: vec![address], ..named("blue") };
        let info = in_network(Network::User, said);
        assert_eq!(joined(&info), (v1::DockerNetwork::User, "blue".to_owned()));
    }

    #[test]
    fn a_parameter_chooses_the_network_as_in_mesos() {
        let joined = |key: &str, value: &str| {
            let mut info = in_network(Network::Host, named("blue"));
            let parameter = Parameter { key: key.into(), value: value.into() };
            info.docker.as_mut().unwrap().parameters.push(parameter);
            let made = made(&info);
            assert_eq!(made.parameters, [], "the agent does not know it");
            (made.network(), made.network_name)
        };
        assert_eq!(joined("net", "blue"), (v1::DockerNetwork::User, "blue".to_owned()));
        assert_eq!(joined("network", "bridge"), (v1::DockerNetwork::Bridge, String::new()));
    }

    #[test]
    fn what_mesos_ignores_is_no_fault() {
        let tty_info = Some(TtyInfo::default());
        let linux_info = Some(capable());
        let info = ContainerInfo { tty_info, linux_info, ..docker(Vec::new()) };
        assert!(container_in(&info).is_ok());
        let port = PortMapping { host_port: 31_000, container_port: 80, protocol: None };
        let ports = NetworkInfo { port_mappings: vec![port], ..NetworkInfo::default() };
        let process = ContainerInfo { mesos: None, ..image(image::Docker::default()) };
        let info = ContainerInfo { network_infos: vec![ports], ..process };
        assert_eq!(container_in(&info), Ok(None), "it has no network of its own");
    }

    #[test]
    fn an_image_of_a_mesos_container_joins_the_network_that_it_names() {
        let port = PortMapping { host_port: 31_000, container_port: 80, protocol: None };
        let network = NetworkInfo { port_mappings: vec![port], ..named("blue") };
        let info = image(image::Docker { name: "i".into(), ..image::Docker::default() });
        let made = made(&ContainerInfo { network_infos: vec![network], ..info });
        assert_eq!((made.network(), &*made.network_name), (v1::DockerNetwork::User, "blue"));
        assert_eq!(made.port_mappings[0].container_port, 80);
    }

    #[test]
    fn mount_propagation_is_passed_on() {
        let mount_propagation =
            Some(MountPropagation { mode: Some(mount_propagation::Mode::HostToContainer.into()) });
        let host_path = Some(HostPath { path: "/mnt".into(), mount_propagation });
        let info = docker(vec![volume(Source { host_path, ..Source::default() })]);
        assert_eq!(made(&info).volumes[0].propagation(), v1::MountPropagation::HostToContainer);
        assert!(made(&info).runs_as_image_user);
    }
}
