//! The directory and the cgroup parent of one test. Dropping them removes both.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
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
        end_all_of(self.path());
        self.cgroups.remove_all();
    }
}

/// Kills the processes whose working directory or command line contains `dir`: tasks and
/// supervisors without a cgroup.
fn end_all_of(dir: &Path) {
    let own = std::process::id();
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    for pid in pids.filter(|pid| *pid != own && belongs(*pid, dir)) {
        if let Ok(pid) = i32::try_from(pid) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
}

fn belongs(pid: u32, dir: &Path) -> bool {
    let works_there =
        fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(dir));
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    works_there || String::from_utf8_lossy(&line).contains(&*dir.to_string_lossy())
}
