//! Checks that the state directory has space for one more container.

use std::path::Path;

use nix::sys::statvfs::statvfs;

use super::ContainerError;
use crate::descriptors;

/// Minimum free space for a launch. Running tasks need the rest for their checkpoints.
pub const MIN_FREE_BYTES: u64 = 64 << 20;
/// Minimum number of free inodes for a launch. A container needs about ten.
pub const MIN_FREE_INODES: u64 = 128;

/// Fails if a launch would endanger the checkpoints of running tasks.
pub(super) fn check(id: &str, state: &Path) -> Result<(), ContainerError> {
    let found = statvfs(state).map_err(|errno| ContainerError::Io {
        id: id.to_owned(),
        path: state.to_owned(),
        operation: "read the free space of",
        source: errno.into(),
    })?;
    let free_bytes = found.blocks_available().saturating_mul(found.fragment_size());
    // File systems without a fixed inode table (btrfs) report none at all.
    let counted = found.files() > 0;
    let free_inodes = if counted { found.files_available() } else { u64::MAX };
    if free_bytes < MIN_FREE_BYTES || free_inodes < MIN_FREE_INODES {
        return Err(ContainerError::StateDirFull {
            path: state.to_owned(),
            free_bytes,
            free_inodes,
        });
    }
    Ok(())
}

/// Fails with instructions for the operator if there is no space for a launch, or there are too few descriptors.
pub fn free_for_launch(state: &Path) -> Result<(), String> {
    check("-", state).map_err(|full| full.to_string())?;
    descriptors::free_for_launch()
}
