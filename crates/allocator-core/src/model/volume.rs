//! Names of volumes.

use serde::{Deserialize, Serialize};

/// The name of a volume on an agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeName {
    /// The role that it is reserved for.
    pub role: String,
    /// The volume's id.
    pub id: String,
}
