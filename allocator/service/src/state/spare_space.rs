//! Disk space that the allocator keeps in its state directory for the calls with which people get out of a full disk.
//!
//! It is a file without a name, so no backup copies it, and it is free for the next start of the allocator.

use super::registry::REGISTRY_FILE;
use nix::{
    fcntl::{OFlag, posix_fallocate},
    sys::statvfs::statvfs,
};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    task::spawn_blocking,
};
use tracing::warn;

/// Besides the size of the registry, which is written anew after a failed commit.
const BASE_BYTES: u64 = 4 << 20;
const MAX_BYTES: u64 = 256 << 20;
/// On a disk that is nearly full, the file gets as many of these as fit.
const CHUNK_BYTES: u64 = 256 << 10;
const REFILL_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct SpareSpace {
    state_dir: PathBuf,
    /// `None` until it could be created.
    file: Arc<Mutex<Option<File>>>,
}

/// The space is free until this is dropped. Then the allocator takes back what is left of it.
#[derive(Debug)]
pub struct ReleasedSpace {
    state_dir: PathBuf,
    file: Option<OwnedMutexGuard<Option<File>>>,
}

impl SpareSpace {
    pub fn new(state_dir: &Path) -> Self {
        Self { state_dir: state_dir.to_owned(), file: Arc::default() }
    }

    /// Takes the space, and follows the growth of the registry, until it is dropped.
    pub async fn maintain(self) {
        let mut has_warned = false;
        loop {
            let mut file = Arc::clone(&self.file).lock_owned().await;
            let state_dir = self.state_dir.clone();
            let filled = spawn_blocking(move || fill(&mut file, &state_dir)).await;
            if let Ok(Err(error)) = filled
                && !has_warned
            {
                has_warned = true;
                warn!(
                    "cannot keep spare space in {}, so jobs may not be cancellable while that disk is full: {error}",
                    self.state_dir.display()
                );
            }
            tokio::time::sleep(REFILL_INTERVAL).await;
        }
    }

    /// Whether the disk has less free space than the next writes may need.
    pub(crate) fn is_needed(&self) -> bool {
        statvfs(&self.state_dir).is_ok_and(|disk| {
            disk.blocks_available().saturating_mul(disk.fragment_size())
                < wanted_bytes(&self.state_dir)
        })
    }

    /// Callers take turns.
    pub(crate) async fn release(&self) -> ReleasedSpace {
        let mut file = Arc::clone(&self.file).lock_owned().await;
        *file = None;
        ReleasedSpace { state_dir: self.state_dir.clone(), file: Some(file) }
    }
}

impl Drop for ReleasedSpace {
    fn drop(&mut self) {
        let Some(mut file) = self.file.take() else { return };
        let state_dir = self.state_dir.clone();
        // The disk is probably still full. `maintain` tries again, and reports a failure.
        spawn_blocking(move || fill(&mut file, &state_dir));
    }
}

fn wanted_bytes(state_dir: &Path) -> u64 {
    // A registry in ZooKeeper has no file here.
    let registry = fs::metadata(state_dir.join(REGISTRY_FILE));
    let registry_bytes = registry.map_or(0, |file| file.blocks() * 512);
    (BASE_BYTES + registry_bytes).min(MAX_BYTES)
}

fn fill(file: &mut Option<File>, state_dir: &Path) -> io::Result<()> {
    let file = match file {
        Some(file) => file,
        None => {
            let mut options = File::options();
            options.write(true).mode(0o600).custom_flags(OFlag::O_TMPFILE.bits());
            file.insert(options.open(state_dir)?)
        }
    };
    let held_bytes = file.metadata()?.len();
    for offset in (held_bytes..wanted_bytes(state_dir)).step_by(CHUNK_BYTES as usize) {
        posix_fallocate(&*file, offset as i64, CHUNK_BYTES as i64)?;
    }
    Ok(())
}
