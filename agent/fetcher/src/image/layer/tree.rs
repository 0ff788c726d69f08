//! Writes the entries of a layer into a directory, in the form that an overlay mount with `userxattr` reads.
//!
//! The kernel resolves every path with that directory as its root, and no last component is followed. So no link leads
//! out. Owners and extended attributes are not restored.

use super::sparse::SparseFile;
use crate::image::error::ImageError;
use headroom_linux::{removal::remove_tree, safe_path, xattr};
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat},
    sys::{
        stat::{
            Mode, SFlag, UtimensatFlags, fchmod, fstatat, futimens, mkdirat, mknodat, utimensat,
        },
        time::TimeSpec,
    },
    unistd::{linkat, symlinkat},
};
use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io::{self, Read, Write as _},
    os::{fd::OwnedFd, unix::ffi::OsStrExt as _},
    path::{Component, Path, PathBuf},
};
use tar::{Entry, EntryType};

/// Marks a directory that hides those of lower layers.
pub const OPAQUE: &CStr = c"user.overlay.opaque";
const WHITEOUT: &[u8] = b".wh.";
const OPAQUE_WHITEOUT: &[u8] = b".wh..opq";
const DIRECTORY: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW);

/// What of an entry was left out.
pub(super) enum Omission {
    Device,
    SetuidBit,
}

pub(super) struct Tree {
    root: File,
    /// Each entry in a directory changes its time, so these are set last.
    directory_times: Vec<(PathBuf, TimeSpec)>,
    buffer: Vec<u8>,
}

impl Tree {
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        Ok(Self {
            root: File::open(root)?,
            directory_times: Vec::new(),
            buffer: vec![0; 256 << 10],
        })
    }

    pub(super) fn add(
        &mut self,
        entry: &mut Entry<'_, impl Read>,
    ) -> Result<Option<Omission>, ImageError> {
        let kind = entry.header().entry_type();
        let sparse = SparseFile::of(entry)?;
        let path = match &sparse {
            Some(sparse) => sparse.path.clone(),
            None => entry.path()?.into_owned(),
        };
        let refused = |problem| ImageError::Entry { path: path.clone(), problem };
        if climbs(&path) {
            return Err(refused("leads out of the image"));
        }
        let Some((parent, name)) = split(&path).filter(|_| kind != EntryType::XGlobalHeader) else {
            return Ok(None);
        };
        let dir = self.directory(parent).map_err(|errno| match errno {
            Errno::ENOENT | Errno::ELOOP => refused("is behind a link that leads out of its layer"),
            Errno::ENOTDIR => refused("is below a file"),
            errno => errno.into(),
        })?;
        match name.as_bytes().strip_prefix(WHITEOUT) {
            Some(b"" | b"." | b"..") => return Err(refused("deletes no file")),
            Some(hidden) => return Ok(hide(&dir, hidden).map(|()| None)?),
            None => {}
        }
        let bits = entry.header().mode()?;
        let mode = Mode::from_bits_truncate(bits & 0o1777);
        let time = TimeSpec::new(entry.header().mtime().unwrap_or(0).cast_signed(), 0);
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match kind {
            EntryType::Char | EntryType::Block => return Ok(Some(Omission::Device)),
            EntryType::Directory => {
                // Without privileges, nothing could be unpacked into a read-only directory.
                fchmod(make_directory(&dir, name)?, mode | Mode::S_IRWXU)?;
                self.directory_times.push((path, time));
                return Ok(None);
            }
            EntryType::Link => {
                return match self.link(&target, &dir, name) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        Err(refused("is a hard link that leads out of its layer"))
                    }
                    linked => Ok(linked.map(|()| None)?),
                };
            }
            EntryType::Symlink => replace(&dir, name, || symlinkat(&target, &dir, name))?,
            EntryType::Fifo => {
                replace(&dir, name, || mknodat(&dir, name, SFlag::S_IFIFO, mode, 0))?
            }
            _ => {
                let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL;
                let mut file = File::from(replace(&dir, name, || openat(&dir, name, flags, mode))?);
                if let Some(sparse) = sparse {
                    sparse.write(&mut *entry, &file)?;
                }
                while let length @ 1.. = entry.read(&mut self.buffer)? {
                    file.write_all(&self.buffer[..length])?;
                }
            }
        }
        utimensat(&dir, name, &time, &time, UtimensatFlags::NoFollowSymlink)?;
        Ok((bits & (libc::S_ISUID | libc::S_ISGID) != 0).then_some(Omission::SetuidBit))
    }

    pub(super) fn finish(self) {
        for (path, time) in &self.directory_times {
            // A later entry may have replaced it.
            let _ = self.open_directory(path).and_then(|dir| futimens(dir, time, time));
        }
    }

    fn open_directory(&self, path: &Path) -> Result<OwnedFd, Errno> {
        safe_path::open_in_root(&self.root, &Path::new(".").join(path), OFlag::O_DIRECTORY)
    }

    /// An archive need not list the directories above its entries.
    fn directory(&self, path: &Path) -> Result<OwnedFd, Errno> {
        match (self.open_directory(path), split(path)) {
            (Err(errno @ (Errno::ENOENT | Errno::ENOTDIR)), Some((parent, name))) => {
                let parent = self.directory(parent)?;
                match kind_of(&parent, name) {
                    None | Some(libc::S_IFCHR) => {
                        make_directory(&parent, name).map_err(|it| it.try_into().unwrap_or(errno))
                    }
                    _ => Err(errno),
                }
            }
            (opened, _) => opened,
        }
    }

    fn link(&self, target: &Path, dir: &OwnedFd, name: &OsStr) -> io::Result<()> {
        let (parent, file) = split(target).filter(|_| !climbs(target)).ok_or(Errno::ENOENT)?;
        let parent = self.open_directory(parent)?;
        replace(dir, name, || linkat(&parent, file, dir, name, AtFlags::empty()))
    }
}

