//! What a Docker container is, and whether it can be asked for at all.

mod addresses;
mod context;
pub mod instance;
mod options;

pub use addresses::Addresses;
pub use context::{DEFAULT_SOCKET, DockerContext, Settings, owner};
pub use instance::{Instance, InstanceStatus, Overlap};
pub use options::Options;

use std::path::{Component, Path};

use headroom_proto::v1::DockerMountOptions;
use serde::{Deserialize, Serialize};

use crate::peers::ServiceNames;

/// The most port mappings, volumes, and parameters of a container, each.
pub const MAX_PARTS: usize = 64;
/// Where a task sees its sandbox (Mesos: the agent's flag `sandbox_directory`).
pub const SANDBOX: &str = "/mnt/mesos/sandbox";

/// The container to make.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DockerSpec {
    /// As `docker run` takes it.
    pub image: String,
    /// What it sees of the network.
    #[serde(default)]
    pub network: Network,
    /// For [`Network::User`]: which.
    #[serde(default)]
    pub network_name: Option<String>,
    /// Whether the agent makes that network, and removes it after its last container.
    #[serde(default)]
    pub makes_network: bool,
    /// Others that it joins, and whether the agent makes them.
    #[serde(default)]
    pub more_networks: Vec<(String, bool)>,
    /// For networks of the container's own.
    #[serde(default)]
    pub ports: Vec<PortMapping>,
    /// Directories and files of the node, and volumes of its Docker.
    #[serde(default)]
    pub volumes: Vec<Volume>,
    /// Flags of `docker run`, without their dashes, and their values.
    #[serde(default)]
    pub parameters: Vec<(String, String)>,
    /// With all the powers of the node's root.
    #[serde(default)]
    pub privileged: bool,
    /// Whether the registry is asked though the image is there.
    #[serde(default)]
    pub force_pull: bool,
    /// Docker's choice if absent.
    #[serde(default)]
    pub hostname: Option<String>,
    /// A user of the image; the image's own if absent.
    #[serde(default)]
    pub user: Option<String>,
    /// Whether its memory limit changes while it runs: Docker then gets no limit.
    #[serde(default)]
    pub grows: bool,
    /// Whether the image is started as by the Mesos containerizer, not as by `docker run`.
    #[serde(default)]
    pub is_unified: bool,
    /// The other services of its job, if they may run on other nodes.
    #[serde(default)]
    pub names: Option<ServiceNames>,
    /// Which replica of a Compose service it is.
    #[serde(default)]
    pub instance: Option<Instance>,
    /// The image to run if the node has it, whatever its name stands for by now.
    #[serde(default)]
    pub image_id: Option<String>,
    /// Whether a missing image is an error.
    #[serde(default)]
    pub never_pull: bool,
    /// Its typed settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<Options>,
}

/// What a container sees of the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Network {
    /// The node's.
    #[default]
    Host,
    /// Nothing.
    None,
    /// A private one, through Docker's bridge.
    Bridge,
    /// A network with a name: somebody made it with `docker network create`, or the agent does.
    User,
}

/// A port of the node that leads to one of the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    /// The node's.
    pub host_port: u16,
    /// The container's.
    pub container_port: u16,
    /// `tcp` or `udp`.
    pub protocol: String,
    /// The node's address that has the port; all if absent.
    #[serde(default)]
    pub host_ip: Option<String>,
    /// Docker takes a free port of the node from `host_port` up to this one.
    #[serde(default)]
    pub last_host_port: Option<u16>,
    /// So many following ports are mapped too.
    #[serde(default)]
    pub more_ports: u16,
}

/// A directory or file that the container sees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Absolute, or relative to the sandbox; empty for a volume of Docker's.
    pub host_path: String,
    /// Absolute, or relative to [`SANDBOX`].
    pub container_path: String,
    /// Whether the container cannot write it.
    pub read_only: bool,
    /// The later mounts below it that the other side sees.
    #[serde(default)]
    pub propagation: Propagation,
    /// The volume of Docker's.
    #[serde(default)]
    pub named: Option<DockerVolume>,
}

/// Between the node and a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Propagation {
    /// None.
    #[default]
    Private,
    /// Those of the node.
    FromNode,
    /// Those of either.
    Both,
}

/// A volume that Docker keeps by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DockerVolume {
    /// Unique at the node's Docker.
    pub name: String,
    /// Empty: Docker's own, `local`.
    pub driver: String,
    /// For the driver, when it makes the volume.
    pub options: Vec<(String, String)>,
}

