//! A directory in one of the node's caches. Its users hold a shared lock on it, and whoever deletes it an exclusive one.
//! The kernel drops the lock of a process that dies, so no crash leaves an entry in use.

use headroom_linux::safe_path;
use nix::fcntl::OFlag;
use serde::de::DeserializeOwned;
use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
    time::SystemTime,
};

/// The directory in it that tasks see.
pub const CONTENT: &str = "content";
const MAX_JSON_BYTES: u64 = 8 << 20;

pub fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)
}

/// Keeps the entry until the file is closed, and notes that it was used now.
pub fn hold(path: &Path) -> io::Result<File> {
    let entry = open(path)?;
    entry.lock_shared()?;
    if !is_at(&entry, path) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let _ = entry.set_modified(SystemTime::now());
    Ok(entry)
}

pub fn is_at(file: &File, path: &Path) -> bool {
    let inode = |data: io::Result<fs::Metadata>| data.map(|data| (data.dev(), data.ino())).ok();
    inode(file.metadata()).is_some_and(|own| inode(fs::metadata(path)) == Some(own))
}

/// Reads a file that a process without privileges has written.
pub fn read_json<T: DeserializeOwned>(dir: &File, name: impl AsRef<Path>) -> Option<T> {
    let file = File::from(safe_path::open(dir, name.as_ref(), OFlag::O_NONBLOCK).ok()?);
    serde_json::from_str(&io::read_to_string(file.take(MAX_JSON_BYTES)).ok()?).ok()
}
