//! Checks that the state directory has space for one more container.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use headroom_agent_core::disk_space::{MIN_FREE_BYTES, Space, kubelet_floor};
use nix::sys::statvfs::statvfs;

use super::ContainerError;
use crate::sys::descriptors;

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

impl crate::config::Config {
    pub(crate) fn disk_floor_bytes(&self) -> Option<u64> {
        self.lent_disk_floor_mib.map(|mib| mib.saturating_mul(1 << 20))
    }
}

/// Whether further results may stay on the disk. They are never deleted early, so they must leave the node the same
/// floor as lent tasks do.
#[must_use]
pub fn can_keep_results(state: &Path, floor_bytes: Option<u64>) -> bool {
    free_and_floor(state, floor_bytes)
        .is_none_or(|(free, floor)| floor.minus(free) == Space::default())
}

/// What is free on the file system of `path`, and what has to stay free.
pub(crate) fn free_and_floor(path: &Path, floor_bytes: Option<u64>) -> Option<(Space, Space)> {
    let found = statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.fragment_size());
    let size = Space { bytes: bytes(found.blocks()), inodes: found.files() };
    let free = Space { bytes: bytes(found.blocks_available()), inodes: found.files_available() };
    let of_kubelet = floor_bytes.is_none().then(|| kubelet_config(path)).flatten();
    Some((
        free,
        of_kubelet.map_or_else(|| size.floor(floor_bytes), |config| kubelet_floor(size, &config)),
    ))
}

/// The kubelet's configuration, if it evicts pods when the file system of `path` fills up. Empty: it is elsewhere.
fn kubelet_config(path: &Path) -> Option<String> {
    const PODS: &str = "/var/lib/kubelet/pods";
    const IMAGES: [&str; 3] = ["/var/lib/containerd", "/var/lib/containers", "/var/lib/rancher"];
    let device = |path: &Path| fs::metadata(path).ok().map(|meta| meta.dev());
    let of_pods = device(PODS.as_ref())?;
    let own = device(path)?;
    let is_watched = own == of_pods || IMAGES.iter().any(|dir| device(dir.as_ref()) == Some(own));
    is_watched.then(|| fs::read_to_string("/var/lib/kubelet/config.yaml").unwrap_or_default())
}

/// Fails with instructions for the operator if there is no space for a launch, or there are too few descriptors.
pub fn free_for_launch(state: &Path) -> Result<(), String> {
    check("-", state).map_err(|full| full.to_string())?;
    descriptors::free_for_launch()
}
