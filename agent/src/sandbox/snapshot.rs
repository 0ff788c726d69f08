//! A result or checkpoint in a sandbox, as a tar archive. The same files give the same archive.
//!
//! Root reads what a task can change at any time, so all is opened below the sandbox and checked when it is open.

use crate::sys::{reader_at::ReaderAt, safe_path};
use globset::{Glob, GlobBuilder, GlobSet};
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{OFlag, openat, readlinkat},
    sys::stat::{FileStat, Mode, SFlag, fstat},
};
use std::{
    ffi::OsStr,
    fs::File,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, Read as _, Write},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Component, Path, PathBuf},
    time::{Duration, SystemTime},
};
use tar::{EntryType, Header};
use thiserror::Error;

const WILDCARDS: [char; 3] = ['*', '?', '['];
const MAX_SNAPSHOT_FILES: usize = 100_000;
/// A glob is compared with at most so many paths.
const MAX_SEARCHED: usize = 1_000_000;
const MAX_DEPTH: usize = 256;
const BLOCK_BYTES: u64 = 512;

#[derive(Debug, Error)]
pub(crate) enum SnapshotError {
    #[error("{} is a link that leads out of {}", .0.display(), .1)]
    Link(PathBuf, &'static str),
    #[error("{} belongs to another user than the task's, and is not readable for all", .0.display())]
    Foreign(PathBuf),
    #[error("{} is not a directory", .0.display())]
    NoDirectory(PathBuf),
    #[error(
        "it has more than {MAX_SNAPSHOT_FILES} files, or more than {MAX_DEPTH} levels of directories"
    )]
    TooMany,
    #[error("{} is still being written", .0.display())]
    Busy(PathBuf),
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
}

impl SnapshotError {
    pub(crate) const fn is_temporary(&self) -> bool {
        matches!(self, Self::Busy(_) | Self::Read(..))
    }
}

fn unreadable(path: &Path) -> impl Fn(Errno) -> SnapshotError {
    move |errno| SnapshotError::Read(path.to_owned(), errno.into())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Result,
    /// The files of a running task stay open, so that it can replace them while they are sent.
    Checkpoint {
        is_running: bool,
    },
}

#[derive(Debug)]
enum Content {
    Directory,
    Link(PathBuf),
    File(Option<File>),
}

#[derive(Debug)]
struct Entry {
    /// Relative to the sandbox.
    path: PathBuf,
    stat: FileStat,
    content: Content,
}

#[derive(Debug)]
pub(crate) struct Snapshot {
    sandbox: OwnedFd,
    entries: Vec<Entry>,
}

/// What tells one state of a file from another.
const fn state(stat: &FileStat) -> (u64, i64, i64, i64) {
    (stat.st_ino, stat.st_size, stat.st_mtime, stat.st_mtime_nsec)
}

/// Headroom's own files match no pattern.
#[must_use]
pub fn matches(set: &GlobSet, path: &Path) -> bool {
    !path.as_os_str().is_empty()
        && set.is_match(path)
        && !path.iter().any(|step| step.as_encoded_bytes().starts_with(b".headroom-"))
}

/// The directory before the first wildcard of `path`, and what `glob` matches. As in a shell, a name such as `a[1]`
/// also stands for itself. `None`: it is no valid glob.
#[must_use]
pub fn pattern(path: &str, glob: &str) -> Option<(PathBuf, GlobSet)> {
    let glob = GlobBuilder::new(glob).literal_separator(true).build().ok()?;
    let set =
        GlobSet::builder().add(glob).add(Glob::new(&globset::escape(path)).ok()?).build().ok()?;
    let is_plain = |step: &&OsStr| !step.to_string_lossy().contains(WILDCARDS);
    Some((Path::new(path).iter().take_while(is_plain).collect(), set))
}

/// Whether a link at `path` stays below `root`, wherever that is unpacked. After a name, `..` could be of another link.
fn stays_below(root: &Path, path: &Path, target: &Path) -> bool {
    let ups = target.components().take_while(|step| *step == Component::ParentDir).count();
    let is_plain = |step| matches!(step, Component::Normal(_) | Component::CurDir);
    ups < path.components().count() - root.components().count()
        && target.components().skip(ups).all(is_plain)
}

