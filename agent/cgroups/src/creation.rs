//! Creates the directories of the agent's cgroups, and enables their controllers.

use std::{
    ffi::CStr,
    fs,
    path::{Path, PathBuf},
};

use headroom_agent_core::unavailable::Absence;
use headroom_linux::xattr;
use nix::unistd::{AccessFlags, access};

use super::group::make_dir;
use super::{CgroupError, Class, Controller, Hierarchy, Tree, control_file};

/// Tells the cgroups that an agent has created on the way to its parent from those of the operator.
const CREATED: &CStr = c"trusted.headroom.created";

fn make_ancestor(dir: &Path) -> Result<(), CgroupError> {
    if fs::create_dir(dir).is_err() {
        return make_dir(dir);
    }
    // Without the attribute, the cgroup merely stays.
    let _ = xattr::set(dir, CREATED, "yes");
    Ok(())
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
            // They mostly have one cause.
            let of_cpu = tree
                .absences
                .iter()
                .map(Absence::to_string)
                .find(|it| it.contains("controller cpu "));
            return Err(CgroupError::NothingUsable {
                parent: parent.to_owned(),
                reason: of_cpu.unwrap_or_default(),
            });
        }
        Ok(tree)
    }

    /// Removes the empty cgroups above a nested parent, as far as agents have created them.
    pub fn remove_created_ancestors(&self) {
        for place in self.hierarchy.places().values() {
            for dir in self.ancestors(&place.mount).iter().rev() {
                if xattr::read(dir, CREATED).is_ok() {
                    // The kernel refuses while it has another agent's cgroups.
                    let _ = fs::remove_dir(dir);
                }
            }
        }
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
            answer.map_err(|errno| CgroupError::file(dir, "create cgroups in", errno.into()))
        })
    }

    fn create_dirs(&self, mount: &Path) -> Result<(), CgroupError> {
        self.ancestors(mount).iter().try_for_each(|dir| make_ancestor(dir))?;
        self.members(mount).iter().try_for_each(|dir| make_dir(dir))
    }

    /// On cgroup v2, a controller must be enabled in all ancestors of the cgroups that use it. A
    /// cgroup with processes can't enable controllers (no-internal-process rule, cgroup-v2.rst).
    fn create_v2(&self, mount: &Path, controller: Option<&str>) -> Result<(), CgroupError> {
        let Some(controller) = controller else { return self.create_dirs(mount) };
        enable(mount, controller)?;
        for dir in self.ancestors(mount) {
            make_ancestor(&dir)?;
            enable(&dir, controller)?;
        }
        self.create_dirs(mount)?;
        // Supervisors are directly in their cgroup, so that one can't enable controllers.
        let classes = Class::ALL.map(|class| mount.join(self.naming.class(class)));
        classes.iter().try_for_each(|dir| enable(dir, controller))
    }

    /// The parent cgroup and its ancestors, topmost first.
    fn ancestors(&self, mount: &Path) -> Vec<PathBuf> {
        let mut dir = mount.to_owned();
        let step = |name| {
            dir.push(name);
            dir.clone()
        };
        self.parent().split('/').map(step).collect()
    }

    /// The cgroups of both classes and of the supervisors. A scope comes and goes with its processes.
    fn members(&self, mount: &Path) -> Vec<PathBuf> {
        let supervisors = (!self.naming.is_slices()).then(|| self.naming.supervisors());
        let classes = Class::ALL.map(|class| self.naming.class(class));
        classes.into_iter().chain(supervisors).map(|name| mount.join(name)).collect()
    }
}

/// Enables `controller` for the children of `dir`, if necessary.
pub(super) fn enable(dir: &Path, controller: &str) -> Result<(), CgroupError> {
    let file = dir.join("cgroup.subtree_control");
    if control_file::read(&file)?.split_whitespace().any(|word| word == controller) {
        return Ok(());
    }
    if has_own_processes(dir)? {
        return Err(CgroupError::InternalProcesses { path: dir.to_owned() });
    }
    control_file::write(&file, &format!("+{controller}"))
}

/// Whether a cgroup other than the root has processes. The kernel then refuses to enable memory and
/// io. It would accept cpu and pids, but then no process could join the children
/// (cgroup_vet_subtree_control_enable, kernel/cgroup/cgroup.c). The agent needs all controllers or
/// none.
pub(super) fn has_own_processes(dir: &Path) -> Result<bool, CgroupError> {
    // Only the root has no type.
    if !dir.join("cgroup.type").exists() {
        return Ok(false);
    }
    Ok(!control_file::read(&dir.join("cgroup.procs"))?.trim().is_empty())
}
