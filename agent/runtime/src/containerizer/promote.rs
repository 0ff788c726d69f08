//! Moves a running container from the revocable class to the guaranteed class, or gives it another size.
//!
//! The container's specification changes first, so that an agent that starts after a crash can
//! finish the move. The old cgroup stays until the container ends. Memory pages charged to it stay
//! charged there, and its counters are part of the container's totals.

use super::launch::{groups_in, limited_group, tolerate_absent};
use super::{Container, Containerizer};
use crate::containers::{ContainerError, ContainerSpec, SupervisorSpec, state_files::SPEC_FILE};
use headroom_agent_cgroups::Class;
use headroom_agent_state::checkpoint::CheckpointError;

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
        let tree = self.tree_of(&container.launch);
        [container.other, _] = groups_in(tree, &spec).unwrap_or_default();
        let to = tree.map(|tree| limited_group(tree, &spec, self.swap)).transpose();
        let to = to.map_err(|source| ContainerError::Cgroup { id: id.clone(), source })?;
        self.filter_network(&spec, to.as_ref())?;
        let launch = SupervisorSpec { spec, ..container.launch.clone() };
        if let Err(source) = self.save(container, &launch) {
            // The new cgroup is still empty.
            let _ = to.map(|to| to.remove());
            return Err(ContainerError::Checkpoint { id, source });
        }
        container.launch = launch;
        container.other = std::mem::replace(&mut container.cgroup, to);
        container.finish_promotion()
    }

    /// Changes a container's share of the CPUs, and the caller's description. The limits stay.
    pub fn resize(
        &self,
        container: &mut Container,
        request_cpus: f64,
        payload: String,
    ) -> Result<(), ContainerError> {
        let spec = ContainerSpec { request_cpus, payload, ..container.launch.spec.clone() };
        let weighed =
            container.cgroup().map_or(Ok(()), |own| own.set_cpu_weight(spec.weight_cpus()));
        let launch = SupervisorSpec { spec, ..container.launch.clone() };
        tolerate_absent(weighed)
            .map_err(|source| ContainerError::Cgroup { id: container.id(), source })?;
        self.save(container, &launch)
            .map_err(|source| ContainerError::Checkpoint { id: container.id(), source })?;
        container.launch = launch;
        container.finish_promotion()
    }

    /// Through the write-ahead log, which may still hold the specification of the launch.
    fn save(&self, container: &Container, launch: &SupervisorSpec) -> Result<(), CheckpointError> {
        self.durable.save_all(&[(container.dir.join(SPEC_FILE), launch)]).into_iter().collect()
    }
}

impl Container {
    /// Makes the cgroup that Docker is given a slice of systemd. After a promotion that is still the lent one: the
    /// new cgroup holds the processes itself, so it cannot have children with controllers.
    pub(super) fn register_slice(&self) {
        if self.spec().docker.is_none() {
            return;
        }
        let other = self.other.iter().filter(|_| self.spec().class == Class::Guaranteed);
        if let Some(cgroup) = other.chain(&self.cgroup).find(|cgroup| cgroup.exists()) {
            cgroup.register();
            // The file does not tell: systemd may have cleared it while no agent ran.
            if self.spec().docker_options().is_some_and(|options| options.oom_kills_one_process) {
                let _ = cgroup.limit_oom_kill_to_one_process();
            }
        }
    }

    /// Moves processes that are not yet in the container's new cgroup. Does nothing if all are.
    pub fn finish_promotion(&self) -> Result<(), ContainerError> {
        let (Some(from), Some(to)) = (&self.other, &self.cgroup) else { return Ok(()) };
        from.move_all(to).map_err(|source| ContainerError::Cgroup { id: self.id(), source })
    }
}