/// The kernel grants no read lease on a file that is open for writing (fcntl(2)). The process must ignore SIGIO.
fn is_open_for_writing(file: &File) -> bool {
    let lease = |kind: libc::c_int| {
        // SAFETY: takes numbers only.
        Errno::result(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, kind) })
    };
    lease(libc::F_RDLCK).and_then(|_| lease(libc::F_UNLCK)) == Err(Errno::EAGAIN)
}

struct Walk<'a> {
    sandbox: &'a OwnedFd,
    root: &'a Path,
    purpose: Purpose,
    /// Below so many steps, nothing matches.
    glob_depth: usize,
    searched: usize,
    entries: Vec<Entry>,
}

impl Walk<'_> {
    /// `glob`: what has to match, unless a directory above has.
    fn add(
        &mut self,
        found: &OwnedFd,
        path: &Path,
        glob: Option<&GlobSet>,
    ) -> Result<(), SnapshotError> {
        let stat = fstat(found).map_err(unreadable(path))?;
        let (kind, depth) =
            (SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT, path.iter().count());
        let glob = glob.filter(|set| kind == SFlag::S_IFLNK || !matches(set, path));
        let is_shown = safe_path::is_shown(self.sandbox, &stat);
        self.searched += 1;
        if self.searched > MAX_SEARCHED
            || self.entries.len() >= MAX_SNAPSHOT_FILES
            || depth > MAX_DEPTH
        {
            return Err(SnapshotError::TooMany);
        }
        match glob {
            Some(_) if depth >= self.glob_depth || !is_shown => return Ok(()),
            Some(_) => {}
            None if !is_shown => return Err(SnapshotError::Foreign(path.to_owned())),
            None => {
                let content = self.content(found, path, kind)?;
                self.entries.extend(content.map(|content| Entry {
                    path: path.to_owned(),
                    stat,
                    content,
                }));
            }
        }
        if kind == SFlag::S_IFDIR { self.add_children(found, path, glob) } else { Ok(()) }
    }

    fn add_children(
        &mut self,
        dir: &OwnedFd,
        path: &Path,
        glob: Option<&GlobSet>,
    ) -> Result<(), SnapshotError> {
        let listing = safe_path::read(dir).and_then(Dir::from_fd).map_err(unreadable(path))?;
        let names = listing
            .into_iter()
            .map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned()));
        let mut names: Vec<_> =
            names.take(MAX_SEARCHED + 3).collect::<Result<_, _>>().map_err(unreadable(path))?;
        names.sort_unstable();
        for name in names.iter().filter(|name| *name != "." && *name != "..") {
            let path = path.join(name);
            match openat(
                dir,
                &**name,
                OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC,
                Mode::empty(),
            ) {
                Err(Errno::ENOENT) => return Err(SnapshotError::Busy(path)),
                found => self.add(&found.map_err(unreadable(&path))?, &path, glob)?,
            }
        }
        Ok(())
    }

    /// `None`: it is a socket, a pipe or a device.
    fn content(
        &self,
        found: &OwnedFd,
        path: &Path,
        kind: SFlag,
    ) -> Result<Option<Content>, SnapshotError> {
        Ok(Some(match kind {
            SFlag::S_IFDIR => Content::Directory,
            SFlag::S_IFLNK => {
                let target = PathBuf::from(readlinkat(found, "").map_err(unreadable(path))?);
                if self.purpose != Purpose::Result && !stays_below(self.root, path, &target) {
                    return Err(SnapshotError::Link(path.to_owned(), "the checkpoint directory"));
                }
                Content::Link(target)
            }
            SFlag::S_IFREG if self.purpose == (Purpose::Checkpoint { is_running: true }) => {
                let file = File::from(safe_path::read(found).map_err(unreadable(path))?);
                if is_open_for_writing(&file) {
                    return Err(SnapshotError::Busy(path.to_owned()));
                }
                Content::File(Some(file))
            }
            SFlag::S_IFREG => Content::File(None),
            _ => return Ok(None),
        }))
    }
}

