//! Where a container is reached, told by its supervisor in `network.json`.

use std::path::Path;

use headroom_agent_state::checkpoint::{self, CheckpointError};
use serde::{Deserialize, Serialize};

const FILE: &str = "network.json";

/// The private addresses of a container. A container on the node's network has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// IPv4 before IPv6.
    pub ip_addresses: Vec<String>,
    /// The fingerprint of the key that its supervisor proves to the other tasks of its job. Empty: it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub peer_key: String,
}

impl Addresses {
    pub fn write(&self, dir: &Path) -> Result<(), CheckpointError> {
        checkpoint::save(&dir.join(FILE), self)
    }

    /// Those of the container with these documents; none before it runs.
    pub fn read(dir: &Path) -> Option<Addresses> {
        checkpoint::load(&dir.join(FILE)).ok().flatten()
    }
}
