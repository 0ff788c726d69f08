//! The agent's cgroups in every hierarchy.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use headroom_agent_core::unavailable::Absence;
use headroom_types::names::name_error;

use super::creation::enable;
use super::group::children;
use super::naming::Naming;
use super::systemd::Systemd;
use super::{CgroupError, Class, ContainerCgroup, Controller, Group, Hierarchy, Slice};

/// How long a stopping agent waits for systemd to hear that its slices are gone.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The agent's cgroups.
#[derive(Clone, Debug)]
pub struct Tree {
    pub(super) hierarchy: Hierarchy,
    parent: String,
    pub(super) naming: Naming,
    pub(super) absences: Vec<Absence>,
    /// Only in the agent, on hosts where systemd manages the cgroups.
    pub(super) systemd: Option<Systemd>,
    /// The trees under other parents in which tasks of earlier agents still ran at the start.
    former: Vec<Tree>,
}

impl Tree {
    /// Opens the tree without creating anything, for supervisors.
    pub fn open(hierarchy: &Hierarchy, parent: &str) -> Result<Tree, CgroupError> {
        parent.split('/').try_for_each(check_name)?;
        Ok(Tree {
            hierarchy: hierarchy.clone(),
            parent: parent.to_owned(),
            naming: Naming::of(hierarchy, parent),
            absences: Vec::new(),
            systemd: None,
            former: Vec::new(),
        })
    }

    /// Opens the tree under another parent of this agent.
    pub(super) fn open_beside(&self, parent: &str) -> Result<Tree, CgroupError> {
        Ok(Tree { systemd: self.systemd.clone(), ..Tree::open(&self.hierarchy, parent)? })
    }

    pub(super) fn with_former(self, former: Vec<Tree>) -> Tree {
        Tree { former, ..self }
    }

    /// This tree, and those in which tasks of earlier agents still run.
    pub fn with_predecessors(&self) -> impl Iterator<Item = &Tree> {
        std::iter::once(self).chain(&self.former)
    }

    /// The tree of a container that was launched under `parent`. Its supervisor knows no other place.
    pub fn of_parent(&self, parent: &str) -> &Tree {
        self.former.iter().find(|former| former.parent == parent).unwrap_or(self)
    }

    /// Whether Docker's `systemd` driver can start containers in this tree.
    pub fn has_slices(&self) -> bool {
        self.naming.is_slices() && self.systemd.is_some()
    }

    /// Opens the tree with exactly these controllers. Fails if one is missing, because its limits
    /// would not be enforced.
    pub fn reopen(
        hierarchy: &Hierarchy,
        parent: &str,
        controllers: &[Controller],
    ) -> Result<Tree, CgroupError> {
        let mut tree = Tree::open(hierarchy, parent)?;
        for controller in Controller::ALL {
            if !controllers.contains(&controller) {
                tree.hierarchy.drop_controller(controller);
            } else if hierarchy.mount_point(controller).is_none() {
                return Err(CgroupError::NoController {
                    controller: controller.name(),
                    group: parent.to_owned(),
                    reason: "it is no longer mounted".into(),
                });
            }
        }
        Ok(tree)
    }

    pub fn controllers(&self) -> Vec<Controller> {
        self.hierarchy.places().keys().copied().collect()
    }

    /// Unusable controllers, with the reasons.
    pub fn absences(&self) -> &[Absence] {
        &self.absences
    }

    pub fn hierarchy(&self) -> &Hierarchy {
        &self.hierarchy
    }

    /// Thaws the tasks that an agent has frozen for the disk guard or for a checkpoint.
    pub fn thaw_tasks(&self) {
        for class in Class::ALL {
            for task in self.slice(class).children(self.hierarchy(), Controller::Freezer) {
                if let Err(error) = task.thaw() {
                    tracing::warn!("a task may stay frozen: {error}");
                }
            }
        }
    }

    pub fn parent(&self) -> &str {
        &self.parent
    }

    /// Creates the cgroup of a container, or uses the existing one.
    pub fn container(&self, class: Class, id: &str) -> Result<ContainerCgroup, CgroupError> {
        let container = self.open_existing(class, id)?;
        container.create()?;
        Ok(container)
    }

