//! Applies the node's settings for the work of others.

use super::TaskManager;
use headroom_agent_cgroups::{CgroupError, Class, Tree};
use headroom_agent_core::status_update::Kill;
use headroom_agent_runtime::{
    caches,
    containers::{ContainerSpec, IsolationPolicy, Launcher},
};
use headroom_authorization::grant::PERSON_UIDS;
use headroom_client::discovery::Allocators;
use headroom_proto::v1 as wire;
use headroom_types::task_status::Reason;
use tokio::sync::watch;
use tracing::warn;

impl TaskManager {
    /// Takes orders of these allocators.
    #[must_use]
    pub fn with_allocators(mut self, allocators: &Allocators) -> Self {
        self.allocators = allocators.clone();
        self
    }

    pub(crate) const fn with_enforceable_isolation(mut self, is_enforceable: bool) -> Self {
        self.isolation.is_enforceable = is_enforceable;
        self
    }

    pub(crate) fn with_docker_absence(mut self, absence: watch::Receiver<Option<String>>) -> Self {
        self.docker_absence = Some(absence);
        self
    }

    pub(crate) fn isolation_policy(&self) -> IsolationPolicy {
        self.isolation.clone()
    }

    /// Runs the task of a person who has no account on this node under the number that the allocator has given them.
    pub(super) fn choose_account(&self, spec: &mut ContainerSpec, person: Option<wire::Person>) {
        let Some(wire::Person { name, uid }) = person else { return };
        let is_theirs = spec.docker.is_none() && spec.user.as_ref() == Some(&name);
        if is_theirs && PERSON_UIDS.contains(&uid) && self.access.lacks_account(&name) {
            spec.run_as_number(uid);
        }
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
        self.isolation.apply(spec, Launcher::of(spec.no_new_privs, accepts_isolation));
        if self.has_package_cache {
            caches::add_package_cache(self.containerizer.layout(), spec);
        }
        Ok(())
    }

    /// The kill for a lent container that an earlier agent has started, if the settings no longer allow it.
    pub(super) fn kill_if_excluded(&self, spec: &ContainerSpec) -> Option<Kill> {
        let is_excluded = spec.class == Class::Revocable
            && !spec.is_outer()
            && (self.access_of_running.check_container(spec).is_err()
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
