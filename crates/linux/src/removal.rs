//! Deletes the directories of tasks.
//!
//! `fs::remove_dir_all` calls itself for each level and holds a descriptor there. So a task could nest
//! directories until the agent has no stack left. This goes one level down at most, and moves deeper
//! directories up.

use crate::priority::in_idle_io_class;
use nix::{
    NixPath,
    dir::Dir,
    errno::Errno,
    fcntl::{AT_FDCWD, AtFlags, OFlag, open, openat, renameat},
    sys::stat::{FchmodatFlags, Mode, fchmod, fchmodat, fstatat},
    unistd::{Gid, Uid, UnlinkatFlags, fchown, unlinkat},
};
use std::{
    ffi::{CStr, CString},
    fs, io,
    os::fd::{AsFd, OwnedFd},
    path::Path,
    thread::sleep,
    time::Duration,
};

const DIRECTORY: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// A paced removal pauses after each batch of entries: 2,000 a second dirty about as many blocks of inodes and
/// directories as the guard always leaves to lent work. Small trees never pause.
const BATCH_ENTRIES: u64 = 200;
const BATCH_PAUSE: Duration = Duration::from_millis(100);

/// The state of one removal.
struct Removal {
    top: OwnedFd,
    /// Directories that were moved to the top.
    moved: u64,
    entries: u64,
    is_paced: bool,
}

/// As [`remove_tree`], slowly and in the idle I/O class, so that the node's services keep their disk.
pub fn remove_tree_gently(path: &Path) -> io::Result<()> {
    in_idle_io_class(|| remove(path, true))
}

/// Deletes a directory with all that is in it. Follows no links.
///
/// # Errors
/// Something in it can't be deleted, or it is not there.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    remove(path, false)
}

fn remove(path: &Path, is_paced: bool) -> io::Result<()> {
    unlock(AT_FDCWD, path);
    let top = match open(path, DIRECTORY, Mode::empty()) {
        Err(Errno::ENOTDIR | Errno::ELOOP) => return fs::remove_file(path),
        opened => opened?,
    };
    let mut removal = Removal { top: top.try_clone()?, moved: 0, entries: 0, is_paced };
    while !removal.is_emptied(&top, Removal::empty_one)? {}
    fs::remove_dir(path)
}

impl Removal {
    /// Calls `empty` with each full directory in `dir`, and deletes all else. Returns whether nothing was there.
    fn is_emptied(
        &mut self,
        dir: &OwnedFd,
        mut empty: impl FnMut(&mut Self, &CStr) -> Result<(), Errno>,
    ) -> Result<bool, Errno> {
        keep_others_out(dir);
        let mut is_empty = true;
        for entry in Dir::from_fd(openat(dir, c".", DIRECTORY, Mode::empty())?)?.iter() {
            let entry = entry?;
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            is_empty = false;
            self.entries += 1;
            if self.is_paced && self.entries.is_multiple_of(BATCH_ENTRIES) {
                sleep(BATCH_PAUSE);
            }
            let removed = match unlinkat(dir, name, UnlinkatFlags::NoRemoveDir) {
                Err(Errno::EISDIR) => unlinkat(dir, name, UnlinkatFlags::RemoveDir),
                removed => removed,
            };
            match removed {
                Err(Errno::ENOTEMPTY | Errno::EEXIST) => {
                    unlock(dir, name);
                    empty(self, name)?;
                }
                Err(Errno::ENOENT) => {}
                removed => removed?,
            }
        }
        Ok(is_empty)
    }

    /// Deletes a full directory of the top, after it has moved the full ones in it to the top.
    fn empty_one(&mut self, name: &CStr) -> Result<(), Errno> {
        let dir = openat(&self.top, name, DIRECTORY, Mode::empty())?;
        while !self.is_emptied(&dir, |removal, inner| removal.move_up(&dir, inner))? {}
        unlinkat(&self.top, name, UnlinkatFlags::RemoveDir)
    }

    fn move_up(&mut self, dir: &OwnedFd, name: &CStr) -> Result<(), Errno> {
        loop {
            self.moved += 1;
            let free = CString::new(format!("moved-{}", self.moved)).unwrap_or_default();
            match renameat(dir, name, &self.top, &*free) {
                // Something else has this name.
                Err(Errno::ENOTEMPTY | Errno::EEXIST | Errno::ENOTDIR) => {}
                renamed => return renamed,
            }
        }
    }
}

/// Only root can empty a read-only directory.
fn unlock(parent: impl AsFd, name: &(impl NixPath + ?Sized)) {
    if !Uid::effective().is_root()
        && let Ok(found) = fstatat(&parent, name, AtFlags::AT_SYMLINK_NOFOLLOW)
        && found.st_mode & libc::S_IFMT == libc::S_IFDIR
        && found.st_mode & libc::S_IRWXU != libc::S_IRWXU
    {
        let _ = fchmodat(&parent, name, Mode::S_IRWXU, FchmodatFlags::FollowSymlink);
    }
}

/// A process that is still there could create files faster than they are deleted.
fn keep_others_out(dir: impl AsFd) {
    if Uid::effective().is_root() {
        let _ = fchown(&dir, Some(Uid::from_raw(0)), Some(Gid::from_raw(0)));
        let _ = fchmod(&dir, Mode::S_IRWXU);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::mkdirat;
    use std::os::unix::fs::symlink;

    /// `fs::remove_dir_all` overflows the stack of a thread.
    #[test]
    fn the_deepest_tree_is_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        let (outside, tree) = (dir.path().join("outside"), dir.path().join("tree"));
        for name in ["outside", "tree", "tree/moved-1", "tree/wide"] {
            fs::create_dir(dir.path().join(name)).expect("a directory");
        }
        for name in ["outside/file", "tree/moved-1/file", "tree/moved-2", "tree/wide/file"] {
            fs::write(dir.path().join(name), "x").expect("a file");
        }
        symlink(&outside, tree.join("wide/link")).expect("a link");
        let mut deepest = open(&tree, DIRECTORY, Mode::empty()).expect("the directory");
        for _ in 0..50_000 {
            mkdirat(&deepest, c"deeper", Mode::S_IRWXU).expect("a directory");
            deepest = openat(&deepest, c"deeper", DIRECTORY, Mode::empty()).expect("a directory");
        }
        remove_tree(&tree).expect("it is deleted");
        assert!(!tree.exists());
        assert!(outside.join("file").exists(), "a link was followed");
        assert_eq!(remove_tree(&tree).expect_err("gone").kind(), io::ErrorKind::NotFound);
    }
}
