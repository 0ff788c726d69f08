//! Removes the unchanged copies of input files from the sandbox of a task that has exited. Otherwise a thousand
//! tasks would leave a thousand copies of their folder.
//!
//! This runs as the agent's user, so every path is resolved beneath the sandbox.

use super::{Uri, archive::Kind};
use crate::thinned;
use headroom_archive::{Modified, content};
use headroom_linux::safe_path;
use nix::{
    fcntl::{AtFlags, OFlag, readlinkat},
    sys::stat::{SFlag, fstatat},
    unistd::{UnlinkatFlags, unlinkat},
};
use std::{
    collections::HashMap,
    fs::File,
    io,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Component, Path, PathBuf},
};

/// The first time that ZIP files can hold.
const DEFAULT_TIME_NS: u64 = 315_619_200 * 1_000_000_000;

/// The modification time of the copy of a single file. A temporary one needs a known time, by which a change shows.
pub(super) fn time_of_copy_ns(uri: &Uri) -> Option<u64> {
    uri.modified_ns.or(uri.temporary.then_some(DEFAULT_TIME_NS))
}

/// `input`: the cached file of `uri`.
///
/// # Errors
/// `input` cannot be read.
pub fn remove_copies(uri: &Uri, input: &File, sandbox: &OwnedFd) -> io::Result<()> {
    let name = uri.file_name().map_err(io::Error::other)?;
    match uri.archive_kind(&name) {
        None => {
            if let Some(time) = time_of_copy_ns(uri).map(Modified::from_ns)
                && let Some(copy) = Candidate::open(uri, sandbox, Path::new(&name), time)
                && content::is_equal(&copy.file, input)?
            {
                copy.remove();
            }
        }
        Some(Kind::Tar) => {
            // By path. A hard link is unchanged if it still leads to the file of its first name.
            let mut inodes = HashMap::new();
            for entry in tar::Archive::new(input).entries_with_seek()? {
                let mut entry = entry?;
                let path = entry.path()?.into_owned();
                // Unpacking makes 1 of 0.
                let time = Modified::of_entry(&mut entry)?.unwrap_or(Modified::new(1, 0));
                let Some(copy) = Candidate::open(uri, sandbox, &path, time) else { continue };
                let inode = copy.file.metadata()?.ino();
                let is_unchanged = match entry.link_name()?.map(|first| first.into_owned()) {
                    Some(first) => inodes.get(&first) == Some(&inode),
                    None => content::is_equal(&copy.file, &mut entry)?,
                };
                if is_unchanged {
                    copy.remove();
                    inodes.insert(path, inode);
                }
            }
        }
        Some(_) => {}
    }
    Ok(())
}

/// Removes the unchanged symbolic links of an input that `is_matched`, unless they lead to a directory, in which a
/// result may be.
///
/// # Errors
/// `input` cannot be read.
pub fn remove_links(
    uri: &Uri,
    input: &File,
    sandbox: &OwnedFd,
    is_matched: impl Fn(&Path) -> bool,
) -> io::Result<()> {
    let name = uri.file_name().map_err(io::Error::other)?;
    if !matches!(uri.archive_kind(&name), Some(Kind::Tar)) {
        return Ok(());
    }
    let open_dir = |path: &Path| safe_path::open(sandbox, path, OFlag::O_PATH | OFlag::O_DIRECTORY);
    for entry in tar::Archive::new(input).entries_with_seek()? {
        let entry = entry?;
        let path: PathBuf =
            entry.path()?.components().filter(|it| *it != Component::CurDir).collect();
        if entry.header().entry_type().is_symlink()
            && is_matched(&path)
            && !uri.keeps(&path)
            && let (Some(parent), Some(name)) = (path.parent(), path.file_name())
            && let Ok(parent) = open_dir(&Path::new(".").join(parent))
            && let Ok(target) = readlinkat(&parent, name)
            && entry.link_name()?.is_some_and(|sent| sent == Path::new(&target))
            && !fstatat(&parent, name, AtFlags::empty())
                .is_ok_and(|it| it.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFDIR.bits())
        {
            let _ = unlinkat(&parent, name, UnlinkatFlags::NoRemoveDir);
        }
    }
    Ok(())
}

/// A file with more holes goes with its sandbox: comparing would read them all, and removing them frees nothing.
const MAX_HOLE_BYTES: i64 = 4 << 30;

/// A file that still has the modification time of an input. After `mv` or `cp -p`, so has one with other content.
struct Candidate {
    parent: OwnedFd,
    name: PathBuf,
    file: File,
    /// Whether `parent` is the sandbox itself.
    is_at_top: bool,
}

impl Candidate {
    fn open(uri: &Uri, sandbox: &OwnedFd, path: &Path, time: Modified) -> Option<Self> {
        let path: PathBuf = path.components().filter(|it| *it != Component::CurDir).collect();
        if uri.keeps(&path) {
            return None;
        }
        let name = PathBuf::from(path.file_name()?);
        let parent = Path::new(".").join(path.parent()?);
        let parent = safe_path::open(sandbox, &parent, OFlag::O_PATH | OFlag::O_DIRECTORY).ok()?;
        let found = fstatat(&parent, &name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
        if found.st_mode & SFlag::S_IFMT.bits() != SFlag::S_IFREG.bits()
            || Modified::new(found.st_mtime, found.st_mtime_nsec) != time
            || found.st_size - found.st_blocks * 512 > MAX_HOLE_BYTES
        {
            return None;
        }
        let file = File::from(
            safe_path::open(&parent, &name, OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).ok()?,
        );
        (file.metadata().ok()?.ino() == found.st_ino).then_some(Self {
            parent,
            name,
            file,
            is_at_top: path.iter().count() == 1,
        })
    }

    /// What cannot be removed goes with the sandbox.
    fn remove(self) {
        let remove = || Ok(unlinkat(&self.parent, &self.name, UnlinkatFlags::NoRemoveDir)?);
        let _ = if self.is_at_top { remove() } else { thinned::remove_from(&self.parent, remove) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        io::Seek as _,
        os::unix::fs::symlink,
        time::{Duration, SystemTime},
    };

    #[test]
    fn only_unchanged_copies_inside_the_sandbox_go() {
        let (sandbox, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let names = ["same", "data/same", "written", "out/result", "linked/file", "backdated"];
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
        fs::write(at("backdated"), "new").unwrap();
        let unpacked_at = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        File::open(at("backdated")).unwrap().set_modified(unpacked_at).unwrap();
        fs::rename(at("linked/file"), outside.path().join("file")).unwrap();
        fs::remove_dir(at("linked")).unwrap();
        symlink(&outside, at("linked")).unwrap();
        let (output_file, keep) = (Some("folder.tar".into()), vec!["./out".into()]);
        let uri = Uri { output_file, keep, extract: true, ..Uri::default() };
        remove_copies(&uri, &input, &File::open(&sandbox).unwrap().into()).unwrap();
        assert_eq!(names.map(|name| at(name).exists()), [false, false, true, true, true, true]);
    }
}
