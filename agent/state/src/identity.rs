//! The document with the agent's id, in the state directory.

use crate::checkpoint::{self, CheckpointError};
use headroom_agent_core::link::Identity;
use std::path::{Path, PathBuf};
use tracing::warn;

/// The file's name in the directory `meta`.
pub const FILE: &str = "agent.json";
/// The allocator knows the last start that reached it. So many that did not may follow.
const MAX_STARTS: usize = 16;

/// The id and the instance of the agent whose files are in a directory; empty: there is none.
#[must_use]
pub fn known(meta: &Path) -> (String, String) {
    let stored: Option<Identity> = checkpoint::load(&meta.join(FILE)).ok().flatten();
    stored.map(|known| (known.agent_id, known.instance)).unwrap_or_default()
}

/// Where the agent's identity is stored.
#[derive(Clone, Debug)]
pub struct IdentityFile(PathBuf);

impl IdentityFile {
    /// Loads the identity, and names this start of the agent. An empty directory gives a new identity. A
    /// damaged file is renamed and replaced.
    ///
    /// # Errors
    /// The directory can't be read.
    pub fn load(meta: &Path) -> Result<(Self, Identity), CheckpointError> {
        let file = Self(meta.join(FILE));
        let stored: Option<Identity> = match checkpoint::load_or_quarantine(&file.0)? {
            Ok(stored) => stored,
            Err(reason) => {
                warn!("{} was quarantined: {reason}", file.0.display());
                None
            }
        };
        let mut identity = stored.unwrap_or_default();
        if identity.instance.is_empty() {
            identity.instance = uuid::Uuid::new_v4().to_string();
        }
        identity.starts.insert(0, uuid::Uuid::new_v4().to_string());
        identity.starts.truncate(MAX_STARTS);
        file.store(&identity);
        Ok((file, identity))
    }

    /// Stores the identity. If that fails, the agent asks for a new id at its next start.
    pub fn store(&self, identity: &Identity) {
        if let Err(error) = checkpoint::save(&self.0, identity) {
            warn!("cannot store the agent's identity: {error}");
        }
    }
}