impl DockerSpec {
    /// Docker refuses a smaller limit.
    pub const LEAST_MEMORY_BYTES: u64 = 6 << 20;

    /// Whether the task has chosen its own limit on swap.
    pub(crate) fn limits_swap(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.memswap_bytes != 0)
            || self.parameters.iter().any(|(key, _)| key == "memory-swap")
    }

    /// Checks everything that can be checked without the daemon; the error is a sentence.
    pub fn validate(&self) -> Result<(), String> {
        if !is_image(&self.image) {
            return Err(format!(
                "{:?} is not a valid image name; write it as `docker pull` takes it, such as nginx:1.27",
                self.image
            ));
        }
        let parts = [
            ("port mappings", self.ports.len()),
            ("volumes", self.volumes.len()),
            ("parameters", self.parameters.len()),
            ("networks", self.more_networks.len()),
        ];
        if let Some((what, count)) = parts.into_iter().find(|(_, count)| *count > MAX_PARTS) {
            return Err(format!("{count} {what} are more than {MAX_PARTS}"));
        }
        let is_own = matches!(self.network, Network::Bridge | Network::User);
        if !is_own && !self.ports.is_empty() {
            return Err("port mappings need network BRIDGE or USER".into());
        }
        let own = self.network_name.as_deref().unwrap_or_default();
        let own = (self.network == Network::User).then_some(own);
        let mut names = self.more_networks.iter().map(|(name, _)| name.as_str()).chain(own);
        if let Some(name) = names.find(|name| !is_network(name)) {
            return Err(format!("{name:?} is no name of a network of Docker's"));
        }
        self.ports.iter().try_for_each(PortMapping::validate)?;
        self.volumes.iter().try_for_each(Volume::validate)
    }

    pub fn mount_options(&self, volume: &Volume) -> DockerMountOptions {
        let options = self.options.as_ref().and_then(|it| it.mounts.get(&volume.container_path));
        options.cloned().unwrap_or_default()
    }

    /// Docker's word for its network.
    pub fn network_mode(&self) -> &str {
        match self.network {
            Network::Host => "host",
            Network::None => "none",
            Network::Bridge => "bridge",
            Network::User => self.network_name.as_deref().unwrap_or_default(),
        }
    }

    /// The networks that the agent makes.
    pub fn own_networks(&self) -> impl Iterator<Item = &str> {
        let makes = self.makes_network && self.network == Network::User;
        let first = self.network_name.as_deref().filter(|_| makes);
        let more = self.more_networks.iter().filter(|(_, makes)| *makes);
        first.into_iter().chain(more.map(|(name, _)| name.as_str()))
    }

    /// The image with its tag: without one Docker would fetch all there are.
    pub fn tagged(&self) -> String {
        let name = self.image.rsplit('/').next().unwrap_or(&self.image);
        if name.contains([':', '@']) {
            self.image.clone()
        } else {
            format!("{}:latest", self.image)
        }
    }
}

/// `[HOST[:PORT]/]PATH[:TAG][@DIGEST]`. Docker knows what else it dislikes, but does not always say so.
fn is_image(name: &str) -> bool {
    let plain = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-:[]".contains(c))
    };
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    name.split('/').all(plain) && !name.ends_with(':')
}

/// Docker's rule for names of volumes and networks.
fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(plain)
}

/// Docker's own words for networks are none (`container:ID` would join another's), but `default`: its bridge.
fn is_network(name: &str) -> bool {
    is_name(name) && !["host", "none"].contains(&name)
}

impl PortMapping {
    fn validate(&self) -> Result<(), String> {
        if self.host_port == 0 || self.container_port == 0 {
            return Err("a port mapping has no port".into());
        }
        if self.host_port.max(self.container_port).checked_add(self.more_ports).is_none() {
            return Err("a range of ports goes beyond 65535".into());
        }
        if !["tcp", "udp"].contains(&self.protocol.as_str()) {
            return Err(format!("the protocol {:?} is not \"tcp\" or \"udp\"", self.protocol));
        }
        Ok(())
    }
}

