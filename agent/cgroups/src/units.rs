//! Which of the agent's cgroups are units of systemd.

use std::path::{Path, PathBuf};

use cgroups_rs::systemd::utils::expand_slice;

use super::naming::{anchor, unit};
use super::systemd::{Limits, Systemd};
use super::{Class, ContainerCgroup, Controller, Group, Hierarchy, Mode, Tree};

/// A container's slice, as a process without a connection to systemd sees it.
#[derive(Debug)]
pub struct SliceUnit {
    /// The name of the unit.
    pub name: String,
    anchor: PathBuf,
}

impl SliceUnit {
    /// The slice whose cgroup has this path below the mount point; `None`: systemd would put no slice there.
    #[must_use]
    pub fn at(path: &str) -> Option<SliceUnit> {
        let cgroup = path.trim_start_matches('/');
        expand_slice(unit(cgroup)).ok().filter(|expanded| expanded == cgroup)?;
        let hierarchy = Hierarchy::detect().ok().filter(|found| found.mode() == Mode::V2)?;
        let anchor = hierarchy.mount_point(Controller::Unified)?.join(cgroup).join(anchor(cgroup));
        Some(SliceUnit { name: unit(cgroup).to_owned(), anchor })
    }

    /// Whether systemd has started it with the agent's limits. Only systemd creates the anchor.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.anchor.is_dir()
    }
}

impl Tree {
    /// Makes slices of the parent and both classes, if they are named so.
    pub(super) fn register_with(&mut self, systemd: Systemd) {
        self.systemd = Some(systemd);
        let [guaranteed, revocable] = Class::ALL.map(|class| Group::clone(&self.slice(class)));
        for group in [self.root(), guaranteed, revocable] {
            group.systemd().inspect(|systemd| systemd.register(group.name(), Limits::of_class));
        }
    }
}

impl ContainerCgroup {
    /// Makes it a slice with its present limits, so that Docker can start a container in it; likewise the cgroup of
    /// the container around it. Does not wait for systemd: see [`SliceUnit::is_active`].
    pub fn register(&self) {
        let Some(systemd) = self.systemd() else { return };
        let above = Path::new(self.name()).parent().and_then(Path::to_str);
        // A class is registered already.
        for cgroup in above.into_iter().chain([self.name()]) {
            systemd.register(cgroup, Limits::of_container);
        }
    }
}

impl Group {
    /// Records a value that was written to the cgroup's files, so that systemd does not undo it.
    pub(super) fn record(&self, change: impl FnOnce(&mut Limits)) {
        if let Some(systemd) = self.systemd() {
            systemd.update(self.name(), change);
        }
    }
}