impl Snapshot {
    /// Lists what is at `path`, or what `glob` matches unless that is empty.
    pub(crate) fn take(
        sandbox: &OwnedFd,
        (path, glob): (&str, &str),
        purpose: Purpose,
    ) -> Result<Self, SnapshotError> {
        let pattern =
            Some(glob).filter(|glob| !glob.is_empty()).and_then(|glob| pattern(path, glob));
        let root = pattern.as_ref().map_or(Path::new(path), |(base, _)| base);
        let glob_depth =
            if glob.contains("**") { usize::MAX } else { Path::new(glob).iter().count() };
        let mut walk =
            Walk { sandbox, root, purpose, glob_depth, searched: 0, entries: Vec::new() };
        let flags = if purpose == Purpose::Result {
            OFlag::O_PATH
        } else {
            OFlag::O_PATH | OFlag::O_DIRECTORY
        };
        match safe_path::open(sandbox, &Path::new(".").join(root), flags) {
            Ok(found) => walk.add(&found, root, pattern.as_ref().map(|(_, set)| set))?,
            Err(Errno::ENOTDIR) if purpose != Purpose::Result => {
                return Err(SnapshotError::NoDirectory(root.to_owned()));
            }
            Err(Errno::ENOENT | Errno::ENOTDIR) => {}
            Err(Errno::EXDEV | Errno::ELOOP) => {
                return Err(SnapshotError::Link(root.to_owned(), "the sandbox"));
            }
            Err(errno) => return Err(unreadable(root)(errno)),
        }
        let mut entries = walk.entries;
        if purpose != Purpose::Result && entries.len() == 1 {
            entries.clear();
        }
        let sandbox =
            sandbox.try_clone().map_err(|error| SnapshotError::Read(root.to_owned(), error))?;
        Ok(Self { sandbox, entries })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// A number that changes with the files, and is not 0.
    pub(crate) fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.entries.iter().for_each(|entry| (&entry.path, state(&entry.stat)).hash(&mut hasher));
        hasher.finish().max(1)
    }

    /// The time since anything has changed.
    pub(crate) fn age(&self) -> Duration {
        let changed = |it: &Entry| {
            Duration::new(it.stat.st_ctime.unsigned_abs(), it.stat.st_ctime_nsec as u32)
        };
        let newest = self.entries.iter().map(changed).max().unwrap_or_default();
        (SystemTime::UNIX_EPOCH + newest).elapsed().unwrap_or_default()
    }

    /// The archive has at least this size.
    pub(crate) fn least_bytes(&self) -> u64 {
        let files = self.entries.iter().filter(|entry| matches!(entry.content, Content::File(_)));
        files
            .map(|file| file.stat.st_size.unsigned_abs())
            .fold(0, |sum, bytes| sum.saturating_add(bytes + BLOCK_BYTES))
    }

    /// Writes the archive. It fails if a file is not as it was listed.
    pub(crate) fn pack(&self, to: impl Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(to);
        for entry @ Entry { path, stat, content } in &self.entries {
            let mut header = Header::new_gnu();
            header.set_mode(stat.st_mode & 0o777);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(0);
            header.set_mtime(1);
            match content {
                Content::Directory => {
                    header.set_entry_type(EntryType::Directory);
                    archive.append_data(&mut header, path, io::empty())?;
                }
                Content::Link(target) => {
                    header.set_entry_type(EntryType::Symlink);
                    archive.append_link(&mut header, path, target)?;
                }
                Content::File(held) => {
                    let file = held.as_ref().map_or_else(|| self.open(entry), File::try_clone)?;
                    header.set_size(stat.st_size.unsigned_abs());
                    header.set_mtime(stat.st_mtime.max(1).unsigned_abs());
                    let data = ReaderAt(&file, 0).take(stat.st_size.unsigned_abs());
                    archive.append_data(
                        &mut header,
                        path,
                        io::BufReader::with_capacity(1 << 17, data),
                    )?;
                    check_unchanged(entry, &fstat(&file)?)?;
                }
            }
        }
        archive.finish()
    }

