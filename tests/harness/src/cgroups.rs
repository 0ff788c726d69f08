//! Finds, reads and removes the cgroups of one test cluster. Knows them by their names and uses
//! none of the product's code.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::wait::wait_until;

/// Mount points of cgroup v1 and v2 hierarchies.
pub fn mount_points() -> Vec<PathBuf> {
    let text = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let fields = text.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let ours = fields.filter(|fields| matches!(fields.get(2), Some(&("cgroup" | "cgroup2"))));
    ours.map(|fields| PathBuf::from(fields[1])).collect()
}

/// Whether all controllers are on cgroup v2.
#[must_use]
pub fn uses_only_cgroup_v2() -> bool {
    let mount_points = mount_points();
    let controllers =
        mount_points.first().and_then(|m| fs::read_to_string(m.join("cgroup.controllers")).ok());
    mount_points.len() == 1
        && controllers.is_some_and(|names| {
            ["cpu", "io", "memory", "pids"]
                .iter()
                .all(|c| names.split_whitespace().any(|n| n == *c))
        })
}

/// The cgroups below one parent, in all hierarchies.
#[derive(Debug)]
pub struct OwnCgroups {
    parent: String,
}

impl OwnCgroups {
    pub(crate) const fn new(parent: String) -> Self {
        Self { parent }
    }

    #[must_use]
    pub fn parent(&self) -> &str {
        &self.parent
    }

    /// The directories of the parent, in all hierarchies.
    #[must_use]
    pub fn parents(&self) -> Vec<PathBuf> {
        dirs(std::slice::from_ref(&self.parent))
    }

    fn revocable(&self) -> String {
        format!("{}-revocable", self.parent)
    }

    /// Those of the parent and of its sibling for lent tasks.
    #[must_use]
    pub fn parent_dirs(&self) -> Vec<PathBuf> {
        dirs(&[self.parent.clone(), self.revocable()])
    }

    /// Directories of all containers, in all hierarchies.
    #[must_use]
    pub fn containers(&self) -> Vec<PathBuf> {
        let classes = dirs(&[format!("{}/guaranteed", self.parent), self.revocable()]);
        classes.iter().flat_map(|class| children(class)).collect()
    }

    /// Process ids of all tasks, without their supervisors.
    #[must_use]
    pub fn task_pids(&self) -> BTreeSet<i32> {
        self.containers()
            .iter()
            .flat_map(|dir| with_descendants(dir))
            .flat_map(|dir| pids(&dir))
            .collect()
    }

    /// Process ids of each container, by container id.
    #[must_use]
    pub fn pids_by_container(&self) -> BTreeMap<String, BTreeSet<i32>> {
        let mut found: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for dir in self.containers() {
            let id = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
            found
                .entry(id)
                .or_default()
                .extend(with_descendants(&dir).iter().flat_map(|dir| pids(dir)));
        }
        found
    }

    /// A file of the only container, the first of `names` that exists in any hierarchy.
    #[must_use]
    pub fn container_file(&self, names: &[&str]) -> Option<PathBuf> {
        let dirs = self.containers();
        let of = |name: &&str| dirs.iter().map(|dir| dir.join(name)).find(|file| file.exists());
        names.iter().find_map(of)
    }

    /// Process ids of the spawner and of all supervisors.
    #[must_use]
    pub fn supervisors(&self) -> BTreeSet<i32> {
        dirs(&[format!("{}/supervisors", self.parent)]).iter().flat_map(|dir| pids(dir)).collect()
    }

    /// Creates a cgroup beside the parent, as systemd does for a service.
    ///
    /// # Errors
    /// It cannot be created in one of the hierarchies.
    pub fn create_service(&self, name: &str) -> io::Result<ServiceGroup> {
        let mut group = ServiceGroup { dirs: Vec::new() };
        for mount in mount_points() {
            // systemd leaves cpusets of cgroup v1 alone: a new one has no CPUs.
            if !mount.join("cpuset.cpu_exclusive").exists() {
                let dir = mount.join(format!("{}-{name}.service", self.parent));
                fs::create_dir(&dir)?;
                group.dirs.push(dir);
            }
        }
        Ok(group)
    }

    pub(crate) fn remove_all(&self) {
        remove(&self.parent_dirs());
    }
}

/// The cgroup of an owner's service. Dropping it kills its processes, and removes it.
#[derive(Debug)]
pub struct ServiceGroup {
    /// One in each hierarchy.
    pub dirs: Vec<PathBuf>,
}

impl ServiceGroup {
    /// A shell line that runs `line` in the cgroup.
    #[must_use]
    pub fn wrap(&self, line: &str) -> String {
        let enter = |dir: &PathBuf| format!("echo $$ > {}/cgroup.procs || exit; ", dir.display());
        self.dirs.iter().map(enter).collect::<String>() + line
    }
}

impl Drop for ServiceGroup {
    fn drop(&mut self) {
        remove(&self.dirs);
    }
}

/// The directories that exist of these cgroups, in all hierarchies.
#[must_use]
pub fn dirs(names: &[String]) -> Vec<PathBuf> {
    let mount_points = mount_points();
    let all = mount_points.iter().flat_map(|mount| names.iter().map(|name| mount.join(name)));
    all.filter(|dir| dir.is_dir()).collect()
}

/// The top-level cgroups whose names begin with `prefix`, in all hierarchies.
#[must_use]
pub fn with_prefix(prefix: &str) -> Vec<PathBuf> {
    let entries = mount_points().into_iter().flat_map(fs::read_dir).flatten().flatten();
    let own = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    own.map(|entry| entry.path()).collect()
}

/// Kills all processes in these cgroups and below, and removes the cgroups.
pub fn remove(tops: &[PathBuf]) {
    wait_until("the cgroups go", || {
        let groups: Vec<_> = tops.iter().flat_map(|top| with_descendants(top)).collect();
        for pid in groups.iter().flat_map(|group| pids(group)) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        for group in groups.iter().rev() {
            // On cgroup v1, a frozen process does not die.
            let _ = fs::write(group.join("freezer.state"), "THAWED");
            let _ = fs::remove_dir(group);
        }
        !tops.iter().any(|top| top.exists())
    });
}

fn children(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

/// A cgroup and all its descendants, each parent before its children.
fn with_descendants(dir: &Path) -> Vec<PathBuf> {
    let below = children(dir);
    std::iter::once(dir.to_owned())
        .chain(below.iter().flat_map(|child| with_descendants(child)))
        .collect()
}

fn pids(group: &Path) -> Vec<i32> {
    let text = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 0).collect()
}
