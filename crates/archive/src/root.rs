//! The directory below which files are read for an archive.

use headroom_linux::safe_path;
use nix::{
    errno::Errno,
    fcntl::{OFlag, open, openat, readlinkat},
    sys::stat::{Mode, fstat},
};
use std::{
    ffi::OsString,
    fs::File,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

/// As many links as Linux follows in one path.
const MAX_LINK_HOPS: usize = 40;
/// A path with more components, those of its links included, counts as a loop.
const MAX_STEPS: usize = 512;

#[derive(Clone, Debug)]
pub struct Root {
    dir: Arc<OwnedFd>,
    /// The absolute paths by which links can name it. The first that fits counts.
    aliases: Vec<PathBuf>,
    temporary_dirs: Vec<TemporaryDir>,
    /// Whether the agent reads for a task, which can replace any file at any time. Otherwise this process has only
    /// the rights of the files' user, and needs neither `/proc` nor Linux 5.6.
    pub(super) is_privileged: bool,
}

/// A directory such as `/tmp` that a task has to itself. It counts as an entry of the sandbox.
#[derive(Clone, Debug)]
pub struct TemporaryDir {
    /// Where the task sees it.
    pub mount_point: &'static str,
    /// Its name in the sandbox, to which it moves at the task's exit if links lead into it.
    pub name: &'static str,
    /// The directory until then.
    pub in_use: Option<Arc<OwnedFd>>,
}

/// Where a path leads.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    /// Relative to the root. It need not exist.
    pub(super) path: PathBuf,
    /// Each path on the way, and the links among them.
    pub(super) visited: Vec<PathBuf>,
    pub(super) links: Vec<PathBuf>,
}

impl Root {
    pub fn of_sandbox(dir: OwnedFd, aliases: Vec<PathBuf>) -> Self {
        Self { dir: Arc::new(dir), aliases, temporary_dirs: Vec::new(), is_privileged: true }
    }

    pub fn with_temporary_dirs(self, temporary_dirs: Vec<TemporaryDir>) -> Self {
        Self { temporary_dirs, ..self }
    }

    /// For a process that has become the sandbox's user.
    pub fn unprivileged(self) -> Self {
        Self { is_privileged: false, ..self }
    }

    /// The root directory of this machine, and where `path` is below it.
    pub(super) fn around(path: &Path) -> io::Result<(Self, PathBuf)> {
        let dir = open("/", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
        let root = Self::of_sandbox(dir, vec!["/".into()]).unprivileged();
        Ok((root, path.canonicalize()?.iter().skip(1).collect()))
    }

    /// The directory that has a path, and the path below that.
    fn locate(&self, path: &Path) -> (&OwnedFd, PathBuf) {
        let in_use = self
            .temporary_dirs
            .iter()
            .find_map(|it| Some((it.in_use.as_ref()?, path.strip_prefix(it.name).ok()?)));
        let (dir, rest) = in_use.unwrap_or((&self.dir, path));
        (dir, Path::new(".").join(rest))
    }

    /// Opens a file, directory or link with `O_PATH`. `None`: nothing is there.
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<File>> {
        let (dir, path) = self.locate(path);
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let found = if self.is_privileged {
            safe_path::open(dir, &path, flags)
        } else {
            openat(dir, &path, flags, Mode::empty())
        };
        match found {
            Err(Errno::ENOENT | Errno::ENOTDIR) => Ok(None),
            found => Ok(Some(found?.into())),
        }
    }

    /// Opens a regular file for reading. `None`: there is none.
    pub(super) fn open_file(&self, path: &Path) -> io::Result<Option<File>> {
        let Some(found) = self.find(path)? else { return Ok(None) };
        if !found.metadata()?.is_file() {
            return Ok(None);
        }
        let file = if self.is_privileged {
            safe_path::read(&found.into())?
        } else {
            let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
            let (dir, path) = self.locate(path);
            openat(dir, &path, flags, Mode::empty())?
        };
        Ok(Some(file.into()))
    }

    pub(super) fn may_read(&self, found: &File) -> bool {
        !self.is_privileged || fstat(found).is_ok_and(|stat| safe_path::is_shown(&self.dir, &stat))
    }

    /// `None`: it is no link.
    pub(super) fn link_target(&self, path: &Path) -> Option<PathBuf> {
        readlinkat(self.find(path).ok()??, "").ok().map(PathBuf::from)
    }

    /// Follows `path` from the directory `start` as the task would, but not a link at its end for which `stops_at`
    /// holds. `None`: it leaves the root, or loops.
    pub(super) fn resolve(
        &self,
        start: &Path,
        path: &Path,
        stops_at: impl Fn(&Path) -> bool,
    ) -> Option<Resolved> {
        let mut resolved = Resolved { path: start.to_owned(), ..Resolved::default() };
        let mut steps = self.steps_of(path, &mut resolved.path)?;
        while let Some(step) = steps.pop() {
            if step != ".." {
                resolved.path.push(step);
            } else if self.is_temporary_dir(&resolved.path) || !resolved.path.pop() {
                return None;
            }
            resolved.visited.push(resolved.path.clone());
            if resolved.visited.len() > MAX_STEPS || resolved.links.len() > MAX_LINK_HOPS {
                return None;
            }
            if steps.is_empty() && stops_at(&resolved.path) {
                break;
            }
            if let Some(target) = self.link_target(&resolved.path) {
                resolved.links.push(resolved.path.clone());
                resolved.path.pop();
                steps.extend(self.steps_of(&target, &mut resolved.path)?);
            }
        }
        Some(resolved)
    }

    fn is_temporary_dir(&self, path: &Path) -> bool {
        self.temporary_dirs.iter().any(|it| path == Path::new(it.name))
    }

    /// The directory in which an absolute path begins, relative to the root, and the rest of that path.
    fn split_absolute<'a>(&self, path: &'a Path) -> Option<(&'static str, &'a Path)> {
        if let Some(rest) = self.aliases.iter().find_map(|alias| path.strip_prefix(alias).ok()) {
            return Some(("", rest));
        }
        self.temporary_dirs.iter().find_map(|it| {
            let rest = path.strip_prefix(it.mount_point).ok()?;
            self.find(Path::new(it.name)).ok()?.map(|_| (it.name, rest))
        })
    }

    /// The components of `path`, the last one first. An absolute path moves `start`.
    fn steps_of(&self, mut path: &Path, start: &mut PathBuf) -> Option<Vec<OsString>> {
        if path.is_absolute() {
            let (top, rest) = self.split_absolute(path)?;
            *start = top.into();
            path = rest;
        }
        Some(path.iter().rev().filter(|step| *step != ".").map(OsString::from).collect())
    }
}
