//! A cgroup with its directories in all hierarchies, its processes and its inodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::hierarchy::Place;

use super::systemd::Systemd;
use super::{CgroupError, Controller, Hierarchy, control_file};

/// Maximum depth of cgroups that a task can create. A level needs at least two bytes of a path, and
/// a path has at most 4,096.
const MAX_DEPTH: usize = 2_048;

/// A cgroup's directory in the hierarchy of one controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDir {
    pub path: PathBuf,
    /// Whether the hierarchy is cgroup v2.
    pub v2: bool,
}

impl GroupDir {
    /// A controller of `cgroups-rs` for this directory. `new`: its constructor.
    pub(super) fn controller<C>(&self, new: fn(PathBuf, PathBuf, bool) -> C) -> C {
        // The second path is the mount point, which only matters for creating cgroups.
        new(self.path.clone(), PathBuf::new(), self.v2)
    }
}

/// One of the agent's cgroups, across all hierarchies.
#[derive(Clone, Debug)]
pub struct Group {
    name: String,
    dirs: BTreeMap<Controller, GroupDir>,
    /// Directories of the same name in hierarchies that only Docker uses.
    others: Vec<PathBuf>,
    /// Only if it is named as a unit of systemd.
    systemd: Option<Systemd>,
}

impl Group {
    /// The cgroup `name` (relative to the mount points) in every hierarchy.
    pub(super) fn new(hierarchy: &Hierarchy, name: &str) -> Group {
        let dir = |place: &Place| GroupDir { path: place.mount.join(name), v2: place.v2 };
        let dirs = hierarchy.places().iter().map(|(c, place)| (*c, dir(place))).collect();
        let others = hierarchy.others().iter().map(|mount| mount.join(name)).collect();
        Group { name: name.to_owned(), dirs, others, systemd: None }
    }

    pub(super) fn with_systemd(self, systemd: Option<Systemd>) -> Group {
        Group { systemd, ..self }
    }

    pub(super) fn systemd(&self) -> Option<&Systemd> {
        self.systemd.as_ref()
    }

