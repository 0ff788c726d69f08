//! Whether ordinary users can enter their sandboxes and execute files there. Hardened servers often prevent that.

use nix::{
    sys::statvfs::{FsFlags, statvfs},
    unistd::geteuid,
};
use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("{} is mounted noexec, so tasks cannot run their own scripts; remount it with exec, or choose another state_dir", .0.display())]
    NoExec(PathBuf),
    #[error(
        "{dir} has mode {mode:o}, so ordinary users cannot enter their sandboxes; run `chmod o+x {dir}`"
    )]
    Closed { dir: PathBuf, mode: u32 },
}

/// # Errors
/// Something keeps tasks from working below this directory.
pub fn check(state_dir: &Path) -> Result<(), AccessError> {
    if is_noexec(state_dir) {
        return Err(AccessError::NoExec(state_dir.to_owned()));
    }
    // Any other agent runs tasks only as its own user.
    if geteuid().is_root()
        && let Ok(state_dir) = state_dir.canonicalize()
    {
        for dir in state_dir.join("slaves").ancestors() {
            if let Ok(found) = dir.metadata()
                && found.mode() & libc::S_IXOTH == 0
            {
                return Err(AccessError::Closed {
                    dir: dir.to_owned(),
                    mode: found.mode() & 0o777,
                });
            }
        }
    }
    Ok(())
}

/// It allocates nothing for a C string, so a child of `vfork` may call it.
pub(crate) fn is_noexec(path: &(impl nix::NixPath + ?Sized)) -> bool {
    statvfs(path).is_ok_and(|found| found.flags().contains(FsFlags::ST_NOEXEC))
}
