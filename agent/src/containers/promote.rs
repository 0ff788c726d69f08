//! Moves a running container from the revocable class to the guaranteed class, or gives it another size.
//!
//! The container's specification changes first, so that an agent that starts after a crash can
//! finish the move. The old cgroup stays until the container ends. Memory pages charged to it stay
//! charged there, and its counters are part of the container's totals.

use super::launch::{limited_group, tolerate_absent};
use super::{Container, ContainerError, ContainerSpec, Containerizer, Launch};
use crate::checkpoint;
use crate::supervisor::SPEC_FILE;

impl Containerizer {
    /// Moves a container to the class of `spec`, which otherwise differs only in amounts. After an
    /// error the container is either unchanged, or [`Container::finish_promotion`] completes the
    /// move.
    pub fn promote(
        &self,
        container: &mut Container,
        spec: ContainerSpec,
    ) -> Result<(), ContainerError> {
        let id = spec.id.clone();
        spec.validate().map_err(|source| ContainerError::Spec { id: id.clone(), source })?;
        // Whatever becomes of the new cgroup, it goes at the container's end.
        [container.other, _] = self.groups_of(&spec).unwrap_or_default();
        let to = self.tree().map(|tree| limited_group(tree, &spec)).transpose();
        let to = to.map_err(|source| ContainerError::Cgroup { id: id.clone(), source })?;
        let launch = Launch { spec, ..container.launch.clone() };
        if let Err(source) = checkpoint::save(&container.dir.join(SPEC_FILE), &launch) {
            // The new cgroup is still empty.
            let _ = to.map(|to| to.remove());
            return Err(ContainerError::Checkpoint { id, source });
        }
        container.launch = launch;
        container.other = std::mem::replace(&mut container.cgroup, to);
        container.finish_promotion()
    }
}

impl Container {
    /// Changes the share of the CPUs, and the caller's description. The limits stay.
    pub fn resize(&mut self, request_cpus: f64, payload: String) -> Result<(), ContainerError> {
        let spec = ContainerSpec { request_cpus, payload, ..self.launch.spec.clone() };
        let launch = Launch { spec, ..self.launch.clone() };
        let weighed = self.cgroup.as_ref().map_or(Ok(()), |own| own.set_cpu_weight(request_cpus));
        tolerate_absent(weighed)
            .map_err(|source| ContainerError::Cgroup { id: self.id(), source })?;
        checkpoint::save(&self.dir.join(SPEC_FILE), &launch)
            .map_err(|source| ContainerError::Checkpoint { id: self.id(), source })?;
        self.launch = launch;
        self.finish_promotion()
    }

    /// Moves processes that are not yet in the container's new cgroup. Does nothing if all are.
    pub fn finish_promotion(&self) -> Result<(), ContainerError> {
        let (Some(from), Some(to)) = (&self.other, &self.cgroup) else { return Ok(()) };
        from.move_all(to).map_err(|source| ContainerError::Cgroup { id: self.id(), source })
    }
}