fn climbs(path: &Path) -> bool {
    path.components().any(|step| step == Component::ParentDir)
}

fn split(path: &Path) -> Option<(&Path, &OsStr)> {
    path.parent().zip(path.file_name())
}

fn kind_of(dir: &OwnedFd, name: &OsStr) -> Option<libc::mode_t> {
    Some(fstatat(dir, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?.st_mode & libc::S_IFMT)
}

/// Of two entries with one name, the later one counts.
fn replace<T>(dir: &OwnedFd, name: &OsStr, create: impl Fn() -> Result<T, Errno>) -> io::Result<T> {
    match create() {
        Err(Errno::EEXIST) => {
            remove_tree(&safe_path::of(dir).join(name)).and_then(|()| Ok(create()?))
        }
        created => Ok(created?),
    }
}

fn make_directory(dir: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    let before = kind_of(dir, name);
    if before != Some(libc::S_IFDIR) {
        replace(dir, name, || mkdirat(dir, name, Mode::from_bits_truncate(0o755)))?;
    }
    let made = openat(dir, name, DIRECTORY, Mode::empty())?;
    if before.is_some_and(|kind| kind != libc::S_IFDIR) {
        hide(&made, OPAQUE_WHITEOUT)?;
    }
    Ok(made)
}

/// A whiteout hides what lower layers have, and never an entry of its own layer.
fn hide(dir: &OwnedFd, name: &[u8]) -> io::Result<()> {
    if name == OPAQUE_WHITEOUT {
        return xattr::set(&safe_path::of(dir), OPAQUE, "y");
    }
    let name = OsStr::from_bytes(name);
    match kind_of(dir, name) {
        // Since Linux 5.8 anybody may make this one device.
        None => Ok(mknodat(dir, name, SFlag::S_IFCHR, Mode::empty(), 0)?),
        Some(libc::S_IFDIR) => hide(&openat(dir, name, DIRECTORY, Mode::empty())?, OPAQUE_WHITEOUT),
        Some(_) => Ok(()),
    }
}
