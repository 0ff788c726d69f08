//! Where the node's Docker is, and what a supervisor must know about it.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Docker's default socket.
pub const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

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
        DockerContext { socket, config, owner: owner(state), volumes }
    }
}

/// The label of all containers made by the agent with this state directory.
pub fn owner(state: &Path) -> String {
    state.canonicalize().unwrap_or_else(|_| state.to_owned()).display().to_string()
}
