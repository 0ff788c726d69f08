//! Applies the node's settings for the work of others.

use super::TaskManager;
use crate::{
    cgroup::{CgroupError, Class, Tree},
    runtime::caches,
    runtime::containers::{ContainerSpec, IsolationPolicy, is_this_machine},
};
use headroom_agent_core::status_update::Kill;
use headroom_allocator_core::tasks::Reason;
use headroom_client::discovery::Allocators;
use tokio::sync::watch;
use tracing::warn;

impl TaskManager {
    /// Takes orders of these allocators. Users of their machines are not local here, unless it is this one.
    #[must_use]
    pub fn with_allocators(mut self, allocators: &Allocators) -> Self {
        self.allocators = allocators.clone();
        self.isolation.is_allocator_remote = self.isolation.is_on()
            && !(allocators.is_one() && is_this_machine(&allocators.place()));
        self
    }

    pub(crate) fn with_docker_absence(mut self, absence: watch::Receiver<Option<String>>) -> Self {
        self.docker_absence = Some(absence);
        self
    }

    pub(crate) fn isolation_policy(&self) -> IsolationPolicy {
        self.isolation.clone()
    }

    /// Refuses a container that may not run here, and isolates it if it must be.
    pub(super) fn admit(
        &self,
        spec: &mut ContainerSpec,
        accepts_isolation: bool,
    ) -> Result<(), String> {
        self.access.check_container(spec)?;
        if let Some(refusal) = self.image_refusal.filter(|_| spec.image.is_some()) {
            return Err(refusal.to_owned());
        }
        self.isolation.apply(spec, accepts_isolation);
        if self.has_package_cache {
            caches::add_package_cache(self.containerizer.layout(), spec);
        }
        Ok(())
    }

    /// The kill for a lent container that an earlier agent has started, if the settings no longer allow it.
    pub(super) fn kill_if_excluded(&self, spec: &ContainerSpec) -> Option<Kill> {
        let is_excluded = spec.class == Class::Revocable
            && !spec.is_outer()
            && (self.access.check_container(spec).is_err()
                || self.isolation.is_stricter_than(spec));
        is_excluded
            .then(|| Kill::new(Reason::Preempted, "the settings of its node no longer allow it"))
    }

    /// Sets one bound for all lent tasks. `None`: the default.
    pub(super) fn limit_lent_pids(&self, limit: Option<u32>) {
        let trees = self.containerizer.tree().into_iter().flat_map(Tree::with_predecessors);
        for lent in trees.map(Tree::revocable) {
            let set =
                limit.map_or_else(|| lent.limit_pids_to_half(), |_| lent.set_pids_limit(limit));
            // The agent names a missing controller at its start.
            if let Err(error) = set
                && !matches!(error, CgroupError::NoController { .. })
            {
                warn!("lent tasks may use up the node's processes: {error}");
            }
        }
    }
}
