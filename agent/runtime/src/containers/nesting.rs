//! Containers inside containers. The agent plays the default executor itself: its container runs no
//! process, and contains the sandboxes and cgroups of the group's tasks.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};

use headroom_agent_cgroups::{CgroupError, Class, ContainerCgroup, Tree};
use serde::{Deserialize, Serialize};

use super::{ContainerSpec, Layout};

/// Directory in an outer sandbox that contains the inner sandboxes, named by container as in Mesos.
const CONTAINERS: &str = "containers";
/// Directory in an outer sandbox with links to the inner sandboxes, named by task.
const TASKS: &str = "tasks";

/// The relation of a container to other containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Nesting {
    /// Neither inside another container nor around others.
    #[default]
    Alone,
    /// Contains other containers and runs no process.
    Outer,
    /// Is inside this container.
    Inner(Outer),
}

/// The container around another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outer {
    pub executor: String,
    pub container: String,
    /// Whether the inner containers have no limits besides those of this one.
    pub shares_limits: bool,
    /// Directories of its sandbox that are mounted in the inner one.
    #[serde(default)]
    pub shared: Vec<Shared>,
}

/// A directory in an outer container's sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shared {
    /// Relative to the outer sandbox.
    pub name: String,
    /// The path in the inner container, relative to its sandbox.
    pub container_path: String,
    #[serde(default)]
    pub read_only: bool,
}

/// The sandbox around an inner one.
pub(crate) fn outer_sandbox(sandbox: &Path) -> Option<&Path> {
    sandbox.ancestors().nth(2)
}

impl ContainerSpec {
    /// Whether this container only contains others.
    #[must_use]
    pub fn is_outer(&self) -> bool {
        self.nesting == Nesting::Outer
    }

    #[must_use]
    pub fn outer(&self) -> Option<&Outer> {
        match &self.nesting {
            Nesting::Inner(outer) => Some(outer),
            Nesting::Alone | Nesting::Outer => None,
        }
    }

    /// Whether the container has no limits besides those of the one around it.
    #[must_use]
    pub fn shares_limits(&self) -> bool {
        self.outer().is_some_and(|outer| outer.shares_limits)
    }

    /// The id of the executor. A task without an own executor has an executor with the
    /// task's id.
    #[must_use]
    pub fn executor(&self) -> &str {
        self.outer().map_or(&self.task, |outer| &outer.executor)
    }

    /// The container's cgroup in `class`, which need not exist.
    pub fn group(&self, tree: &Tree, class: Class) -> Result<ContainerCgroup, CgroupError> {
        match self.outer() {
            Some(outer) => tree.open_nested(class, &outer.container, &self.id),
            None => tree.open_existing(class, &self.id),
        }
    }

    /// Creates the container's cgroup without limits.
    pub(crate) fn make_group(&self, tree: &Tree) -> Result<ContainerCgroup, CgroupError> {
        match &self.nesting {
            Nesting::Alone => tree.container(self.class, &self.id),
            Nesting::Outer => tree.outer(self.class, &self.id),
            Nesting::Inner(outer) => tree.nested(self.class, &outer.container, &self.id),
        }
    }
}

impl Layout {
    /// The sandbox of an inner container.
    pub(super) fn inner_sandbox(&self, spec: &ContainerSpec, outer: &Outer) -> PathBuf {
        let runs = self.runs(&spec.agent, &spec.framework, &outer.executor);
        runs.join(&outer.container).join(CONTAINERS).join(&spec.id)
    }
}

impl Layout {
    /// The path of a shared directory; `None` if its name is invalid.
    pub fn shared(&self, spec: &ContainerSpec, shared: &Shared) -> Option<PathBuf> {
        let path = Path::new(&shared.name);
        let first = path.components().next()?;
        let taken = [CONTAINERS, TASKS].map(OsStr::new).contains(&first.as_os_str());
        let is_plain = path.components().all(|step| matches!(step, Component::Normal(_)));
        let sandbox = self.sandbox(spec);
        (is_plain && !taken).then(|| Some(outer_sandbox(&sandbox)?.join(path)))?
    }

    /// The sandbox of a container whose specification is missing.
    pub(crate) fn find_sandbox(&self, id: &str) -> Option<PathBuf> {
        let frameworks = entries(&self.slaves());
        let frameworks = frameworks.iter().flat_map(|agent| entries(&agent.join("frameworks")));
        let executors = frameworks.flat_map(|framework| entries(&framework.join("executors")));
        executors.map(|executor| executor.join("runs").join(id)).find(|run| run.is_dir())
    }

    /// The newest sandbox of a group's task, found by its link in the executor's sandbox.
    pub(super) fn newest_inner(&self, framework: &str, task: &str) -> Option<PathBuf> {
        let runs = entries(&self.slaves()).into_iter().flat_map(|agent| {
            let executors = entries(&agent.join("frameworks").join(framework).join("executors"));
            executors.into_iter().flat_map(|executor| entries(&executor.join("runs")))
        });
        let inner = runs.filter_map(|run| {
            let target = fs::read_link(run.join(TASKS).join(task)).ok()?;
            let sandbox = run.join(CONTAINERS).join(target.file_name()?);
            let changed = fs::metadata(&sandbox).and_then(|data| data.modified()).ok()?;
            Some((changed, sandbox))
        });
        inner.max_by_key(|(changed, _)| *changed).map(|(_, sandbox)| sandbox)
    }

    /// The inner containers with sandboxes in this one.
    #[must_use]
    pub fn inner_containers(run: &Path) -> Vec<PathBuf> {
        entries(&run.join(CONTAINERS))
    }
}

/// The directories in `dir`, without links.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let plain = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    entries.filter(plain).map(|entry| entry.path()).collect()
}

/// Links `tasks/<task>` in the outer sandbox to the inner sandbox.
pub(crate) fn link_task(sandbox: &Path, spec: &ContainerSpec) -> io::Result<()> {
    let outer = sandbox.ancestors().nth(2).ok_or(io::ErrorKind::InvalidInput)?;
    let (tasks, target) = (outer.join(TASKS), Path::new("..").join(CONTAINERS).join(&spec.id));
    let (link, new) = (tasks.join(&spec.task), tasks.join(format!(".{}", spec.id)));
    let _ = fs::remove_file(&new);
    symlink(target, &new)?;
    fs::rename(&new, link)
}

/// The directory in an outer sandbox with links to the tasks' sandboxes.
pub(crate) fn tasks_dir(outer: &Path) -> PathBuf {
    outer.join(TASKS)
}

/// The directory in an outer sandbox with the inner sandboxes.
pub(crate) fn containers_dir(outer: &Path) -> PathBuf {
    outer.join(CONTAINERS)
}
