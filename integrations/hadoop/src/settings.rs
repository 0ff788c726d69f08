//! What the user of YARN chooses.

use std::path::PathBuf;

use crate::directory::Directory;

/// The choices of the user.
#[derive(Debug, Clone)]
pub struct Settings {
    pub directory: Directory,
    /// An unpacked Hadoop. None: it is fetched.
    pub hadoop_home: Option<PathBuf>,
    pub role: String,
    /// Whether NodeManagers run on lent resources.
    pub lent: bool,
    /// The least memory of a NodeManager. YARN refuses containers that do not fit on the largest one.
    pub node_memory_mib: u64,
    /// The first of the ResourceManager's ports.
    pub port: u16,
    /// The daemons and all jobs run as this user.
    pub user: String,
    /// This machine's name among the nodes.
    pub hostname: String,
    /// Further variables of the daemons' tasks.
    pub variables: Vec<(String, String)>,
}