    fn open(&self, entry: &Entry) -> io::Result<File> {
        let found = safe_path::open(&self.sandbox, &entry.path, OFlag::O_PATH)?;
        check_unchanged(entry, &fstat(&found)?)?;
        Ok(safe_path::read(&found)?.into())
    }
}

fn check_unchanged(entry: &Entry, now: &FileStat) -> io::Result<()> {
    let identity = |stat: &FileStat| (stat.st_dev, stat.st_uid, stat.st_mode, state(stat));
    if identity(now) == identity(&entry.stat) {
        Ok(())
    } else {
        Err(io::Error::other(SnapshotError::Busy(entry.path.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    const RUNNING: Purpose = Purpose::Checkpoint { is_running: true };

    fn sandbox(files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| dir.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "old").unwrap();
        }
        dir
    }

    fn take(
        dir: &tempfile::TempDir,
        path: &str,
        purpose: Purpose,
    ) -> Result<Snapshot, SnapshotError> {
        let glob = if path.contains(WILDCARDS) { path } else { "" };
        Snapshot::take(&File::open(dir).unwrap().into(), (path, glob), purpose)
    }

    fn packed(snapshot: &Snapshot) -> io::Result<Vec<String>> {
        let mut bytes = Vec::new();
        snapshot.pack(&mut bytes)?;
        let line = |entry: io::Result<tar::Entry<'_, _>>| {
            let entry = entry?;
            let path = entry.path()?.display().to_string();
            Ok(format!("{path} {}", io::read_to_string(entry)?))
        };
        tar::Archive::new(&bytes[..]).entries()?.map(line).collect()
    }

    #[test]
    fn a_glob_takes_what_matches_and_all_below_it() {
        let dir = sandbox(&["a.csv", "b.txt", "deep/c.csv", "d.csv/e", ".headroom-x.csv"]);
        let names = |glob| packed(&take(&dir, glob, Purpose::Result).unwrap()).unwrap();
        assert_eq!(names("*.csv"), ["a.csv old", "d.csv ", "d.csv/e old"]);
        assert_eq!(names("**/c.*"), ["deep/c.csv old"]);
        assert!(names("none").is_empty() && names("none/*").is_empty());
    }

    #[test]
    fn links_out_of_a_checkpoint_are_refused() {
        for (target, is_taken) in
            [("../model", true), ("../../x", false), ("/etc/passwd", false), ("a/../..", false)]
        {
            let dir = sandbox(&["state/model", "state/sub/a"]);
            symlink(target, dir.path().join("state/sub/link")).unwrap();
            assert_eq!(take(&dir, "state", RUNNING).is_ok(), is_taken, "{target}");
        }
        let dir = sandbox(&[]);
        symlink("/etc", dir.path().join("state")).unwrap();
        assert!(matches!(take(&dir, "state", Purpose::Result), Err(SnapshotError::Link(..))));
    }

    #[test]
    fn a_checkpoint_may_be_replaced_while_it_is_sent_but_not_rewritten() {
        let dir = sandbox(&["state/model", "new"]);
        let model = dir.path().join("state/model");
        let writer = File::options().append(true).open(&model).unwrap();
        assert!(matches!(take(&dir, "state", RUNNING), Err(SnapshotError::Busy(_))));
        // Without a lease, because other tests fork and share descriptors for a moment.
        let mut snapshot = take(&dir, "state", Purpose::Checkpoint { is_running: false }).unwrap();
        snapshot.entries[1].content = Content::File(Some(File::open(&model).unwrap()));
        fs::rename(dir.path().join("new"), &model).unwrap();
        assert_eq!(packed(&snapshot).unwrap(), ["state ", "state/model old"]);
        (&writer).write_all(b"er").unwrap();
        assert!(packed(&snapshot).is_err());
    }
}
