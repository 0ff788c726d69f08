//! Hands the unchanged input files of a task that has exited to the next one, which then need not unpack them.
//!
//! Files move, and no two tasks ever share one. So a task has ordinary files on the node's own file system, which
//! `cp`, the disk guard and an agent without root handle as any others. The unit is an entry of the sandbox itself, a
//! file or a whole directory: if anything in it has changed, it stays, and the next task unpacks it again.
//!
//! Within a batch, the directory itself becomes the next sandbox if that moves fewer files.
//!
//! A change shows in a file's ctime, which no task can set. Everything in a sandbox is opened by descriptor and
//! without links.
//!
//! | what fails | what follows |
//! |---|---|
//! | a rename | the entry is unpacked as usual |
//! | the supervisor | its spare copy goes with the container's state files |
//! | the node's power | the boot is part of the key, so no copy is used that may not have reached the disk |

use headroom_linux::{
    removal::{remove_tree, remove_tree_gently},
    xattr,
};
use nix::{
    dir::Dir,
    fcntl::{AT_FDCWD, AtFlags, OFlag, RenameFlags, renameat2},
    sys::{
        stat::{FileStat, Mode, fstatat},
        statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs},
    },
    unistd::{UnlinkatFlags, linkat, unlinkat},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    ffi::{CStr, CString},
    fs::{self, DirBuilder, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::fs::{DirBuilderExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    time::Duration,
};

/// A copy that no task has taken for so long is deleted.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Each level holds a descriptor. A deeper directory is unpacked for each task.
const MAX_DEPTH: usize = 64;
/// In a copy's directory: its entries, and their list.
const FILES: &str = "files";
const MANIFEST: &str = "manifest.json";
const EXPIRED: &str = "expired";
const DIRECTORY: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// Names with their inodes.
type Listing = BTreeSet<(CString, u64)>;

/// The input files in one task's sandbox.
#[derive(Debug)]
pub(crate) struct Spare {
    sandbox: OwnedFd,
    /// Where copies wait for a task. Only the agent's user can enter it, and the next one.
    pool: PathBuf,
    /// The directory of this copy while the task has its entries.
    held: PathBuf,
    /// Equal for tasks that get the same files.
    key: String,
    /// All that the input files put into the sandbox. Empty: not known yet.
    entries: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    name: String,
    /// `None`: it is not in the copy.
    content: Option<Content>,
    /// The entry's own [`signature`] where it is now. A rename changes that.
    #[serde(default)]
    own: Option<u64>,
}

/// Of everything below an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    files: u64,
    /// The sum of their signatures.
    sum: u64,
}

impl Spare {
    /// Moves a waiting copy into the sandbox, if there is one. `None`: the file system may not record every change,
    /// as a tmpfs misses writes through `mmap`.
    pub(crate) fn take(
        sandbox: OwnedFd,
        pool: PathBuf,
        held: PathBuf,
        key: String,
    ) -> Option<Self> {
        let kind = fstatfs(&sandbox).ok()?.filesystem_type();
        if ![EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC].contains(&kind) {
            return None;
        }
        let mut spare = Self { sandbox, pool, held, key, entries: Vec::new() };
        let waiting = fs::read_dir(&spare.pool).into_iter().flatten().flatten();
        let mut waiting =
            waiting.filter(|it| it.file_name().to_string_lossy().starts_with(&spare.key));
        // Of several supervisors, one succeeds.
        if waiting.any(|copy| fs::rename(copy.path(), &spare.held).is_ok()) {
            spare.entries = spare.move_in().unwrap_or_default();
        }
        Some(spare)
    }

