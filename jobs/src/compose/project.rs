//! What a Compose file asks for, in plain types.

use serde::Serialize;
use std::{collections::BTreeMap, path::PathBuf};

/// Services that belong together, and what they share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Project {
    pub name: String,
    /// In start order.
    pub services: Vec<Service>,
    pub networks: BTreeMap<String, Shared>,
    pub volumes: BTreeMap<String, Shared>,
    /// Keys that nothing here reads.
    pub ignored: Vec<Ignored>,
    /// Variables that the files use and that have no value. They count as empty.
    pub blank: Vec<String>,
    /// Whether its services may run on several nodes (`x-headroom`).
    pub spread: bool,
}

/// A network or a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Shared {
    /// As it is called outside of the project.
    pub name: String,
    /// Whether it must exist before the project starts.
    pub external: bool,
}

/// A key, and where it stands first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Ignored {
    /// Such as `healthcheck.start_interval`.
    pub key: String,
    pub file: String,
    pub line: usize,
    pub times: usize,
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
    pub requests: Amounts,
    pub limits: Amounts,
    pub networks: Vec<Attachment>,
    /// Such as `host`, `none` or `service:NAME`, in place of networks.
    pub network_mode: Option<String>,
    /// Conditions on the node, such as `node.role == manager`.
    pub constraints: Vec<String>,
    pub container: Container,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Build {
    pub context: PathBuf,
    pub dockerfile: Option<String>,
    pub target: Option<String>,
    pub args: BTreeMap<String, String>,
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
pub struct Mount {
    pub target: String,
    pub source: MountSource,
    pub read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    /// A file or folder of the host.
    Path(PathBuf),
    /// A volume of [`Project::volumes`].
    Volume(String),
    /// A new volume for each container.
    Anonymous,
    /// Memory, with a limit or without.
    Memory { bytes: Option<u64> },
}

/// A config or a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MountedFile {
    pub target: String,
    pub content: Content,
    pub secret: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    File(PathBuf),
    /// The name of a variable.
    Variable(String),
    Text(String),
    /// It must exist before the project starts, by this name.
    External(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Dependency {
    pub service: String,
    pub condition: Condition,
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

/// A network of [`Project::networks`], and the service's other names there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Attachment {
    pub network: String,
    pub aliases: Vec<String>,
}

/// Settings that the container runtime gets as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Container {
    pub name: Option<String>,
    pub hostname: Option<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub platform: Option<String>,
    pub pull_policy: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub stop_signal: Option<String>,
    pub stop_grace_period_ms: Option<u64>,
    pub shm_bytes: Option<u64>,
    pub init: bool,
    pub privileged: bool,
    pub read_only: bool,
    pub tty: bool,
    pub stdin_open: bool,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub extra_hosts: Vec<String>,
}
