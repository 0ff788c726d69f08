//! Checks that the state directory has space for one more container.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    thread,
};

use headroom_agent_core::disk_space::{MIN_FREE_BYTES, Space, cleanup_level, kubelet_floor};
use nix::sys::{statfs, statvfs::statvfs};

use super::ContainerError;
use crate::descriptors;

/// Minimum number of free inodes for a launch. A container needs about ten.
pub const MIN_FREE_INODES: u64 = 128;

/// Fails if a launch would endanger the checkpoints of running tasks.
pub(crate) fn check(id: &str, state: &Path) -> Result<(), ContainerError> {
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

/// Whether further results may stay on the disk. Those that no store has are never deleted early, so they must
/// leave the node its floor. One that `lends_only` would run nothing at all there, so it stops before.
#[must_use]
pub fn can_keep_results(state: &Path, floor_bytes: Option<u64>, lends_only: bool) -> bool {
    if lends_only {
        !needs_cleanup(state, floor_bytes)
    } else {
        !is_below_floor(state, floor_bytes)
    }
}

/// Why a node lends nothing while [`Floors::is_any_undercut`].
pub const BELOW_FLOOR: &str =
    "a disk has less free space than lent tasks must leave (lent_disk_floor_mib)";

/// The floor on each local file system that all lent tasks can write to.
#[derive(Clone, Debug)]
pub struct Floors {
    state_dir: PathBuf,
    floor_bytes: Option<u64>,
    writable_paths: Arc<OnceLock<Vec<PathBuf>>>,
}

impl Floors {
    pub fn new(state_dir: PathBuf, floor_bytes: Option<u64>, writable: Vec<PathBuf>) -> Self {
        let writable_paths = Arc::new(OnceLock::new());
        let found = Arc::clone(&writable_paths);
        if !writable.is_empty() {
            // Even the question whether a file system is remote can hang.
            let find =
                move || found.set(writable.into_iter().filter(|it| !is_remote(it)).collect());
            let _ = thread::Builder::new().name("headroom-floors".into()).spawn(find);
        }
        Self { state_dir, floor_bytes, writable_paths }
    }

    pub fn is_any_undercut(&self) -> bool {
        let mut paths = self.writable_paths.get().into_iter().flatten().chain([&self.state_dir]);
        paths.any(|path| is_below_floor(path, self.floor_bytes))
    }
}

/// Polling such a file system is a request to a server, which may never answer.
pub fn is_remote(path: &Path) -> bool {
    const CEPH: i64 = 0x00c3_6400;
    const CIFS: i64 = 0xff53_4d42;
    const SMB2: i64 = 0xfe53_4d42;
    const LUSTRE: i64 = 0x0bd0_0bd0;
    statfs::statfs(path).is_ok_and(|found| {
        let kind = found.filesystem_type();
        [statfs::NFS_SUPER_MAGIC, statfs::FUSE_SUPER_MAGIC].contains(&kind)
            || [CEPH, CIFS, SMB2, LUSTRE].contains(&(kind.0 as _))
    })
}

pub fn is_below_floor(path: &Path, floor_bytes: Option<u64>) -> bool {
    free_and_floor(path, floor_bytes).is_some_and(|(free, floor)| free.is_below(floor))
}

pub fn needs_cleanup(path: &Path, floor_bytes: Option<u64>) -> bool {
    free_and_floor(path, floor_bytes)
        .is_some_and(|(free, floor)| free.is_below(cleanup_level(floor)))
}

/// What is free on the file system of `path`, and what has to stay free.
pub fn free_and_floor(path: &Path, floor_bytes: Option<u64>) -> Option<(Space, Space)> {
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
