//! Marks the directories of a sandbox from which the node has removed files, so that no copy of one passes for all
//! that the task has left there.
//!
//! The mark is an extended attribute, which usually needs no space on the disk.

use headroom_linux::{safe_path, xattr};
use std::{
    ffi::CStr,
    fs::{self, File},
    io,
    os::fd::AsFd,
    path::Path,
};

const ATTRIBUTE: &CStr = c"user.headroom.thinned";

/// Calls `remove`, which removes an entry of `dir`. The directory keeps its time, because it may be part of a result.
pub(crate) fn remove_from(
    dir: impl AsFd,
    remove: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let path = safe_path::of(&dir);
    let modified = fs::metadata(&path)?.modified()?;
    remove()?;
    File::open(&path)?.set_modified(modified)?;
    mark(&dir);
    Ok(())
}

pub fn mark(dir: impl AsFd) {
    // A tmpfs before Linux 6.6 has no such attributes, and the files have to go all the same.
    let _ = xattr::set(&safe_path::of(dir), ATTRIBUTE, "");
}

pub fn is_marked(dir: &Path) -> bool {
    xattr::read(dir, ATTRIBUTE).is_ok()
}
