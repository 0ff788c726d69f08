//! Finds the cgroups that others made.

use headroom_agent_core::owners::{Owner, owner};
use headroom_linux::cpu_list::{self, Cpus};
use std::{
    fs,
    os::unix::fs::{DirEntryExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

/// Maximum number of cgroups that a search visits.
const MAX_GROUPS: usize = 20_000;
/// A directory without others in it has this many links.
const LEAF_LINKS: u64 = 2;

/// An owner's cgroup. Those in it belong to the owner, too.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Relative to the hierarchy's root.
    pub(super) path: PathBuf,
    pub(super) owner: Owner,
    pub(super) inode: u64,
}

/// Searches the hierarchy from the top. `own`: cgroups to leave out. `is_new` gets the inode of each other one, and
/// those that it knows are left out too.
pub(super) fn search(
    root: &Path,
    own: &[String],
    mut is_new: impl FnMut(u64) -> bool,
) -> Vec<Found> {
    let mut found = Vec::new();
    let mut parents = vec![PathBuf::new()];
    let mut visited = 0;
    while let Some(parent) = parents.pop() {
        let entries = children(&root.join(&parent)).take(MAX_GROUPS - visited);
        for entry in entries.inspect(|_| visited += 1).filter(|entry| is_new(entry.ino())) {
            let path = parent.join(entry.file_name());
            match owner(&entry.file_name().to_string_lossy()) {
                _ if own.iter().any(|own| path.as_os_str() == own.as_str()) => {}
                Some(owner) => found.push(Found { path, owner, inode: entry.ino() }),
                None => parents.push(path),
            }
        }
    }
    found
}

/// The CPUs to which an owner's cgroup is pinned, and those directly in it, such as the containers of a pod.
pub(super) fn cpusets(dir: &Path) -> Vec<Cpus> {
    let read = |dir: &Path| cpu_list::parse(&fs::read_to_string(dir.join("cpuset.cpus")).ok()?);
    let Some(own) = read(dir) else { return Vec::new() };
    let mut all = vec![own];
    // To list a cgroup takes longer, as it has dozens of files.
    if fs::metadata(dir).is_ok_and(|meta| meta.nlink() > LEAF_LINKS) {
        all.extend(children(dir).take(MAX_GROUPS).filter_map(|entry| read(&entry.path())));
    }
    all.retain(|cpus| !cpus.is_empty());
    all
}

fn children(dir: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
}
