//! Removes the unchanged copies of input files from the sandbox of a task that has exited. Otherwise a thousand
//! tasks would leave a thousand copies of their folder.
//!
//! This runs as the agent's user, so every path is resolved beneath the sandbox.

use super::{Uri, archive::Kind};
use crate::sys::safe_path;
use nix::{
    fcntl::{AtFlags, OFlag},
    sys::stat::{SFlag, fstatat},
    unistd::{UnlinkatFlags, unlinkat},
};
use std::{
    collections::HashMap,
    fs::File,
    io,
    os::fd::OwnedFd,
    path::{Component, Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The modification time of the copy of a single file, in seconds since 1970: the first that ZIP files can hold.
const UNCHANGED_S: u64 = 315_619_200;

pub(super) fn unchanged_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(UNCHANGED_S)
}

/// `input`: the cached file of `uri`.
///
/// # Errors
/// `input` cannot be read.
pub fn remove_copies(uri: &Uri, input: &File, sandbox: &OwnedFd) -> io::Result<()> {
    let name = uri.file_name().map_err(io::Error::other)?;
    let remove = |path: &Path, bytes, modified_s| {
        let path: PathBuf = path.components().filter(|it| *it != Component::CurDir).collect();
        if !uri.keeps(&path) {
            remove_if_unchanged(sandbox, &path, bytes, modified_s);
        }
    };
    match uri.archive_kind(&name) {
        None => remove(Path::new(&name), input.metadata()?.len(), UNCHANGED_S),
        Some(Kind::Tar) => {
            let mut sizes = HashMap::new();
            for entry in tar::Archive::new(input).entries_with_seek()? {
                let entry = entry?;
                if entry.header().entry_type().is_dir() {
                    continue;
                }
                let path = entry.path()?.into_owned();
                // A hard link has the size of the file's first name.
                let linked = entry.link_name()?.and_then(|first| sizes.get(&*first).copied());
                let bytes = linked.unwrap_or(entry.size());
                // Unpacking makes 1 of 0.
                remove(&path, bytes, entry.header().mtime()?.max(1));
                sizes.insert(path, bytes);
            }
        }
        Some(_) => {}
    }
    Ok(())
}

fn remove_if_unchanged(sandbox: &OwnedFd, path: &Path, bytes: u64, modified_s: u64) -> Option<()> {
    let (parent, name) = (Path::new(".").join(path.parent()?), path.file_name()?);
    let parent = safe_path::open(sandbox, &parent, OFlag::O_PATH | OFlag::O_DIRECTORY).ok()?;
    let found = fstatat(&parent, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
    let is_unchanged = found.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFREG.bits()
        && u64::try_from(found.st_size) == Ok(bytes)
        && found.st_mtime_nsec == 0
        && u64::try_from(found.st_mtime) == Ok(modified_s);
    is_unchanged.then(|| unlinkat(&parent, name, UnlinkatFlags::NoRemoveDir).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, io::Seek as _, os::unix::fs::symlink};

    #[test]
    fn only_unchanged_copies_inside_the_sandbox_go() {
        let (sandbox, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let names = ["same", "data/same", "written", "out/result", "linked/file"];
        let mut archive = tar::Builder::new(tempfile::tempfile().unwrap());
        for name in names {
            let mut header = tar::Header::new_gnu();
            header.set_size(3);
            header.set_mtime(1_000);
            header.set_mode(0o644);
            archive.append_data(&mut header, name, &b"old"[..]).unwrap();
        }
        let mut input = archive.into_inner().unwrap();
        input.rewind().unwrap();
        tar::Archive::new(&input).unpack(&sandbox).unwrap();
        input.rewind().unwrap();
        let at = |name| sandbox.path().join(name);
        fs::write(at("written"), "new").unwrap();
        fs::rename(at("linked/file"), outside.path().join("file")).unwrap();
        fs::remove_dir(at("linked")).unwrap();
        symlink(&outside, at("linked")).unwrap();
        let (output_file, keep) = (Some("folder.tar".into()), vec!["./out".into()]);
        let uri = Uri { output_file, keep, extract: true, ..Uri::default() };
        remove_copies(&uri, &input, &File::open(&sandbox).unwrap().into()).unwrap();
        assert_eq!(names.map(|name| at(name).exists()), [false, false, true, true, true]);
    }
}
