//! Which cgroups belong to tasks.
//!
//! An agent marks the parent of its cgroups by a group that names its owner. Its tasks
//! and their supervisors are below that parent, and lent ones below another whose name ends in
//! `-revocable`. Under systemd the two are `NAME.slice` and `NAME_revocable.slice`.
//!
//! Only root can list the parent, so the groups in it are also looked for by name.
//!
//! This needs a mounted hierarchy of cgroup v2. Without one, tasks cannot be told from other
//! programs of their user.

use super::container_id::framework_in;
use headroom_types::ids::FrameworkId;
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{DirEntryExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

const MARKERS: [&str; 2] = ["owner:", "owner-id:"];
/// Answers that are remembered. Then all are forgotten.
const MAX_KNOWN: usize = 4_096;
/// Cgroups that are searched for one id. What is not found counts as a task's.
const MAX_SEARCHED: usize = 100_000;

/// Whether a caller is a task that a person or a token launched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confinement {
    /// It is not, or this machine can't tell.
    None,
    /// It is a task of this framework.
    Of(FrameworkId),
    /// Its cgroup is gone. A task can hand its connection to another process, and end.
    Unknown,
}

/// What a cgroup says of its processes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Members {
    pub(super) is_task: bool,
    pub(super) confinement: Confinement,
}

/// Remembers which cgroups belong to tasks: the kernel never gives an id twice.
#[derive(Debug, Default)]
pub(super) struct TaskCgroups(Mutex<BTreeMap<u64, Members>>);

impl TaskCgroups {
    /// What the cgroup with this id holds. `None`: this machine can't tell.
    pub(super) fn hold(&self, id: u64) -> Option<Members> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = lock().get(&id) {
            return Some(*known);
        }
        let root = root(&read("/proc/self/mountinfo"))?;
        let own = read("/proc/self/cgroup");
        let own = own.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
        let members = members(&root, find(&root, id).as_deref(), &root.join(own));
        let mut known = lock();
        if known.len() >= MAX_KNOWN {
            known.clear();
        }
        known.insert(id, members);
        Some(members)
    }
}