    /// Creates the cgroup of a container that only contains other containers, or uses the existing
    /// one. It has no processes, so cgroup v2 lets it enable controllers for its children.
    pub fn outer(&self, class: Class, id: &str) -> Result<ContainerCgroup, CgroupError> {
        let container = self.container(class, id)?;
        for (controller, dir) in container.dirs() {
            if let Some(name) = controller.v2_name().filter(|_| dir.v2) {
                enable(&dir.path, name)?;
            }
        }
        Ok(container)
    }

    /// Creates the cgroup of a container inside another container's cgroup, or uses the existing
    /// one.
    pub fn nested(
        &self,
        class: Class,
        outer: &str,
        id: &str,
    ) -> Result<ContainerCgroup, CgroupError> {
        let container = self.open_nested(class, outer, id)?;
        container.create()?;
        Ok(container)
    }

    /// The cgroup of a container, which need not exist; see [`Group::exists`].
    pub fn open_existing(&self, class: Class, id: &str) -> Result<ContainerCgroup, CgroupError> {
        self.at(class, &[id])
    }

    /// As [`Self::open_existing`], for a container inside another one.
    pub fn open_nested(
        &self,
        class: Class,
        outer: &str,
        id: &str,
    ) -> Result<ContainerCgroup, CgroupError> {
        self.at(class, &[outer, id])
    }

    fn at(&self, class: Class, ids: &[&str]) -> Result<ContainerCgroup, CgroupError> {
        ids.iter().try_for_each(|id| check_name(id))?;
        Ok(ContainerCgroup::new(self.group(&self.naming.container(class, ids)), class))
    }

    /// The ids of all containers with a cgroup in `class`. After a restart, the agent kills and
    /// removes those without a specification.
    pub fn ids(&self, class: Class) -> Result<Vec<String>, CgroupError> {
        let mut ids = BTreeSet::new();
        for dir in self.slice(class).distinct_dirs() {
            let name = |path: PathBuf| self.naming.id(class, path.file_name()?.to_str()?);
            ids.extend(children(dir)?.into_iter().filter_map(name));
        }
        Ok(ids.into_iter().collect())
    }

    /// The cgroup of all revocable containers.
    pub fn revocable(&self) -> Slice {
        self.slice(Class::Revocable)
    }

    /// The cgroup of all guaranteed containers.
    pub fn guaranteed(&self) -> Slice {
        self.slice(Class::Guaranteed)
    }

    /// The cgroup of all containers of a class.
    pub fn slice(&self, class: Class) -> Slice {
        Slice::new(self.group(&self.naming.class(class)))
    }

    /// The cgroup of the supervisors. It is outside both classes, so that no freeze stops them.
    pub fn supervisors(&self) -> Group {
        self.group(&self.naming.supervisors())
    }

    /// The parent of the agent's cgroups but the revocable ones.
    pub fn root(&self) -> Group {
        self.group(&self.parent)
    }

    fn group(&self, name: &str) -> Group {
        let systemd = self.systemd.clone().filter(|_| self.naming.is_slices());
        Group::new(&self.hierarchy, name).with_systemd(systemd)
    }

    /// Removes all the agent's cgroups. The error names processes that are still in one.
    pub fn remove(&self) -> Result<(), CgroupError> {
        let is_unused = |former: &&Tree| former.has_containers().is_ok_and(|has| !has);
        let removed = self.revocable().remove().and_then(|()| self.root().remove());
        let former = self.former.iter().filter(is_unused).try_for_each(Tree::remove);
        self.systemd.iter().for_each(|systemd| systemd.flush(FLUSH_TIMEOUT));
        removed.and(former)
    }
}

/// Checks that a name is a single directory name and can't be a cgroup file.
fn check_name(name: &str) -> Result<(), CgroupError> {
    let of_kernel = name.starts_with("cgroup.").then_some("looks like a file of the kernel's");
    let fault = name_error(name).or(of_kernel);
    fault.map_or(Ok(()), |reason| Err(CgroupError::Name { name: name.to_owned(), reason }))
}
