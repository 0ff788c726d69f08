//! Containers of the node's Docker daemon.
//!
//! Owns what such a container is, every request to the daemon, and the life of a container from
//! pull to removal, which runs in the task's supervisor process. The container's control group is
//! made below the task's, which carries all limits. Docker sets none.

mod availability;
mod body;
mod checks;
mod container_name;
mod create;
pub mod credentials;
mod daemon;
mod error;
mod exec;
mod exec_session;
mod files;
mod flags;
mod gc;
mod hooks;
mod image;
mod instance;
mod job_network;
mod lifecycle;
mod main_process;
mod mounts;
mod names;
mod namespaces;
mod network;
mod options;
mod output;
mod parameter;
mod pull;
mod requests;
mod service;
mod spec;
mod start;
mod volume_check;

pub use availability::{ATTRIBUTE, watch};
pub use daemon::{DEFAULT_SOCKET, Daemon};
pub use error::DockerError;
pub use gc::{Sweeper, absence};
pub use instance::{Instance, InstanceStatus};
pub(crate) use lifecycle::supervise;
pub use namespaces::{PROJECT_LABEL, SERVICE_LABEL};
pub use network::Addresses;
pub use options::Options;
pub use requests::Requests;
pub use spec::{
    DockerSpec, DockerVolume, MAX_PARTS, Network, PortMapping, Propagation, SANDBOX, Volume,
};

use std::path::{Path, PathBuf};

use bollard::models::ContainerCreateBody;
use serde::{Deserialize, Serialize};

/// How the agent gets on with Docker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Where it listens.
    pub socket: PathBuf,
    /// Credentials for registries, as `docker login` keeps them.
    pub config: Option<PathBuf>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { socket: DEFAULT_SOCKET.into(), config: None }
    }
}

/// What the supervisor of a Docker container must know besides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DockerContext {
    /// Where Docker listens.
    pub socket: PathBuf,
    /// Whose container it is.
    pub owner: String,
    /// Credentials for registries, as `docker login` keeps them.
    #[serde(default)]
    pub config: Option<PathBuf>,
    /// Persistent volumes: their directories, and where the task sees them from its sandbox.
    pub volumes: Vec<(PathBuf, String)>,
}

impl DockerContext {
    pub(crate) fn new(settings: &Settings, state: &Path, volumes: Vec<(PathBuf, String)>) -> Self {
        let Settings { socket, config } = settings.clone();
        DockerContext { socket, config, owner: body::owner(state), volumes }
    }
}

/// The CPU shares of a container that names none.
const DEFAULT_CPU_SHARES: u32 = 1024;

impl super::ContainerSpec {
    pub(crate) fn docker_options(&self) -> Option<&Options> {
        self.docker.as_ref()?.options.as_ref()
    }

    /// The CPUs that its weight stands for: its request, or the part of it that `cpu_shares` leaves.
    pub fn weight_cpus(&self) -> f64 {
        let shares = self.docker_options().map(|options| options.cpu_shares);
        let lower = shares.filter(|shares| (1..DEFAULT_CPU_SHARES).contains(shares));
        self.request_cpus * lower.map_or(1.0, |it| f64::from(it) / f64::from(DEFAULT_CPU_SHARES))
    }
}

impl DockerSpec {
    /// Below this not even the first process of a container can be started.
    pub(super) const LEAST_MEMORY_BYTES: u64 = body::LEAST_BYTES;

    /// Checks the parameters too, which the spec alone does not know.
    pub(super) fn validate_all(&self) -> Result<(), String> {
        self.validate()?;
        let mut body = ContainerCreateBody::default();
        self.parameters.iter().try_for_each(|(key, value)| parameter::apply(&mut body, key, value))
    }
}
