//! Paths in directories that tasks can change. The kernel resolves each one beneath its directory,
//! so that neither `..` nor a link leads out, even if a task changes the path meanwhile
//! (openat2(2), Linux 5.6).

use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::stat::{FileStat, Mode, fstat, mkdirat};
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};

/// New directories are their owner's to write.
const DIR: u32 = 0o755;

/// Opens `path`, which is relative to `root`.
pub fn open(root: impl AsFd, path: &Path, flags: OFlag) -> Result<OwnedFd, Errno> {
    open_with(root, path, flags, ResolveFlag::RESOLVE_BENEATH)
}

/// Opens `path` as a process would whose root directory is `root`.
pub fn open_in_root(root: impl AsFd, path: &Path, flags: OFlag) -> Result<OwnedFd, Errno> {
    open_with(root, path, flags, ResolveFlag::RESOLVE_IN_ROOT)
}

/// A path to what is open, for calls that take no descriptor.
pub fn of(opened: impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", opened.as_fd().as_raw_fd()).into()
}

fn open_with(
    root: impl AsFd,
    path: &Path,
    flags: OFlag,
    scope: ResolveFlag,
) -> Result<OwnedFd, Errno> {
    let resolve = scope | ResolveFlag::RESOLVE_NO_MAGICLINKS;
    let how = OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(resolve);
    loop {
        match openat2(root.as_fd(), path, how) {
            // Something was renamed meanwhile.
            Err(Errno::EAGAIN) => {}
            opened => return opened,
        }
    }
}

/// Whether a file of a sandbox may be shown: not if it is another user's secret, for the task may have put
/// anything there. A Docker image may write as another user. What all may read, the task could read itself.
pub fn is_shown(sandbox: &OwnedFd, file: &FileStat) -> bool {
    let is_own = || fstat(sandbox).is_ok_and(|sandbox| sandbox.st_uid == file.st_uid);
    file.st_mode & 0o004 != 0 || is_own()
}

/// Opens for reading what was found with `O_PATH` and is a plain file. A task may put a device in its
/// place, and merely opening some devices resets the node.
pub fn read(found: &OwnedFd) -> Result<OwnedFd, Errno> {
    // A task's lease would let it wait.
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    nix::fcntl::open(&of(found), flags, Mode::empty())
}

/// Opens `path` with `O_PATH`. Where nothing is, it makes directories, as `owner` if that is
/// another user.
pub fn open_or_make(
    root: &OwnedFd,
    path: &Path,
    owner: Option<(Uid, Gid)>,
) -> Result<OwnedFd, Errno> {
    let mut above = root.try_clone().map_err(|_| Errno::EMFILE)?;
    let mut way = PathBuf::new();
    for step in path.components() {
        way.push(step);
        above = match open(root, &way, OFlag::O_PATH) {
            Err(Errno::ENOENT) => {
                let mode = Mode::from_bits_truncate(DIR);
                match as_owner(owner, || mkdirat(&above, step.as_os_str(), mode)) {
                    // The tasks of a group start at the same time.
                    Ok(()) | Err(Errno::EEXIST) => open(root, &way, OFlag::O_PATH)?,
                    Err(errno) => return Err(errno),
                }
            }
            opened => opened?,
        };
    }
    Ok(above)
}

/// Lets the kernel check and own files for `owner` during `make`. Nothing has to be given away
/// afterwards, when a task could have put something else in its place.
pub fn as_owner<T>(owner: Option<(Uid, Gid)>, make: impl FnOnce() -> T) -> T {
    let Some((uid, gid)) = owner else { return make() };
    let (own_gid, own_uid) = (setfsgid(gid), setfsuid(uid));
    let made = make();
    setfsuid(own_uid);
    setfsgid(own_gid);
    made
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    #[test]
    fn links_lead_no_further_than_the_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("root");
        fs::create_dir_all(root.join("real")).expect("directories");
        fs::write(root.join("real/file"), "x").expect("a file");
        for (name, target) in [("in", "real/file"), ("out", "/etc/passwd"), ("up", "../other")] {
            symlink(target, root.join(name)).expect("a link");
        }
        let root = OwnedFd::from(fs::File::open(&root).expect("the directory"));
        let open = |path: &str| open_or_make(&root, Path::new(path), None);
        assert!(open("in").is_ok() && open("new/deeper").is_ok());
        assert!(dir.path().join("root/new/deeper").is_dir());
        assert_eq!(open("out").err(), Some(Errno::EXDEV));
        assert_eq!(open("up").err(), Some(Errno::EXDEV));
        assert_eq!(open("up/deeper").err(), Some(Errno::EXDEV));
        assert!(!dir.path().join("other").exists());
    }

    #[test]
    fn two_threads_can_make_the_same_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = OwnedFd::from(fs::File::open(dir.path()).expect("the directory"));
        let make = |number| open_or_make(&root, Path::new(&format!("{number}/a/b")), None);
        let make_all = || (0..300).find_map(|number| make(number).err());
        std::thread::scope(|scope| {
            let threads = [scope.spawn(make_all), scope.spawn(make_all)];
            assert_eq!(threads.map(|thread| thread.join().expect("no panic")), [None; 2]);
        });
    }
}
