//! The directory and the cgroup parent of one test. Dropping them removes both.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use tempfile::TempDir;

use crate::{cgroups::OwnCgroups, guard};

/// A directory and a cgroup parent.
#[derive(Debug)]
pub struct Workspace {
    dir: TempDir,
    /// The cgroups below the parent.
    pub cgroups: OwnCgroups,
}

impl Workspace {
    /// Creates the directory. The cgroup parent is created by the agent.
    ///
    /// # Panics
    /// The directory can't be created.
    #[must_use]
    pub fn new() -> Self {
        static COUNTER: AtomicU32 = AtomicU32::new(0);
        let unique = COUNTER.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}{unique}", guard::prefix());
        let dir = tempfile::Builder::new().prefix(&name).tempdir().expect("a directory");
        // A task's user must be able to pass through this directory to the sandbox.
        let passable = fs::Permissions::from_mode(0o711);
        fs::set_permissions(dir.path(), passable).expect("permissions");
        Self { dir, cgroups: OwnCgroups::new(name) }
    }

    /// Path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The daemons' default state directory.
    #[must_use]
    pub fn state(&self) -> PathBuf {
        self.path().join("state")
    }

    /// Writes a file into the directory and returns its path.
    ///
    /// # Panics
    /// The file can't be written.
    #[must_use]
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path().join(name);
        fs::write(&path, text).expect("a file");
        path
    }
}

impl Default for Workspace {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        self.cgroups.remove_all();
    }
}