    fn move_in(&self) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = serde_json::from_slice(&fs::read(self.held.join(MANIFEST))?)?;
        let files = File::open(self.held.join(FILES))?;
        for entry in &mut entries {
            entry.move_if_unchanged(&files, &self.sandbox);
        }
        Ok(entries)
    }

    /// Whether nothing has to be fetched.
    pub(crate) fn is_complete(&self) -> bool {
        !self.entries.is_empty() && self.entries.iter().all(|entry| entry.content.is_some())
    }

    /// The entries that the sandbox has already.
    pub(crate) fn present(&self) -> BTreeSet<String> {
        let present = self.entries.iter().filter(|entry| entry.content.is_some());
        present.map(|entry| entry.name.clone()).collect()
    }

    /// What the sandbox has now.
    pub(crate) fn listing(&self) -> Option<Listing> {
        list(&self.sandbox)
    }

    /// Records the entries that were fetched since `before`. `is_result`: whether the task's results may be in one.
    pub(crate) fn with_fetched(
        mut self,
        before: &Listing,
        is_result: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        self.entries.retain(|entry| entry.content.is_some());
        for (name, _) in list(&self.sandbox)?.difference(before) {
            let text = name.to_str().ok()?;
            let own = own_signature(&self.sandbox, text);
            let content =
                (!is_result(text)).then(|| content_of(&self.sandbox, name, u64::MAX)).flatten();
            self.entries.push(Entry { name: text.to_owned(), content, own });
        }
        Some(self)
    }

    /// Moves what is unchanged into the pool, after the task's last process. Returns whether that was everything.
    pub(crate) fn give_back(mut self, id: &str) -> io::Result<bool> {
        // What a failed rename has left would block the name.
        if fs::remove_dir(self.held.join(FILES)).is_err() && self.held.exists() {
            remove_tree(&self.held)?;
        }
        DirBuilder::new().recursive(true).mode(0o700).create(self.held.join(FILES))?;
        let files = File::open(self.held.join(FILES))?;
        let mut entries = std::mem::take(&mut self.entries);
        for entry in &mut entries {
            entry.move_if_unchanged(&self.sandbox, &files);
        }
        let moved = entries.iter().filter(|entry| entry.content.is_some()).count();
        if moved > 0 {
            // ext4 writes a file back at once that was truncated and written again.
            let _ = fs::remove_file(self.held.join(MANIFEST));
            fs::write(self.held.join(MANIFEST), serde_json::to_vec(&entries)?)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&self.pool)?;
            fs::rename(&self.held, self.pool.join(format!("{}.{id}", self.key)))?;
        } else {
            remove_tree(&self.held)?;
        }
        Ok(moved == entries.len())
    }

    /// After the task's last process: gives its directory, at `own`, the place of the empty one at `next`, and that one
    /// all but the input files. Each of these other files stays at its path all the time. `None`: use
    /// [`Self::give_back`].
    pub(crate) fn exchange(&self, own: &Path, next: &Path) -> Option<()> {
        let inputs: BTreeSet<_> = self.entries.iter().map(|entry| entry.name.as_bytes()).collect();
        let mut others: Vec<_> = list(&self.sandbox)?.into_iter().map(|(name, _)| name).collect();
        others.retain(|name| !inputs.contains(name.to_bytes()) && name != c"." && name != c"..");
        let empty = File::open(next).ok()?;
        let is_worth_it = others.len() < inputs.len()
            && attributes(own)? == attributes(next)?
            && self.entries.iter().all(|entry| entry.is_unchanged(&self.sandbox));
        is_worth_it.then_some(())?;
        // This fails for a directory.
        let link =
            |name: &CString| linkat(&self.sandbox, &**name, &empty, &**name, AtFlags::empty());
        let exchanged = others
            .iter()
            .try_for_each(link)
            .and_then(|()| renameat2(AT_FDCWD, own, AT_FDCWD, next, RenameFlags::RENAME_EXCHANGE));
        let at_next = if exchanged.is_ok() { self.sandbox.as_fd() } else { empty.as_fd() };
        for name in &others {
            let _ = unlinkat(at_next, &**name, UnlinkatFlags::NoRemoveDir);
        }
        exchanged.ok()
    }
}

