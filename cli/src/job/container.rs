//! The Docker container of a service.

use std::path::{Path, absolute};

use headroom_jobs::compose::{
    Content, HealthTest, Mount, MountSource, MountedFile, Port, Project, Service,
};
use headroom_proto::v1::{
    DockerContainer, DockerNetwork, DockerParameter, DockerVolume, JoinedNetwork, PortMapping,
};

/// Where Compose puts secrets without a place of their own.
const SECRETS: &str = "/run/secrets";

/// The container; an error is a sentence about the service.
pub(super) fn of(project: &Project, service: &Service) -> Result<DockerContainer, String> {
    let mut container = DockerContainer {
        image: image(project, service),
        hostname: service.container.hostname.clone().unwrap_or_default(),
        privileged: service.container.privileged,
        force_pull: service.container.pull_policy.as_deref() == Some("always"),
        parameters: parameters(service),
        ..DockerContainer::default()
    };
    join_networks(&mut container, project, service)?;
    if matches!(container.network(), DockerNetwork::Bridge | DockerNetwork::User) {
        let ports = service.ports.iter().map(port);
        container.port_mappings = ports.collect::<Result<_, _>>()?;
    }
    for mount in &service.mounts {
        match &mount.source {
            MountSource::Anonymous => add(&mut container.parameters, "volume", &mount.target),
            MountSource::Memory { bytes } => {
                let size = bytes.map(|bytes| format!(":size={bytes}")).unwrap_or_default();
                add(&mut container.parameters, "tmpfs", format!("{}{size}", mount.target));
            }
            _ => container.volumes.push(volume(project, mount)?),
        }
    }
    for file in &service.files {
        container.volumes.push(mounted(file)?);
    }
    Ok(container)
}

/// What the file names, or what Compose calls a built one.
pub(super) fn image(project: &Project, service: &Service) -> String {
    service.image.clone().unwrap_or_else(|| format!("{}-{}", project.name, service.name))
}

fn add(parameters: &mut Vec<DockerParameter>, key: &str, value: impl Into<String>) {
    parameters.push(DockerParameter { key: key.to_owned(), value: value.into() });
}

fn parameters(service: &Service) -> Vec<DockerParameter> {
    let own = &service.container;
    let mut all = Vec::new();
    let texts = [
        ("entrypoint", service.entrypoint.as_ref().map(|words| words.first().cloned())),
        ("user", own.user.clone().map(Some)),
        ("workdir", own.working_dir.clone().map(Some)),
        ("stop-signal", own.stop_signal.clone().map(Some)),
        ("shm-size", own.shm_bytes.map(|bytes| Some(bytes.to_string()))),
    ];
    for (key, value) in texts {
        // An empty entrypoint takes away the image's.
        value.into_iter().for_each(|value| add(&mut all, key, value.unwrap_or_default()));
    }
    for (key, is_set) in [("init", own.init), ("read-only", own.read_only)] {
        is_set.then(|| add(&mut all, key, "true"));
    }
    for (key, values) in
        [("cap-add", &own.cap_add), ("cap-drop", &own.cap_drop), ("add-host", &own.extra_hosts)]
    {
        values.iter().for_each(|value| add(&mut all, key, value));
    }
    own.labels.iter().for_each(|(name, value)| add(&mut all, "label", format!("{name}={value}")));
    if service.health.as_ref().is_some_and(|health| health.test == HealthTest::Disabled) {
        add(&mut all, "no-healthcheck", "");
    }
    all
}

fn join_networks(
    container: &mut DockerContainer,
    project: &Project,
    service: &Service,
) -> Result<(), String> {
    if let Some(mode) = &service.network_mode {
        container.network = match mode.as_str() {
            "host" => DockerNetwork::Host,
            "none" => DockerNetwork::None,
            "bridge" | "default" => DockerNetwork::Bridge,
            other => return Err(format!("network_mode {other:?} is not supported")),
        }
        .into();
        return Ok(());
    }
    let named = service.networks.iter().map(|joined| {
        let known = project.networks.get(&joined.network);
        let name = known.map_or_else(|| joined.network.clone(), |known| known.name.clone());
        JoinedNetwork { name, makes_network: known.is_none_or(|known| !known.external) }
    });
    let own = || JoinedNetwork { name: format!("{}_default", project.name), makes_network: true };
    let mut networks: Vec<_> = named.collect();
    let first = if networks.is_empty() { own() } else { networks.remove(0) };
    container.set_network(DockerNetwork::User);
    (container.network_name, container.makes_network) = (first.name, first.makes_network);
    container.more_networks = networks;
    let aliases = service.networks.iter().flat_map(|joined| joined.aliases.iter().cloned());
    let own = [Some(service.name.clone()), service.container.name.clone()];
    for alias in own.into_iter().flatten().chain(aliases) {
        add(&mut container.parameters, "net-alias", alias);
    }
    Ok(())
}

/// A port that the file chooses is none of those that nodes offer, so it needs no place.
fn port(port: &Port) -> Result<PortMapping, String> {
    if port.protocol == "sctp" {
        return Err(format!("port {}/sctp is not supported: only tcp and udp are", port.target));
    }
    Ok(PortMapping {
        host_port: port.published.map_or(0, |ports| u32::from(ports.first)),
        container_port: port.target.into(),
        protocol: port.protocol.clone(),
        is_extra: port.published.is_some(),
        host_ip: port.address.clone().unwrap_or_default(),
        ..PortMapping::default()
    })
}

fn volume(project: &Project, mount: &Mount) -> Result<DockerVolume, String> {
    let mut volume = DockerVolume {
        container_path: mount.target.clone(),
        read_only: mount.read_only,
        ..DockerVolume::default()
    };
    match &mount.source {
        MountSource::Volume(name) => {
            let known = project.volumes.get(name);
            volume.volume_name = known.map_or_else(|| name.clone(), |known| known.name.clone());
        }
        MountSource::Path(path) => volume.host_path = text(path)?,
        MountSource::Anonymous | MountSource::Memory { .. } => {}
    }
    Ok(volume)
}

fn mounted(file: &MountedFile) -> Result<DockerVolume, String> {
    let source = match &file.content {
        Content::File(path) => text(path)?,
        _ => {
            return Err(format!(
                "{} comes from no file: write it into one, and name that with `file`",
                file.target
            ));
        }
    };
    let container_path = match file.target.starts_with('/') {
        true => file.target.clone(),
        false if file.secret => format!("{SECRETS}/{}", file.target),
        false => format!("/{}", file.target),
    };
    Ok(DockerVolume {
        host_path: source,
        container_path,
        read_only: true,
        ..DockerVolume::default()
    })
}

/// The whole path, as the node has it.
fn text(path: &Path) -> Result<String, String> {
    let whole = absolute(path).map_err(|fault| format!("{}: {fault}", path.display()))?;
    let text = whole.to_str().map(str::to_owned);
    text.ok_or_else(|| format!("the name of {} is no UTF-8", whole.display()))
}