    /// A cgroup that somebody else made. Its counters are read; nothing is written there.
    #[must_use]
    pub fn of_others(hierarchy: &Hierarchy, name: &str) -> Group {
        Group::new(hierarchy, name)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The directory in the hierarchy of `controller`, if that is usable.
    pub fn dir(&self, controller: Controller) -> Option<&GroupDir> {
        self.dirs.get(&controller)
    }

    pub(super) fn dirs(&self) -> impl Iterator<Item = (Controller, &GroupDir)> {
        self.dirs.iter().map(|(controller, dir)| (*controller, dir))
    }

    /// As [`Self::dir`], with an error if the controller is missing.
    pub(super) fn need(&self, controller: Controller) -> Result<&GroupDir, CgroupError> {
        self.dir(controller).ok_or_else(|| CgroupError::NoController {
            controller: controller.name(),
            group: self.name.clone(),
            reason: "it is not mounted or could not be enabled (see `headroom doctor`)".into(),
        })
    }

    /// All directories without duplicates, in the order of joining.
    pub fn distinct_dirs(&self) -> Vec<&Path> {
        let mut dirs: Vec<&Path> = Vec::with_capacity(self.dirs.len());
        for dir in self.dirs.values() {
            if !dirs.iter().any(|known| known.as_os_str() == dir.path.as_os_str()) {
                dirs.push(&dir.path);
            }
        }
        dirs
    }

    /// Directories in hierarchies that only Docker uses. They need not exist.
    pub(super) fn other_dirs(&self) -> &[PathBuf] {
        &self.others
    }

    /// Its directory and those of its descendants in the hierarchy of `controller`.
    pub fn subtree_in(&self, controller: Controller) -> Vec<PathBuf> {
        self.dir(controller).and_then(|dir| subtree(&dir.path).ok()).unwrap_or_default()
    }

    /// A process joins the cgroup by writing `0` to each of these files.
    pub fn procs_files(&self) -> Vec<PathBuf> {
        self.distinct_dirs().iter().map(|dir| dir.join("cgroup.procs")).collect()
    }

    /// As [`Self::procs_files`], for a process with a single thread. On cgroup v1, `tasks` moves
    /// only the calling thread, without the locks on forks and exits that `cgroup.procs` needs
    /// (cgroup_procs_write_start, kernel/cgroup/cgroup.c).
    pub fn join_files(&self) -> Vec<PathBuf> {
        let v1 = |dir: &Path| {
            self.dirs.values().any(|one| one.path.as_os_str() == dir.as_os_str() && !one.v2)
        };
        let file = |dir: &Path| dir.join(if v1(dir) { "tasks" } else { "cgroup.procs" });
        self.distinct_dirs().into_iter().map(file).collect()
    }

    /// As [`Self::join_files`], for a cgroup that has children or will get some. On cgroup v2 it can then have no process
    /// of its own, so this makes the child `name` there.
    pub fn leaf_join_files(&self, name: &str) -> Result<Vec<PathBuf>, CgroupError> {
        let mut leaf = self.clone();
        for dir in leaf.dirs.values_mut().filter(|dir| dir.v2) {
            dir.path.push(name);
            make_dir(&dir.path)?;
        }
        Ok(leaf.join_files())
    }

    /// Moves a process into the cgroup. Among slices the cgroup becomes a scope.
    pub fn admit(&self, pid: u32) -> Result<(), CgroupError> {
        let join = || {
            self.create()?;
            self.procs_files()
                .iter()
                .try_for_each(|file| control_file::write(file, &pid.to_string()))
        };
        // systemd removes the cgroup of a scope whose last process has just exited.
        join().or_else(|_| join())?;
        self.systemd().inspect(|systemd| systemd.register_scope(&self.name, pid));
        Ok(())
    }

    /// Whether the cgroup exists in every usable hierarchy, and there is at least one.
    pub fn exists(&self) -> bool {
        !self.dirs.is_empty() && self.distinct_dirs().iter().all(|dir| dir.is_dir())
    }

    /// Creates missing directories.
    pub(super) fn create(&self) -> Result<(), CgroupError> {
        self.distinct_dirs().iter().try_for_each(|dir| make_dir(dir))
    }

    /// All processes of the cgroup and its descendants, in any hierarchy.
    pub fn procs(&self) -> Result<Vec<i32>, CgroupError> {
        let mut pids = BTreeSet::new();
        for dir in self.distinct_dirs() {
            for group in subtree(dir)? {
                read_procs(&group, &mut pids)?;
            }
        }
        Ok(pids.into_iter().collect())
    }

    /// The inode in the hierarchy of `controller`, which eBPF programs see as the cgroup's id.
    pub fn inode(&self, controller: Controller) -> Result<u64, CgroupError> {
        let path = &self.need(controller)?.path;
        let meta = fs::metadata(path).map_err(|e| CgroupError::file(path, "stat", e))?;
        Ok(meta.ino())
    }
}

/// Creates a directory if it does not exist.
pub(super) fn make_dir(dir: &Path) -> Result<(), CgroupError> {
    match fs::create_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(e) => Err(CgroupError::file(dir, "create the directory", e)),
        Ok(()) => Ok(()),
    }
}

/// `dir` and its descendants, each parent before its children. Leaves out cgroups that are removed
/// meanwhile.
pub(super) fn subtree(dir: &Path) -> Result<Vec<PathBuf>, CgroupError> {
    let mut found = vec![dir.to_owned()];
    let mut level = vec![dir.to_owned()];
    for _ in 0..MAX_DEPTH {
        let mut below = Vec::new();
        for group in &level {
            below.extend(children(group)?);
        }
        if below.is_empty() {
            break;
        }
        found.extend(below.iter().cloned());
        level = below;
    }
    Ok(found)
}

pub(super) fn children(dir: &Path) -> Result<Vec<PathBuf>, CgroupError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if is_gone(&e) || e.raw_os_error() == Some(libc::ENAMETOOLONG) => {
            return Ok(Vec::new());
        }
        Err(e) => return Err(CgroupError::file(dir, "list", e)),
    };
    let is_group = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    Ok(entries.flatten().filter(is_group).map(|entry| entry.path()).collect())
}

pub(super) fn read_procs(dir: &Path, pids: &mut BTreeSet<i32>) -> Result<(), CgroupError> {
    let file = dir.join("cgroup.procs");
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(e) if is_gone(&e) => return Ok(()),
        // A threaded v2 cgroup can't list its processes. The ancestor that is its domain lists
        // them.
        Err(e) if e.raw_os_error() == Some(libc::EOPNOTSUPP) => return Ok(()),
        Err(e) => return Err(CgroupError::file(&file, "read", e)),
    };
    // 0 stands for a process in another pid namespace, which can't be named here.
    pids.extend(text.lines().filter_map(|line| line.parse::<i32>().ok()).filter(|pid| *pid > 0));
    Ok(())
}

/// The cgroup was removed: ENOENT before the file was opened, ENODEV afterwards.
pub(super) fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV))
}
