//! The hidden folder in which a result arrives. If its process is killed, the next fetch to that place removes it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use headroom_archive::make_writable;
use headroom_linux::removal::remove_tree;
use nix::unistd::gethostname;

/// An empty folder that is younger may be about to get its lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// It names this machine, because others that share the file system may not see the lock on a directory.
static PREFIX: LazyLock<String> =
    LazyLock::new(|| format!(".headroom-fetch-{}@", gethostname().unwrap_or_default().display()));

/// It is removed when it is dropped, also with read-only folders in it.
pub(super) struct Staging {
    path: PathBuf,
    _lock: File,
}

impl Staging {
    /// In `folder`, or above it if an earlier result has made that read-only.
    pub(super) fn near(folder: &Path, root: &Path) -> io::Result<Self> {
        match (Self::create_in(folder), folder.parent()) {
            (Err(error), Some(parent))
                if error.kind() == io::ErrorKind::PermissionDenied
                    && parent.starts_with(Path::new(".").join(root)) =>
            {
                Self::near(parent, root)
            }
            (created, _) => created,
        }
    }

    fn create_in(folder: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
                let _ = remove_if_abandoned(&entry.path());
            }
        }
        fs::create_dir_all(folder)?;
        let created = tempfile::Builder::new().prefix(&*PREFIX).tempdir_in(folder)?;
        let lock = File::open(&created)?;
        // Where that fails, it does for all, and so nobody takes the folder for abandoned.
        let _ = lock.try_lock();
        Ok(Self { path: created.keep(), _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // It may be inside the result, whose folder has become read-only.
        if let Some(parent) = self.path.parent() {
            let _ = fs::remove_dir(&self.path)
                .or_else(|_| while_writable(parent, || remove_tree(&self.path)));
        }
    }
}

fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let was_locked = fs::read_dir(path)?.next().is_some()
        || fs::metadata(path)?.modified()?.elapsed().is_ok_and(|age| age > LOCK_TIMEOUT);
    if was_locked && File::open(path)?.try_lock().is_ok() {
        remove_tree(path)?;
    }
    Ok(())
}

pub(super) fn while_writable(
    folder: &Path,
    change: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let mode = make_writable(folder)?;
    let changed = change();
    if let Some(mode) = mode {
        fs::set_permissions(folder, mode)?;
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_folders_of_killed_fetches_on_this_machine_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let running = Staging::create_in(root.path()).unwrap();
        let folders = [
            running.path().to_owned(),
            root.path().join(".headroom-fetch-another machine@1"),
            root.path().join(format!("{}killed", *PREFIX)),
        ];
        for folder in &folders {
            fs::create_dir_all(folder.join("half")).unwrap();
        }
        drop(Staging::create_in(root.path()).unwrap());
        assert_eq!(folders.map(|folder| folder.exists()), [true, true, false]);
    }
}
