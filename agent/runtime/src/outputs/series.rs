//! The files of an output in one directory: `stdout`, `stdout.1` and so on.

use headroom_linux::log_line;
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat, renameat},
    sys::stat::{FileStat, Mode, fchmod, fstat, fstatat},
    unistd::{Gid, Uid, UnlinkatFlags, fchown, linkat, unlinkat},
};
use std::{
    collections::VecDeque,
    fs::File,
    io::{self, Write as _},
    mem,
    os::fd::OwnedFd,
    sync::Arc,
};

/// Who owns the files, and who may read them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Access {
    pub(super) owner: Option<(Uid, Gid)>,
    pub(super) mode: Mode,
}

impl Access {
    fn grant(self, file: &File) -> nix::Result<()> {
        fchmod(file, self.mode)?;
        self.owner.map_or(Ok(()), |(uid, gid)| fchown(file, Some(uid), Some(gid)))
    }
}

/// The files, which this process keeps open: others can rename or replace them at any time. It never
/// opens one by its name, but creates each (O_EXCL).
#[derive(Debug)]
pub(super) struct Series {
    dir: Arc<OwnedFd>,
    name: String,
    access: Access,
    newest: Part,
    /// Newest first.
    older: VecDeque<Part>,
}

/// One file, as this process has written it.
#[derive(Debug)]
struct Part {
    file: File,
    length: u64,
    /// Its modification time after the last write.
    written_at: (i64, i64),
}

impl Series {
    pub(super) fn create(dir: Arc<OwnedFd>, name: String, access: Access) -> io::Result<Series> {
        let newest = Part::create(&dir, &name, access)?;
        Ok(Series { dir, name, access, newest, older: VecDeque::new() })
    }

    pub(super) fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.newest.write(data)
    }

    /// Starts to write the newest file's dirty pages to the disk, and does not wait for that.
    pub(super) fn start_writeback(&self) {
        headroom_linux::file::start_writeback(&self.newest.file);
    }

    /// Whether nobody else has written to the newest file, truncated it or removed it.
    pub(super) fn is_untouched(&self) -> bool {
        fstat(&self.newest.file).is_ok_and(|found| self.newest.is(&found))
    }

    /// Whether all files are where this process has put them, with what it has written.
    pub(super) fn is_whole(&self) -> bool {
        let parts = [&self.newest].into_iter().chain(&self.older);
        self.is_untouched()
            && (0..).zip(parts).all(|(at, part)| {
                let named = fstatat(&self.dir, &*self.name(at), AtFlags::AT_SYMLINK_NOFOLLOW);
                let own = fstat(&part.file);
                named.is_ok_and(|named| {
                    own.is_ok_and(|own| (own.st_dev, own.st_ino) == (named.st_dev, named.st_ino))
                        && named.st_size.unsigned_abs() == part.length
                })
            })
    }

    /// Starts a new file and drops the oldest if there are more than `most`. The size limit holds even
    /// if others rename files.
    pub(super) fn rotate(&mut self, most: usize) {
        let temporary = format!(".{}.new", self.name);
        let _ = unlinkat(&self.dir, temporary.as_str(), UnlinkatFlags::NoRemoveDir);
        match Part::create(&self.dir, &temporary, self.access) {
            Ok(new) => {
                self.rename_all(&temporary, most);
                self.older.push_front(mem::replace(&mut self.newest, new));
            }
            Err(error) => {
                log_line!("truncating {}, because no new file can be created: {error}", self.name);
                self.newest.truncate();
            }
        }
        while self.older.len() >= most {
            // Truncate the file, because a link or a reader could keep its space.
            let _ = self.older.pop_back().map(|mut oldest| oldest.truncate());
        }
    }

    /// `stdout.1` becomes `stdout.2`, `stdout` becomes `stdout.1`, the new file becomes `stdout`.
    fn rename_all(&self, new: &str, most: usize) {
        let rename = |from: &str, to: &str| {
            match renameat(&self.dir, from, &self.dir, to) {
                // The task has removed the file.
                Ok(()) | Err(Errno::ENOENT) => {}
                Err(error) => log_line!("cannot rename {from} to {to}: {error}"),
            }
        };
        for at in (1..most).rev() {
            rename(&self.name(at - 1), &self.name(at));
        }
        rename(new, &self.name);
    }

    /// Gives all files names in another directory, or none if one of those is taken. Only for a series whose own
    /// directory no task can reach.
    pub(super) fn link(&self, dir: &OwnedFd, name: &str, access: Access) -> nix::Result<()> {
        let parts = [&self.newest].into_iter().chain(&self.older);
        for (at, part) in parts.enumerate() {
            let linked = access.grant(&part.file).and_then(|()| {
                linkat(&self.dir, &*self.name(at), dir, &*numbered(name, at), AtFlags::empty())
            });
            if linked.is_err() {
                for earlier in 0..at {
                    let _ = unlinkat(dir, &*numbered(name, earlier), UnlinkatFlags::NoRemoveDir);
                }
                return linked;
            }
        }
        Ok(())
    }

    /// Removes all files, whoever has renamed them meanwhile.
    pub(super) fn remove(&self) {
        for at in 0..=self.older.len() {
            let _ = unlinkat(&self.dir, &*self.name(at), UnlinkatFlags::NoRemoveDir);
        }
    }

    fn name(&self, at: usize) -> String {
        numbered(&self.name, at)
    }
}

/// The name of an output's newest file, or of the one that was the newest `at` rotations ago.
pub fn numbered(name: &str, at: usize) -> String {
    if at == 0 { name.to_owned() } else { format!("{name}.{at}") }
}

impl Part {
    fn create(dir: &OwnedFd, name: &str, access: Access) -> io::Result<Part> {
        let flags = OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_EXCL;
        let made = openat(dir, name, flags | OFlag::O_CLOEXEC, access.mode)?;
        if let Some((uid, gid)) = access.owner {
            fchown(&made, Some(uid), Some(gid))?;
        }
        let written_at = modified(&fstat(&made)?);
        Ok(Part { file: made.into(), length: 0, written_at })
    }

    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let written = self.file.write(data)?;
        self.length += written as u64;
        self.written_at = modified(&fstat(&self.file)?);
        Ok(written)
    }

    fn truncate(&mut self) {
        let _ = self.file.set_len(0);
        self.length = 0;
        self.written_at = fstat(&self.file).map_or((0, 0), |found| modified(&found));
    }

    fn is(&self, found: &FileStat) -> bool {
        found.st_nlink > 0
            && found.st_size.unsigned_abs() == self.length
            && modified(found) == self.written_at
    }
}

fn modified(found: &FileStat) -> (i64, i64) {
    (found.st_mtime, found.st_mtime_nsec)
}