impl Volume {
    pub(crate) fn validate(&self) -> Result<(), String> {
        let plain = |path: &str| !Path::new(path).components().any(|c| c == Component::ParentDir);
        match &self.named {
            Some(named) if !is_name(&named.name) => {
                return Err(format!("{:?} is no name of a volume of Docker's", named.name));
            }
            Some(_) if !self.host_path.is_empty() => {
                return Err(format!("a volume has a name and the host path {:?}", self.host_path));
            }
            None if self.host_path.is_empty() || !plain(&self.host_path) => {
                return Err(format!("{:?} is no host path of a volume", self.host_path));
            }
            _ => {}
        }
        let inside = &self.container_path;
        if self.is_own() && !inside.starts_with('/') {
            return Err(format!(
                "the volume {:?} is in the sandbox, and so is {inside:?}: one of them must be absolute",
                self.host_path
            ));
        }
        if inside.is_empty() || inside == "/" || !plain(inside) {
            return Err(format!("a container cannot have a volume at {inside:?}"));
        }
        Ok(())
    }

    /// Whether it is a part of the task's sandbox.
    pub fn is_own(&self) -> bool {
        self.named.is_none() && !self.host_path.starts_with('/')
    }

    /// Where the container sees it.
    pub fn target(&self) -> String {
        below_sandbox(&self.container_path)
    }
}

/// A path of the container; a relative one is below the sandbox.
pub fn below_sandbox(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("{SANDBOX}/{path}") }
}

/// The CPU shares of a container that names none.
const DEFAULT_CPU_SHARES: u32 = 1024;

impl super::ContainerSpec {
    pub fn docker_options(&self) -> Option<&Options> {
        self.docker.as_ref()?.options.as_ref()
    }

    /// The CPUs that its weight stands for: its request, or the part of it that `cpu_shares` leaves.
    pub fn weight_cpus(&self) -> f64 {
        let shares = self.docker_options().map(|options| options.cpu_shares);
        let lower = shares.filter(|shares| (1..DEFAULT_CPU_SHARES).contains(shares));
        self.request_cpus * lower.map_or(1.0, |it| f64::from(it) / f64::from(DEFAULT_CPU_SHARES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn docker(image: &str) -> DockerSpec {
        DockerSpec { image: image.into(), ..DockerSpec::default() }
    }

    #[test]
    fn an_image_without_a_tag_is_the_latest() {
        for (image, tagged) in [
            ("busybox", "busybox:latest"),
            ("busybox:1.36", "busybox:1.36"),
            ("host:5000/team/app", "host:5000/team/app:latest"),
            ("host:5000/team/app:2", "host:5000/team/app:2"),
            ("app@sha256:0a", "app@sha256:0a"),
        ] {
            assert_eq!(docker(image).tagged(), tagged);
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused_in_words() {
        for image in ["busybox", "host:5000/team/app:2", "[::1]:5000/app", "team/app@sha256:0a"] {
            assert_eq!(docker(image).validate(), Ok(()));
        }
        let port = |protocol: &str| {
            vec![PortMapping {
                host_port: 1,
                container_port: 1,
                protocol: protocol.into(),
                ..PortMapping::default()
            }]
        };
        let volume = |host: &str, inside: &str| DockerSpec {
            volumes: vec![Volume {
                host_path: host.into(),
                container_path: inside.into(),
                ..Volume::default()
            }],
            ..docker("i")
        };
        for (wrong, word) in [
            (docker(""), "image"),
            (docker("a b"), "image"),
            (docker("docker:///x"), "image"),
            (docker("x:"), "image"),
            (DockerSpec { ports: port("tcp"), ..docker("i") }, "BRIDGE"),
            (
                DockerSpec { ports: port("sctp"), network: Network::Bridge, ..docker("i") },
                "protocol",
            ),
            (DockerSpec { parameters: vec![Default::default(); 65], ..docker("i") }, "65"),
            (volume("data", "data"), "absolute"),
            (volume("/a/../etc", "/data"), "host path"),
            (DockerSpec { network: Network::User, ..docker("i") }, "network"),
            (
                DockerSpec {
                    network: Network::User,
                    network_name: Some("container:other".into()),
                    ..docker("i")
                },
                "network",
            ),
            (volume("/data", "/"), "have a volume"),
            (volume("/data", "../data"), "have a volume"),
        ] {
            let error = wrong.validate().expect_err(word);
            assert!(error.contains(word), "{error}");
        }
        assert_eq!(volume("data", "/data").validate(), Ok(()));
        let good = volume("/data", "in/data");
        assert_eq!(good.validate(), Ok(()));
        assert_eq!(good.volumes[0].target(), "/mnt/mesos/sandbox/in/data");
    }
}
