//! Containers that nobody can go on with: launches that failed or were cut short before anything ran, and
//! those whose documents are damaged.

use super::{Containerizer, launch::io_error};
use crate::{
    containers::{ContainerError, ContainerSpec, Remover},
    recovery::Quarantined,
    supervisor::SupervisorHandle,
};
use headroom_linux::removal::remove_tree;
use std::{io, path::Path};
use tracing::warn;

impl Containerizer {
    /// Removes the cgroups and the sandbox of a container that never ran. Without its description the
    /// cgroup is left to those who end strays (`tasks/recovery`).
    pub fn discard(&self, id: &str, spec: Option<&ContainerSpec>) {
        let groups = spec.and_then(|spec| self.groups_of(spec).ok()).unwrap_or_default();
        for group in groups.into_iter().flatten() {
            if let Err(error) = group.clear() {
                warn!(container = id, "cannot remove the cgroup of a failed launch: {error}");
            }
        }
        let sandbox = match spec {
            Some(spec) => Some(self.layout().sandbox(spec)),
            None => self.layout().find_sandbox(id),
        };
        if let Some(sandbox) = &sandbox {
            self.layout().remove_short_way(id, sandbox);
        }
        if let Some(sandbox) = sandbox
            && let Err(error) = remove_tree(&sandbox)
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!("cannot remove the sandbox {} of a failed launch: {error}", sandbox.display());
        }
        self.layout().remove_outputs(id);
    }
    /// Ends a container and sets its documents aside, for a person to look at.
    pub fn quarantine(&self, dir: &Path) {
        end_supervised(dir);
        if let Err(error) = self.layout().set_aside(dir) {
            warn!("cannot remove {}: {error}", dir.display());
        }
    }

    /// Ends a container that was set aside as a whole. Its cgroup goes with the strays.
    pub fn end_quarantined(&self, container: &Quarantined) {
        if container.path.is_dir() {
            end_supervised(&container.path);
        }
    }

    /// Starts the thread that deletes removed directories.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn remover(&self) -> Result<Remover, ContainerError> {
        let dirs = vec![self.layout().removed(), self.layout().removed_volumes()];
        let removed = self.layout().removed();
        Remover::start(dirs).map_err(io_error("-", &removed, "start a thread that empties"))
    }
}

fn end_supervised(dir: &Path) {
    // Without a supervisor there is nobody to ask, and the cgroup is ended by force.
    if let Ok(supervisor) = SupervisorHandle::open(dir)
        && let Err(error) = supervisor.kill(Some(0))
    {
        warn!("{error}");
    }
}
