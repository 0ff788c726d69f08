//! State directories that belong to a daemon's own user, while root runs commands on them.

use nix::{fcntl::OFlag, unistd::geteuid};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::{DirEntryExt as _, MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
};

/// The user and group of a directory, if root runs this and the directory is another user's.
fn other_owner(directory: &Path) -> Option<(u32, u32)> {
    let found = fs::metadata(directory).ok().filter(|_| geteuid().is_root())?;
    (found.uid() != 0).then(|| (found.uid(), found.gid()))
}

/// Flags for opening a file in `directory`. Root must not follow a link that the directory's owner has put
/// there.
#[must_use]
pub fn open_flags(directory: &Path) -> i32 {
    other_owner(directory).map_or(0, |_| OFlag::O_NOFOLLOW.bits())
}

/// Runs `work`, then gives the entries that it has created or replaced in `directory` to the directory's owner,
/// also if `work` has failed. Otherwise the daemon could not read them.
///
/// # Errors
/// The directory can't be read, or an entry can't be given away.
pub fn keep_owner<T>(directory: &Path, work: impl FnOnce() -> T) -> io::Result<T> {
    let Some((uid, gid)) = other_owner(directory) else { return Ok(work()) };
    let before = entries(directory)?;
    let done = work();
    for (path, _) in entries(directory)?.difference(&before) {
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
        // What is gone again, or a link, was made by the owner.
        let Ok(file) = File::options().read(true).custom_flags(flags.bits()).open(path) else {
            continue;
        };
        let found = file.metadata()?;
        // A second name could be that of any file of root.
        if found.uid() == 0 && (found.is_dir() || found.nlink() == 1) {
            fchown(&file, Some(uid), Some(gid))?;
        }
    }
    Ok(done)
}

/// Paths with their inodes.
fn entries(directory: &Path) -> io::Result<BTreeSet<(PathBuf, u64)>> {
    fs::read_dir(directory)?.map(|entry| entry.map(|entry| (entry.path(), entry.ino()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{chown, symlink};

    #[test]
    fn only_new_entries_go_to_the_owner_of_the_directory() {
        if !geteuid().is_root() {
            headroom_test_support::skip!("only root can give files away");
            return;
        }
        let [state, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (path, outside) = (|name| state.path().join(name), other.path().join("file"));
        for file in [&path("old"), &path("replaced"), &outside] {
            fs::write(file, "").unwrap();
        }
        chown(state.path(), Some(4_321), Some(4_322)).unwrap();
        let work = || {
            fs::write(path("new"), "").unwrap();
            fs::create_dir(path("directory")).unwrap();
            fs::write(path("temporary"), "").unwrap();
            fs::rename(path("temporary"), path("replaced")).unwrap();
            symlink(&outside, path("symbolic")).unwrap();
            fs::hard_link(&outside, path("hard")).unwrap();
        };
        keep_owner(state.path(), work).unwrap();
        let owner = |name| fs::metadata(path(name)).map(|it| (it.uid(), it.gid())).unwrap();
        assert_eq!(["new", "directory", "replaced"].map(owner), [(4_321, 4_322); 3]);
        assert_eq!(["old", "symbolic", "hard"].map(|name| owner(name).0), [0; 3]);
        let mut options = File::options();
        options.read(true).custom_flags(open_flags(state.path()));
        assert!(options.open(path("symbolic")).is_err());
    }
}
