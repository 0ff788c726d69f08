//! Lent tasks that have run since release 0.1.0. That release had them in `<parent>/revocable`, and took CPUs back by
//! a quota on that cgroup.
//!
//! They stay there until they end, because their supervisors know no other place.

use std::path::Path;

use tracing::warn;

use super::{CgroupError, Class, Group, Slice, Tree};

const NAME: &str = "revocable";

impl Tree {
    /// The cgroup of a class in which release 0.1.0 left containers.
    pub(super) fn former_slice(&self, class: Class) -> Option<Slice> {
        let name = format!("{}/{NAME}", self.parent());
        let group = (class == Class::Revocable && !self.naming.is_slices())
            .then(|| Group::new(self.hierarchy(), &name))?;
        is_there(&group).then(|| Slice::new(group))
    }

    /// The cgroup that a container has had since then. `path`: its id, behind that of its outer container.
    pub(super) fn former_group(&self, class: Class, path: &str) -> Option<Group> {
        let slice = self.former_slice(class)?;
        let group = Group::new(self.hierarchy(), &format!("{}/{path}", slice.name()));
        is_there(&group).then_some(group)
    }

    /// Has the tasks there treated as all lent work.
    pub(super) fn adopt_former_slice(&self) {
        if let Err(error) = self.release_former_slice() {
            warn!("lent tasks of an earlier release keep their CPU quota: {error}");
        }
    }

    /// Nobody raises the old quota any more. As all lent work, these tasks yield to guaranteed ones.
    pub(super) fn release_former_slice(&self) -> Result<(), CgroupError> {
        let Some(slice) = self.former_slice(Class::Revocable) else { return Ok(()) };
        if slice.remove_empty() {
            return Ok(());
        }
        slice.set_bandwidth(None)?;
        slice.renew_oom_scores()?;
        slice.set_idle(true).map(drop)
    }
}

/// The former release used fewer controllers.
fn is_there(group: &Group) -> bool {
    group.distinct_dirs().into_iter().any(Path::is_dir)
}
