//! A time that the agent shares with its supervisors. It is the modification time of an empty file, so it can be changed
//! on a full disk.

use super::Layout;
use nix::{
    sys::statvfs::statvfs,
    time::{ClockId, clock_gettime},
};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// With less free space than this, a task's next write may fail.
const FULL_BELOW_BYTES: u64 = 1 << 20;

pub struct TimeFile(PathBuf);

impl TimeFile {
    /// Creates the file while the disk has space for it, and keeps the time of an earlier agent.
    pub fn prepare(&self) -> io::Result<()> {
        if self.0.exists() { Ok(()) } else { self.set(Duration::ZERO) }
    }

    pub fn set(&self, time: Duration) -> io::Result<()> {
        let file = File::options().create(true).append(true).open(&self.0)?;
        file.set_modified(SystemTime::UNIX_EPOCH + time)
    }

    pub(crate) fn get(&self) -> Option<Duration> {
        self.0.metadata().ok()?.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()
    }
}

impl Layout {
    /// When the node's lease expires, by [`since_boot`].
    pub fn lease_expiry(&self) -> TimeFile {
        TimeFile(self.meta().join("lease-expiry"))
    }

    /// When the agent last found the disk of the sandboxes full, since 1970.
    pub fn last_full_disk(&self) -> TimeFile {
        TimeFile(self.meta().join("last-full-disk"))
    }
}

/// It includes suspensions, and nobody can set it.
pub fn since_boot() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).map(Duration::from).unwrap_or_default()
}

pub fn is_disk_full(path: &Path) -> bool {
    statvfs(path).is_ok_and(|disk| {
        let free_bytes = disk.blocks_available().saturating_mul(disk.fragment_size());
        // Without a fixed number of inodes, a file system reports none.
        free_bytes < FULL_BELOW_BYTES || disk.files() > 0 && disk.files_available() == 0
    })
}
