//! The parent cgroup of all containers of one class. It sets the CPU priority of all of them.

use std::ops::Deref;

use super::{CgroupError, Controller, Group, Hierarchy, group, naming::is_anchor};

/// The means by which a slice got a lower CPU priority than its sibling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demotion {
    /// `cpu.idle`: the slice runs only if its sibling does not need the CPU.
    Idle,
    /// The minimum weight, which has nearly the same effect. For kernels that refuse `cpu.idle`; those
    /// before 5.15 do not have it.
    LeastWeight,
}

/// The cgroup of all guaranteed or all revocable containers.
#[derive(Clone, Debug)]
pub struct Slice {
    group: Group,
}

impl Deref for Slice {
    type Target = Group;
    fn deref(&self) -> &Group {
        &self.group
    }
}

impl Slice {
    pub(super) fn new(group: Group) -> Slice {
        Slice { group }
    }

    /// The cgroups of its containers, as the hierarchy of `controller` has them.
    pub fn children(&self, hierarchy: &Hierarchy, controller: Controller) -> Vec<Group> {
        let dirs = self.dir(controller).and_then(|dir| group::children(&dir.path).ok());
        let dirs = dirs.into_iter().flatten().filter(|dir| !is_anchor(dir));
        let name = |dir: std::path::PathBuf| {
            Some(format!("{}/{}", self.name(), dir.file_name()?.to_str()?))
        };
        dirs.filter_map(name).map(|name| Group::new(hierarchy, &name)).collect()
    }

    /// Gives the slice a lower CPU priority than its sibling, or the same one. Returns the means.
    pub fn set_idle(&self, idle: bool) -> Result<Demotion, CgroupError> {
        match self.group.set_cpu_idle(idle) {
            Ok(()) => Ok(Demotion::Idle),
            Err(_) => {
                self.group.set_cpu_weight(if idle { 0.0 } else { 1.0 })?;
                Ok(Demotion::LeastWeight)
            }
        }
    }
}
