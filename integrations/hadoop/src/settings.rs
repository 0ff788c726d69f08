//! What the user of YARN chooses.

use std::error::Error;
use std::path::{Path, PathBuf};

use headroom_proto::v1::{SandboxImage, Uri};

use crate::directory::Directory;
use crate::team::Team;

/// The choices for both forms of YARN.
#[derive(Debug, Clone)]
pub struct Settings {
    pub directory: Directory,
    pub role: String,
    /// Whether NodeManagers run on lent resources.
    pub lent: bool,
    /// The least memory of a NodeManager. YARN refuses containers that do not fit on the largest one.
    pub node_memory_mib: u64,
    /// The daemons and their containers run as this user.
    pub user: String,
}

/// The choices for a YARN on this machine.
#[derive(Debug, Clone)]
pub struct Machine {
    /// An unpacked Hadoop. None: it is fetched.
    pub hadoop_home: Option<PathBuf>,
    /// The first of the ResourceManager's ports.
    pub port: u16,
    /// This machine's name among the nodes.
    pub hostname: String,
    /// Further variables of the daemons' tasks.
    pub variables: Vec<(String, String)>,
}

/// The choices for NodeManagers that join a team's YARN.
#[derive(Debug, Clone)]
pub struct Join<S> {
    pub team: Team,
    pub max_node_managers: usize,
    pub store: S,
}

/// Brings Java and Hadoop to the nodes.
pub trait Store {
    /// Stores the user's files and this folder, which tasks find by its name. What is stored already is not sent again.
    fn put(
        &self,
        folder: &Path,
    ) -> impl Future<Output = Result<NodeFiles, Box<dyn Error + Send + Sync>>>;
}

/// What a NodeManager's task runs in, and what it fetches.
#[derive(Debug, Clone)]
pub struct NodeFiles {
    pub image: Option<SandboxImage>,
    pub uris: Vec<Uri>,
    /// Names the image, and the contents of the archives.
    pub software: Vec<String>,
}
