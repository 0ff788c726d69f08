//! The `/tmp` and `/var/tmp` of an isolated task. Links in its results and its checkpoint may lead there.

use super::{Layout, batch::shares_container, private_dir};
use headroom_archive::TemporaryDir;
use headroom_linux::safe_path;
use nix::{
    fcntl::{OFlag, renameat},
    sys::stat::Mode,
};
use std::{
    fs, io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Where the task sees each, and its name once it has moved into the sandbox.
pub(crate) const TEMPORARY_DIRS: [(&str, &str); 2] =
    [("/tmp", ".headroom-tmp"), ("/var/tmp", ".headroom-var-tmp")];
/// In a private directory: what a task has changed in its image, which includes its temporary directories.
pub(crate) const IMAGE_CHANGES_DIR: &str = "upper";

const DIRECTORY: OFlag = OFlag::O_PATH.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW);

/// One of [`TEMPORARY_DIRS`] on the node, for a task without an image.
pub(crate) fn temporary_dir(private: &Path, position: usize) -> PathBuf {
    private.join(position.to_string())
}

/// One of [`TEMPORARY_DIRS`] on the node. A task can replace the directories of its image by links.
struct Location {
    parent: OwnedFd,
    name: PathBuf,
}

impl Location {
    fn find(container: &Path, position: usize) -> Option<Self> {
        let private = private_dir(container);
        let open =
            |path: &Path| nix::fcntl::open(path, DIRECTORY | OFlag::O_CLOEXEC, Mode::empty());
        let (top, path) = match open(&private.join(IMAGE_CHANGES_DIR)) {
            Ok(changes) => (changes, PathBuf::from(format!(".{}", TEMPORARY_DIRS[position].0))),
            Err(_) => (open(&private).ok()?, temporary_dir(Path::new("."), position)),
        };
        let parent = safe_path::open(top, path.parent()?, DIRECTORY).ok()?;
        Some(Self { parent, name: path.file_name()?.into() })
    }

    fn open(&self) -> Option<OwnedFd> {
        safe_path::open(&self.parent, &self.name, DIRECTORY).ok()
    }

    fn has_files(&self) -> bool {
        let has_files =
            |dir| fs::read_dir(safe_path::of(&dir)).is_ok_and(|mut all| all.next().is_some());
        self.open().is_some_and(has_files)
    }
}

impl Layout {
    pub(super) fn temporary_dirs(&self, id: &str) -> Vec<TemporaryDir> {
        let dir = |(position, (mount_point, name))| {
            // Those of a batch may be its next task's by now.
            let location = if shares_container(id) {
                None
            } else {
                Location::find(&self.container(id), position)
            };
            TemporaryDir {
                mount_point,
                name,
                in_use: location.and_then(|it| it.open()).map(Arc::new),
            }
        };
        TEMPORARY_DIRS.into_iter().enumerate().map(dir).collect()
    }

    /// After a task's last process: moves the temporary directories into its sandbox if links in `saved_paths` lead
    /// there. The rest of their files counts as scratch files.
    pub(crate) fn keep_linked_temporary_dirs(
        &self,
        container: &Path,
        sandbox: &Path,
        saved_paths: &[PathBuf],
    ) -> io::Result<()> {
        if saved_paths.is_empty() {
            return Ok(());
        }
        let sandbox_dir = self.open_sandbox(sandbox)?;
        // Both move first, because a link in one may lead into the other.
        let mut moved = Vec::new();
        for (position, (_, name)) in TEMPORARY_DIRS.into_iter().enumerate() {
            if let Some(location) = Location::find(container, position).filter(Location::has_files)
            {
                renameat(&location.parent, &location.name, &sandbox_dir, name)?;
                moved.push((location, name));
            }
        }
        if moved.is_empty() {
            return Ok(());
        }
        let linked = self.linked_paths(sandbox, saved_paths);
        for (location, name) in moved {
            if !linked.iter().any(|path| path.starts_with(name) || path.as_os_str().is_empty()) {
                renameat(&sandbox_dir, name, &location.parent, &location.name)?;
            }
        }
        Ok(())
    }
}