fn members(root: &Path, cgroup: Option<&Path>, own: &Path) -> Members {
    let Some(cgroup) = cgroup else {
        // In a cgroup namespace, all callers from outside have a cgroup that is not found. Only the true root
        // has no type.
        let is_in_namespace = root.join("cgroup.type").exists();
        let confinement = if is_in_namespace { Confinement::None } else { Confinement::Unknown };
        return Members { is_task: true, confinement };
    };
    let is_task = is_task(root, cgroup, own);
    let below = cgroup.strip_prefix(own).unwrap_or(cgroup);
    let framework = below.iter().find_map(|name| framework_in(name.to_str()?)).filter(|_| is_task);
    Members { is_task, confinement: framework.map_or(Confinement::None, Confinement::Of) }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Where cgroup v2 is mounted (proc(5)).
fn root(mounts: &str) -> Option<PathBuf> {
    let of_v2 = mounts.lines().filter_map(|line| line.split_once(" - cgroup2 "));
    of_v2.filter_map(|(mount, _)| mount.split(' ').nth(4)).map(PathBuf::from).next()
}

/// The directory of a cgroup, by its inode.
fn find(root: &Path, id: u64) -> Option<PathBuf> {
    if fs::metadata(root).is_ok_and(|found| found.ino() == id) {
        return Some(root.to_owned());
    }
    let (mut folders, mut searched) = (vec![root.to_owned()], 0);
    while let Some(folder) = folders.pop().filter(|_| searched < MAX_SEARCHED) {
        searched += 1;
        for (child, inode) in children(&folder).unwrap_or_else(|_| known_children(&folder)) {
            if inode == id {
                return Some(child);
            }
            folders.push(child);
        }
    }
    None
}

/// With their inodes.
fn children(cgroup: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let entries = fs::read_dir(cgroup)?.flatten();
    let groups = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(groups.map(|entry| (entry.path(), entry.ino())).collect())
}

/// Those that an agent makes in its parent.
fn known_children(parent: &Path) -> Vec<(PathBuf, u64)> {
    let stem = name(parent).trim_end_matches(".slice");
    let units = [format!("{stem}-guaranteed.slice"), format!("{stem}-supervisors.scope")];
    let names = ["guaranteed", "supervisors"].into_iter().chain(units.iter().map(String::as_str));
    let with_inode = |path: PathBuf| fs::metadata(&path).ok().map(|found| (path, found.ino()));
    names.filter_map(|name| with_inode(parent.join(name))).collect()
}

fn name(cgroup: &Path) -> &str {
    cgroup.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Whether an agent's cgroups hold this one. `own`: that of this daemon, which may itself be a task
/// of another cluster; what is in there is no task of that cluster.
fn is_task(root: &Path, cgroup: &Path, own: &Path) -> bool {
    let above = if cgroup.starts_with(own) { own } else { root };
    cgroup.ancestors().take_while(|group| *group != above).any(|group| {
        let of_slice = name(group).strip_suffix("_revocable.slice").map(|it| format!("{it}.slice"));
        let lent_by = of_slice.as_deref().or(name(group).strip_suffix("-revocable"));
        group.parent().is_some_and(is_marked)
            || lent_by.is_some_and(|parent| is_marked(&group.with_file_name(parent)))
    })
}

/// One that can't be listed counts as marked: a lent task of root must not pass for root.
fn is_marked(cgroup: &Path) -> bool {
    let is_marker = |child: &Path| MARKERS.iter().any(|marker| name(child).starts_with(marker));
    match children(cgroup) {
        Ok(children) => children.iter().any(|(child, _)| is_marker(child)),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::container_id::confined_container_id;
    use nix::unistd::{Uid, setfsuid};
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_daemon_without_root_finds_confined_tasks_in_both_layouts() {
        let dir = tempfile::tempdir().expect("a directory");
        let (root, framework) = (dir.path(), FrameworkId::from_number(7));
        let id = confined_container_id(framework, 1);
        let unit = id.replace('-', "_");
        let tasks = [
            format!("h/guaranteed/{id}"),
            format!("h-revocable/{id}/inner"),
            format!("s.slice/s-guaranteed.slice/s-guaranteed-{unit}.slice/docker-1.scope"),
            format!("s_revocable.slice/s_revocable-{unit}.slice"),
        ];
        let inodes = tasks.each_ref().map(|task| {
            fs::create_dir_all(root.join(task)).expect("a directory");
            fs::metadata(root.join(task)).expect("a directory").ino()
        });
        for (group, mode) in [("", 0o755), ("h", 0o711), ("s.slice", 0o711)] {
            fs::set_permissions(root.join(group), fs::Permissions::from_mode(mode))
                .expect("a mode");
        }
        for parent in ["h", "s.slice"] {
            fs::create_dir(root.join(parent).join("owner-id:1")).expect("a marker");
        }
        // Only this thread changes its user, and only if it is root's.
        let former = setfsuid(Uid::from_raw(65_534));
        let found = inodes.map(|inode| members(root, find(root, inode).as_deref(), root));
        setfsuid(former);
        for (task, found) in tasks.iter().zip(found) {
            assert!(found.is_task && found.confinement == Confinement::Of(framework), "{task}");
        }
        assert_eq!(members(root, None, root).confinement, Confinement::Unknown);
    }

    #[test]
    fn tasks_are_below_a_marked_parent_or_lent_beside_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path();
        for group in [
            "a/headroom/owner:\\var",
            "a/headroom/guaranteed/c1/inner/owner:\\x",
            "a/headroom/guaranteed/c1/inner/guaranteed/c2",
            "a/headroom/supervisors",
            "a/headroom-revocable/c3",
            "user/session",
            "user-revocable/x",
        ] {
            fs::create_dir_all(root.join(group)).expect("a directory");
        }
        let is = |group: &str, own: &str| is_task(root, &root.join(group), &root.join(own));
        for task in
            ["a/headroom/guaranteed/c1", "a/headroom/supervisors", "a/headroom-revocable/c3"]
        {
            assert!(is(task, "") && is(task, "user/session"), "{task}");
        }
        for other in ["", "a", "a/headroom", "user/session", "user-revocable/x"] {
            assert!(!is(other, ""), "{other}");
        }
        let within = "a/headroom/guaranteed/c1";
        assert!(!is(within, within), "the daemon's own container");
        assert!(is("a/headroom/guaranteed/c1/inner/guaranteed/c2", within));
        let session = root.join("user/session");
        let inode = fs::metadata(&session).expect("a directory").ino();
        assert_eq!(find(root, inode), Some(session));
        assert_eq!(find(root, u64::MAX), None);
    }

    #[test]
    fn the_mount_of_version_2_is_found_beside_others() {
        let mounts = "31 23 0:28 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n\
            35 31 0:32 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
            41 31 0:38 / /sys/fs/cgroup/unified rw shared:5 - cgroup2 cgroup2 rw\n";
        assert_eq!(root(mounts), Some("/sys/fs/cgroup/unified".into()));
        assert_eq!(root("garbage"), None);
    }
}
