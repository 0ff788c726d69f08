//! The agent's cgroups in every hierarchy.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use headroom_core::names::name_fault;

use super::group::{children, make_dir};
use super::{CgroupError, Class, ContainerCgroup, Controller, Group, Hierarchy, Slice, knob};
use headroom_node::absence::Absence;

/// The default parent cgroup.
pub const DEFAULT_PARENT: &str = "headroom";
pub(super) const SUPERVISORS: &str = "supervisors";

/// The agent's cgroups.
#[derive(Clone, Debug)]
pub struct Tree {
    hierarchy: Hierarchy,
    parent: String,
    absences: Vec<Absence>,
}

impl Tree {
    /// Creates the tree, or uses the one of an earlier agent. Unusable controllers are left out and
    /// listed in `absences`. Fails if no controller is usable.
    pub fn create(hierarchy: &Hierarchy, parent: &str) -> Result<Tree, CgroupError> {
        let mut tree = Tree::open(hierarchy, parent)?;
        for controller in Controller::ALL {
            let made = match tree.hierarchy.places().get(&controller).cloned() {
                Some(place) if place.v2 => tree.create_v2(&place.mount, controller.v2_name()),
                Some(place) => tree.create_dirs(&place.mount),
                None => {
                    // The v2 tree replaces the freezer controller, so only other missing
                    // controllers are reported.
                    tree.note(controller, "no cgroup mount carries it");
                    continue;
                }
            };
            let made = made.and_then(|()| tree.check_writable(controller));
            if let Err(error) = made {
                tree.note(controller, &error.to_string());
                tree.hierarchy.drop_controller(controller);
            }
        }
        if tree.hierarchy.places().is_empty() {
            let reasons: Vec<String> = tree.absences.iter().map(Absence::to_string).collect();
            return Err(CgroupError::NothingUsable {
                parent: parent.to_owned(),
                reasons: reasons.join("; "),
            });
        }
        tree.adopt_former_slice();
        Ok(tree)
    }

    /// Opens the tree without creating anything, for supervisors.
    pub fn open(hierarchy: &Hierarchy, parent: &str) -> Result<Tree, CgroupError> {
        parent.split('/').try_for_each(check_name)?;
        Ok(Tree { hierarchy: hierarchy.clone(), parent: parent.to_owned(), absences: Vec::new() })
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
        let path = ids.join("/");
        let group = self.former_group(class, &path).unwrap_or_else(|| {
            Group::new(&self.hierarchy, &format!("{}/{path}", class.group_name(&self.parent)))
        });
        Ok(ContainerCgroup::new(group, class))
    }

    /// The ids of all containers with a cgroup in `class`. After a restart, the agent kills and
    /// removes those without a specification.
    pub fn ids(&self, class: Class) -> Result<Vec<String>, CgroupError> {
        let mut ids = BTreeSet::new();
        for slice in [Some(self.slice(class)), self.former_slice(class)].iter().flatten() {
            for dir in slice.distinct_dirs() {
                let name = |path: PathBuf| Some(path.file_name()?.to_str()?.to_owned());
                ids.extend(children(dir)?.into_iter().filter_map(name));
            }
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
        Slice::new(Group::new(&self.hierarchy, &class.group_name(&self.parent)))
    }

    /// The cgroup of the supervisors. It is outside both classes, so that no freeze stops them.
    pub fn supervisors(&self) -> Group {
        Group::new(&self.hierarchy, &format!("{}/{SUPERVISORS}", self.parent))
    }

    /// The parent of the agent's cgroups but the revocable ones.
    pub(crate) fn root(&self) -> Group {
        Group::new(&self.hierarchy, &self.parent)
    }

    /// Removes all the agent's cgroups. The error names processes that are still in one.
    pub fn remove(&self) -> Result<(), CgroupError> {
        self.revocable().remove()?;
        self.root().remove()
    }

    fn note(&mut self, controller: Controller, reason: &str) {
        self.absences.push(Absence::new(format!("controller {}", controller.name()), reason));
    }

    /// Checks that containers can be created in existing cgroups. These can belong to another user
    /// or be read-only.
    fn check_writable(&self, controller: Controller) -> Result<(), CgroupError> {
        let Some(mount) = self.hierarchy.mount_point(controller) else { return Ok(()) };
        self.members(mount).iter().try_for_each(|dir| {
            let answer = access(dir, AccessFlags::W_OK);
            answer.map_err(|errno| CgroupError::file(dir, "make groups in", errno.into()))
        })
    }

    fn create_dirs(&self, mount: &Path) -> Result<(), CgroupError> {
        self.ancestors(mount).iter().try_for_each(|dir| make_dir(dir))?;
        self.members(mount).iter().try_for_each(|dir| make_dir(dir))
    }

    /// On cgroup v2, a controller must be enabled in all ancestors of the cgroups that use it. A
    /// cgroup with processes can't enable controllers (no-internal-process rule, cgroup-v2.rst).
    fn create_v2(&self, mount: &Path, controller: Option<&str>) -> Result<(), CgroupError> {
        let Some(controller) = controller else { return self.create_dirs(mount) };
        enable(mount, controller)?;
        for dir in self.ancestors(mount) {
            make_dir(&dir)?;
            enable(&dir, controller)?;
        }
        let [guaranteed, revocable, supervisors] = self.members(mount);
        for dir in [guaranteed, revocable] {
            make_dir(&dir)?;
            enable(&dir, controller)?;
        }
        // Supervisors are directly in this cgroup, so it can't enable controllers.
        make_dir(&supervisors)
    }

    /// The parent cgroup and its ancestors, topmost first.
    fn ancestors(&self, mount: &Path) -> Vec<PathBuf> {
        let mut dir = mount.to_owned();
        let step = |name| {
            dir.push(name);
            dir.clone()
        };
        self.parent.split('/').map(step).collect()
    }

    /// The cgroups of both classes and of the supervisors.
    fn members(&self, mount: &Path) -> [PathBuf; 3] {
        let [guaranteed, revocable] = Class::ALL.map(|class| class.group_name(&self.parent));
        [guaranteed, revocable, format!("{}/{SUPERVISORS}", self.parent)]
            .map(|name| mount.join(name))
    }
}

/// Enables `controller` for the children of `dir`, if necessary.
fn enable(dir: &Path, controller: &str) -> Result<(), CgroupError> {
    let file = dir.join("cgroup.subtree_control");
    if knob::read(&file)?.split_whitespace().any(|word| word == controller) {
        return Ok(());
    }
    if has_own_processes(dir)? {
        return Err(CgroupError::InternalProcesses { path: dir.to_owned() });
    }
    knob::write(&file, &format!("+{controller}"))
}

/// Whether a cgroup other than the root has processes. The kernel then refuses to enable memory and
/// io. It would accept cpu and pids, but then no process could join the children
/// (cgroup_vet_subtree_control_enable, kernel/cgroup/cgroup.c). The agent needs all controllers or
/// none.
fn has_own_processes(dir: &Path) -> Result<bool, CgroupError> {
    // Only the root has no type.
    if !dir.join("cgroup.type").exists() {
        return Ok(false);
    }
    Ok(!knob::read(&dir.join("cgroup.procs"))?.trim().is_empty())
}

/// Checks that a name is a single directory name and can't be a cgroup file.
fn check_name(name: &str) -> Result<(), CgroupError> {
    let of_kernel = name.starts_with("cgroup.").then_some("looks like a file of the kernel's");
    let fault = name_fault(name).or(of_kernel);
    fault.map_or(Ok(()), |reason| Err(CgroupError::Name { name: name.to_owned(), reason }))
}