impl Entry {
    fn is_unchanged(&self, dir: impl AsFd) -> bool {
        let (Some(content), Ok(c_name)) = (self.content, CString::new(self.name.as_str())) else {
            return false;
        };
        self.own.is_some()
            && self.own == own_signature(&dir, &self.name)
            && content_of(&dir, &c_name, content.files) == Some(content)
    }

    fn move_if_unchanged(&mut self, from: impl AsFd, to: impl AsFd) {
        if self.is_unchanged(&from) && rename(&from, &self.name, &to) {
            self.own = own_signature(&to, &self.name);
        } else {
            self.content = None;
            self.own = None;
        }
    }
}

fn own_signature(dir: impl AsFd, name: &str) -> Option<u64> {
    signature(c"", &fstatat(dir, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?)
}

fn rename(from: impl AsFd, name: &str, to: impl AsFd) -> bool {
    renameat2(from, name, to, name, RenameFlags::RENAME_NOREPLACE).is_ok()
}

/// What a task can change of its sandbox itself. Access control lists are extended attributes.
fn attributes(dir: &Path) -> Option<(u32, u32, u32, usize)> {
    let found = fs::symlink_metadata(dir).ok()?;
    Some((found.mode(), found.uid(), found.gid(), xattr::names_bytes(dir).ok()?))
}

fn list(dir: &OwnedFd) -> Option<Listing> {
    let entries = Dir::openat(dir, c".", DIRECTORY, Mode::empty()).ok()?.into_iter();
    entries.map(|entry| entry.ok().map(|it| (it.file_name().to_owned(), it.ino()))).collect()
}

/// `None`: it cannot be read, it cannot be handed on, or it has more than `max_files`.
fn content_of(dir: impl AsFd, name: &CStr, max_files: u64) -> Option<Content> {
    let mut content = Content::default();
    match Dir::openat(dir, name, DIRECTORY, Mode::empty()) {
        Ok(inner) => content.add(inner, MAX_DEPTH, max_files)?,
        Err(nix::Error::ENOTDIR | nix::Error::ELOOP) => {}
        Err(_) => return None,
    }
    Some(content)
}

impl Content {
    fn add(&mut self, dir: Dir, levels_left: usize, max_files: u64) -> Option<()> {
        let fd = dir.as_fd().try_clone_to_owned().ok()?;
        for entry in dir {
            let entry = entry.ok()?;
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            let found = fstatat(&fd, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
            self.sum = self.sum.wrapping_add(signature(name, &found)?);
            self.files = Some(self.files + 1).filter(|files| *files <= max_files)?;
            if is_dir(&found) {
                let inner = Dir::openat(&fd, name, DIRECTORY, Mode::empty()).ok()?;
                self.add(inner, levels_left.checked_sub(1)?, max_files)?;
            }
        }
        Some(())
    }
}

const fn is_dir(found: &FileStat) -> bool {
    found.st_mode & libc::S_IFMT == libc::S_IFDIR
}

/// Differs after any change. `None`: the file has another name, which may stay behind.
fn signature(name: &CStr, it: &FileStat) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    (name, it.st_ino, it.st_mode, it.st_uid, it.st_gid, it.st_size).hash(&mut hasher);
    (it.st_mtime, it.st_mtime_nsec, it.st_ctime, it.st_ctime_nsec).hash(&mut hasher);
    (is_dir(it) || it.st_nlink == 1).then(|| hasher.finish())
}

/// Deletes the copies that have waited for longer than [`KEPT_FOR`].
pub(crate) fn trim(pool: &Path) {
    let expired = pool.join(EXPIRED);
    let _ = remove_tree_gently(&expired);
    for copy in fs::read_dir(pool).into_iter().flatten().flatten() {
        let age =
            copy.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok());
        // No supervisor may take half of one.
        if age.is_none_or(|age| age > KEPT_FOR) && fs::rename(copy.path(), &expired).is_ok() {
            let _ = remove_tree_gently(&expired);
        }
    }
}
