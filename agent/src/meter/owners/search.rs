//! Finds the cgroups that others made.

use super::is_own;
use headroom_agent_core::owners::{Owner, owner};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Maximum number of owners. Those beyond it are not measured.
const MAX_OWNERS: usize = 1_000;
/// Maximum number of cgroups that a search visits.
const MAX_GROUPS: usize = 20_000;
/// A directory without others in it has this many links.
const LEAF_LINKS: u64 = 2;

/// An owner's cgroup.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Relative to the hierarchy's root.
    pub(super) path: PathBuf,
    pub(super) owner: Owner,
    /// Its inode, and those of the cgroups in it.
    pub(super) inodes: Vec<u64>,
}

/// Looks through the hierarchy, from the top. The cgroups in that of an owner belong to it, too.
pub(super) fn search(root: &Path, own: &[String]) -> Vec<Found> {
    let mut found: Vec<Found> = Vec::new();
    // The directory, and the owner above it.
    let mut left = vec![(PathBuf::new(), None::<usize>)];
    for _ in 0..MAX_GROUPS {
        let Some((path, above)) = left.pop() else { break };
        let full = root.join(&path);
        // It may have gone meanwhile.
        let Ok(meta) = fs::metadata(&full) else { continue };
        let name = path.file_name().map(|name| name.to_string_lossy());
        let of = above.or_else(|| {
            let owner = owner(&name?)?;
            let is_room = found.len() < MAX_OWNERS;
            is_room.then(|| {
                found.push(Found { path: path.clone(), owner, inodes: Vec::new() });
                found.len() - 1
            })
        });
        if let Some(of) = of.and_then(|at| found.get_mut(at)) {
            of.inodes.push(meta.ino());
        }
        // To list a cgroup takes longer, as it has dozens of files.
        if meta.nlink() > LEAF_LINKS {
            let below = children(&full).map(|name| path.join(name));
            left.extend(below.filter(|path| !is_own(path, own)).map(|path| (path, of)));
        }
    }
    found
}

fn children(dir: &Path) -> impl Iterator<Item = std::ffi::OsString> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_group = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    entries.filter(is_group).map(|entry| entry.file_name())
}
