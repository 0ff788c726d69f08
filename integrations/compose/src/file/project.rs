//! What a Compose file asks for, in plain types.

use super::{
    node::normal,
    resources::{Attachment, Mount, MountedFile, Network, Volume},
    settings::Container,
};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Services that belong together, and what they share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Project {
    pub name: String,
    /// The name before it was normalised, if that differs. Earlier releases used it.
    pub written_name: Option<String>,
    /// The caller's directory, where relative paths start.
    pub directory: PathBuf,
    /// The services that the caller named, with their dependencies. Empty: all.
    pub selected: Vec<String>,
    /// In start order.
    pub services: Vec<Service>,
    pub networks: BTreeMap<String, Network>,
    pub volumes: BTreeMap<String, Volume>,
    /// Keys that nothing here reads.
    pub ignored: Vec<Ignored>,
    /// Variables that the files use and that have no value. They count as empty.
    pub blank: Vec<String>,
    /// Sentences about how the files were chosen.
    pub warnings: Vec<String>,
    /// Whether its services may run on several nodes (`x-headroom`).
    pub spread: bool,
}

impl Project {
    /// The absolute form of a path in this project, without `..`.
    #[must_use]
    pub fn absolute(&self, path: &Path) -> PathBuf {
        normal(&self.directory.join(path))
    }

    /// Whether the old instance must stop before the new one starts: it holds a container name, a
    /// fixed address, or a namespace that another service joins.
    #[must_use]
    pub fn needs_stop_first(&self, service: &Service) -> bool {
        let is_joined = |other: &Service| other.joined_services().any(|name| name == service.name);
        service.container.name.is_some()
            || service.networks.iter().any(Attachment::has_fixed_address)
            || self.services.iter().any(is_joined)
    }
}

/// A key, and where it stands first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Ignored {
    /// Such as `deploy.endpoint_mode`.
    pub key: String,
    pub file: String,
    pub line: usize,
    pub times: usize,
    /// Why, or what holds instead.
    pub reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Service {
    pub name: String,
    /// Services of one stage can start together, after those of all earlier ones.
    pub stage: usize,
    pub image: Option<String>,
    pub build: Option<Build>,
    /// What runs as a process of the node, in place of an image (`x-headroom`).
    pub process: Option<Vec<String>>,
    pub pull: PullPolicy,
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    pub ports: Vec<Port>,
    pub mounts: Vec<Mount>,
    pub files: Vec<MountedFile>,
    pub depends_on: Vec<Dependency>,
    pub health: Option<Health>,
    pub restart: Option<Restart>,
    pub scale: Scale,
    pub update_order: Option<UpdateOrder>,
    /// 0: all instances at once.
    pub update_parallelism: Option<u32>,
    pub update_delay_ms: Option<u64>,
    pub max_per_node: Option<u32>,
    pub gpus: Option<Gpus>,
    pub requests: Amounts,
    pub limits: Amounts,
    pub networks: Vec<Attachment>,
    /// Such as `host`, `none` or `service:NAME`, in place of networks.
    pub network_mode: Option<String>,
    /// Conditions on the node, such as `node.role == manager`.
    pub constraints: Vec<String>,
    pub container: Container,
}

impl Service {
    /// The services whose network, IPC or PID namespace this one joins.
    pub fn joined_services(&self) -> impl Iterator<Item = &str> {
        let modes = [&self.network_mode, &self.container.ipc, &self.container.pid];
        modes.into_iter().filter_map(|mode| mode.as_deref()?.strip_prefix("service:"))
    }
}

/// When the image is pulled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    #[default]
    Missing,
    Always,
    Never,
    /// It is built each time instead.
    Build,
    /// If the last pull is older than this.
    Every {
        interval_ms: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateOrder {
    StartFirst,
    StopFirst,
}

/// The GPUs of each instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Gpus {
    /// `None`: all of the node.
    pub count: Option<u32>,
    /// Of the driver, such as `compute` or `video`.
    pub capabilities: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Build {
    /// A folder, or with `is_remote` the address of a Git repository or an archive.
    pub context: PathBuf,
    pub is_remote: bool,
    pub dockerfile: Option<String>,
    pub target: Option<String>,
    pub args: BTreeMap<String, String>,
    pub cache_from: Vec<String>,
    /// The `target` of each is its ID in the Dockerfile.
    pub secrets: Vec<MountedFile>,
    pub no_cache: bool,
    /// Whether base images are pulled also if they are present.
    pub pull: bool,
    /// Keys that would give another image, and that Headroom does not apply. So it must not build this one.
    pub unsupported: Vec<&'static str>,
}

impl Build {
    /// The value for `docker build --file`.
    #[must_use]
    pub fn dockerfile_path(&self) -> Option<PathBuf> {
        let file = self.dockerfile.as_ref()?;
        Some(if self.is_remote { file.into() } else { self.context.join(file) })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Port {
    /// The container's port.
    pub target: u16,
    /// The host's port; without one, any free port will do.
    pub published: Option<HostPorts>,
    /// The host's address; without one, all addresses.
    pub address: Option<String>,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

/// One port, or a range: the host takes any free one of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct HostPorts {
    pub first: u16,
    pub last: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Dependency {
    pub service: String,
    pub condition: Condition,
    /// If not, the dependent also starts when this service fails.
    pub required: bool,
    /// The dependent is replaced whenever this service is.
    pub restart: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Started,
    Healthy,
    Completed,
}

/// The health check. What it leaves open, the image or the runtime decides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Health {
    pub test: HealthTest,
    pub interval_ms: Option<u64>,
    pub timeout_ms: Option<u64>,
    pub start_period_ms: Option<u64>,
    pub start_interval_ms: Option<u64>,
    pub retries: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthTest {
    /// As the image says.
    Image,
    /// The image's own check is off, too.
    Disabled,
    Command(Vec<String>),
    /// A line for the container's shell.
    Shell(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Restart {
    pub when: RestartWhen,
    pub max_attempts: Option<u32>,
    pub delay_ms: Option<u64>,
    pub window_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartWhen {
    Never,
    OnFailure,
    UnlessStopped,
    Always,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Scale {
    Replicas(u32),
    /// One on each node that fits.
    EachNode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Amounts {
    pub cpus_milli: Option<u64>,
    pub memory_bytes: Option<u64>,
}
