//! A second disk for a machine that has only one: a loop device in memory.

use crate::install::step;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Dropping it unmounts the disk.
pub(super) struct LoopDisk(pub(super) PathBuf);

impl LoopDisk {
    pub(super) fn mount(parent: &Path) -> anyhow::Result<Self> {
        let disk = Self(parent.join("other-disk"));
        fs::create_dir(&disk.0)?;
        let script = "image=$(mktemp -p /dev/shm) && trap 'rm $image' EXIT && fallocate -l 1500M $image && \
            mkfs.ext4 -q -E nodiscard $image && mount -o loop $image \"$0\" && chmod 777 \"$0\"";
        step(Command::new("sh").args(["-c", script]).arg(&disk.0))?;
        Ok(disk)
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
