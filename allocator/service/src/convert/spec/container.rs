//! Checks a container. The agent checks the parts that only Docker can judge.

use crate::convert::{MAX_NAME_BYTES, Wrong, at_most, plain, wrong};
use headroom_proto::{images::Reference, v1};
use headroom_server::store::ObjectId;
use headroom_types::{ports::Ports, resources::Resources};
use prost::Message as _;
use std::net::IpAddr;

/// Maximum number of port mappings, of volumes and of parameters.
pub(crate) const MAX_PARTS: usize = 64;
/// Maximum number of services that a container reaches by name.
const MAX_REACHED: usize = 100;
/// More would give a task a larger share of the CPUs than it has requested.
const MAX_CPU_SHARES: u32 = 1024;
/// Maximum size of a container's description, in bytes.
pub(crate) const MAX_CONTAINER_BYTES: usize = 64 << 10;

/// Checks the container of a task that requests `request`.
pub(super) fn check(
    field: &dyn Fn(&str) -> String,
    request: &Resources,
    container: &v1::Container,
) -> Result<(), Wrong> {
    if container.encoded_len() > MAX_CONTAINER_BYTES {
        let problem = format_args!("has more than {MAX_CONTAINER_BYTES} bytes");
        return Err(wrong(field("container"), problem));
    }
    let docker = match &container.kind {
        Some(v1::container::Kind::Docker(docker)) => docker,
        Some(v1::container::Kind::Image(image)) => return check_image(field, image),
        None => return Err(wrong(field("container"), "is of no kind that is known")),
    };
    let field = |part: &str| field(&format!("container.docker.{part}"));
    if docker.image.is_empty() {
        return Err(wrong(field("image"), "is empty"));
    }
    plain(field("image"), docker.image.clone(), MAX_NAME_BYTES)?;
    plain(field("hostname"), docker.hostname.clone(), MAX_NAME_BYTES)?;
    if v1::DockerNetwork::try_from(docker.network).is_err() {
        return Err(wrong(field("network"), format_args!("{} is none", docker.network)));
    }
    at_most(field("port_mappings"), docker.port_mappings.len(), MAX_PARTS)?;
    at_most(field("volumes"), docker.volumes.len(), MAX_PARTS)?;
    at_most(field("parameters"), docker.parameters.len(), MAX_PARTS)?;
    at_most(field("more_networks"), docker.more_networks.len(), MAX_PARTS)?;
    plain(field("network_name"), docker.network_name.clone(), MAX_NAME_BYTES)?;
    if docker.network() == v1::DockerNetwork::User && docker.network_name.is_empty() {
        return Err(wrong(field("network_name"), "is missing: network USER needs one"));
    }
    if let Some(names) = &docker.names {
        at_most(field("names.reached"), names.reached.len(), MAX_REACHED)?;
        if docker.network() != v1::DockerNetwork::User || !holds(request, names.port) {
            return Err(wrong(field("names"), "need network USER, and a port that the task holds"));
        }
    }
    options(&field, docker)?;
    port_mappings(&field, request, docker)
}

fn check_image(field: &dyn Fn(&str) -> String, image: &v1::SandboxImage) -> Result<(), Wrong> {
    let what = field("container.image.reference");
    match ObjectId::of_uri(&image.reference) {
        Some(id) => id.map(drop).map_err(|error| wrong(what, error))?,
        None => {
            image.reference.parse::<Reference>().map(drop).map_err(|error| wrong(what, error))?
        }
    }
    at_most(field("container.image.mounts"), image.mounts.len(), MAX_PARTS)?;
    for mount in &image.mounts {
        mount.check().map_err(|error| wrong(field("container.image.mounts"), error))?;
    }
    at_most(field("container.image.directories"), image.directories.len(), MAX_PARTS)
}

fn options(field: &dyn Fn(&str) -> String, docker: &v1::DockerContainer) -> Result<(), Wrong> {
    let mut ranges =
        docker.port_mappings.iter().filter(|it| it.last_host_port > 0 || it.more_ports > 0);
    if ranges.any(|range| !range.is_extra || docker.options.is_none()) {
        return Err(wrong(field("port_mappings"), "a range needs `is_extra` and `options`"));
    }
    let Some(options) = &docker.options else { return Ok(()) };
    if let Some(name) = options.labels.keys().find(|name| name.starts_with("headroom.")) {
        return Err(wrong(field("options.labels"), format_args!("{name:?} is the agent's to set")));
    }
    if options.cpu_shares > MAX_CPU_SHARES {
        let problem = format_args!("is above {MAX_CPU_SHARES}; request more CPUs instead");
        return Err(wrong(field("options.cpu_shares"), problem));
    }
    plain(field("options.container_name"), options.container_name.clone(), MAX_NAME_BYTES)?;
    at_most(field("options.expose"), options.expose.len(), MAX_PARTS)?;
    at_most(field("options.post_start"), options.post_start.len(), MAX_PARTS)
}

fn holds(request: &Resources, port: u32) -> bool {
    let port = u16::try_from(port).ok().and_then(|port| Ports::from_ranges(&[(port, port)]));
    port.is_some_and(|port| request.ports.contains(&port))
}

fn port_mappings(
    field: &dyn Fn(&str) -> String,
    request: &Resources,
    docker: &v1::DockerContainer,
) -> Result<(), Wrong> {
    let is_own = matches!(docker.network(), v1::DockerNetwork::Bridge | v1::DockerNetwork::User);
    if !is_own && !docker.port_mappings.is_empty() {
        return Err(wrong(field("port_mappings"), "need network BRIDGE or USER"));
    }
    for mapping in &docker.port_mappings {
        let is_address = mapping.host_ip.is_empty() || mapping.host_ip.parse::<IpAddr>().is_ok();
        if !is_address {
            let problem = format_args!("{:?} is not an IP address", mapping.host_ip);
            return Err(wrong(field("port_mappings"), problem));
        }
        // Docker refuses those that are taken.
        if mapping.is_extra {
            continue;
        }
        if !holds(request, mapping.host_port) {
            let problem = format_args!("the task does not hold port {}", mapping.host_port);
            return Err(wrong(field("port_mappings"), problem));
        }
    }
    Ok(())
}
