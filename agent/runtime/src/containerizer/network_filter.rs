//! Gives isolated containers their [`NetworkFilter`], before their first process exists.

use crate::{
    containerizer::{Container, Containerizer},
    containers::{ContainerError, ContainerSpec, Scope},
    network::{NetworkFilter, NetworkPolicy, TaskOwner},
};
use headroom_agent_cgroups::{Class, ContainerCgroup, Tree};
use headroom_linux::mount_api::can_isolate;
use nix::unistd::geteuid;
use std::sync::{Arc, OnceLock};
use tracing::warn;

/// The node's filter. It is loaded at its first use, because a cluster of one machine may never isolate a task.
#[derive(Clone, Debug)]
pub struct LazyNetworkFilter {
    policy: NetworkPolicy,
    tree: Option<Tree>,
    /// Also for tasks that only have an image, and for the processes that fetch images.
    covers_images: bool,
    loaded: Arc<OnceLock<Result<NetworkFilter, String>>>,
}

impl LazyNetworkFilter {
    /// `None`: the node isolates no tasks.
    pub fn new(scope: Scope, policy: NetworkPolicy, tree: Option<&Tree>) -> Option<Self> {
        (scope != Scope::Nobody).then(|| Self {
            policy,
            tree: tree.cloned(),
            covers_images: scope.covers_everybody(),
            loaded: Arc::default(),
        })
    }

    /// # Errors
    /// A sentence that says what the node lacks for isolating tasks.
    pub fn get(&self) -> Result<&NetworkFilter, &String> {
        let load = || match &self.tree {
            _ if !geteuid().is_root() => Err("its agent does not run as root".to_owned()),
            _ if !can_isolate() => Err("its kernel is older than Linux 5.12".to_owned()),
            None => Err("its agent has no cgroups".to_owned()),
            Some(tree) => NetworkFilter::load(self.policy.clone(), tree),
        };
        let explain = |lack| {
            format!(
                "the node cannot isolate lent tasks: {lack}; `isolation = \"off\"` in agent.toml lends without \
                 isolation"
            )
        };
        self.loaded.get_or_init(|| load().map_err(explain)).as_ref()
    }

    pub fn for_images(&self) -> Option<&NetworkFilter> {
        if self.covers_images { self.get().ok() } else { None }
    }

    /// Opens the container's listeners to the other tasks of its owner.
    fn register(&self, spec: &ContainerSpec, cgroup: &ContainerCgroup) -> Result<(), String> {
        let is_lent_to_others = spec.class == Class::Revocable && spec.no_new_privs;
        let is_needed = self.loaded.get().is_some() || is_lent_to_others || spec.hides_node();
        if !is_needed || spec.docker.is_some() {
            return Ok(());
        }
        let Ok(filter) = self.get() else { return Ok(()) };
        let owner = match spec.principal.as_str() {
            "" => TaskOwner::Account(spec.user.clone().unwrap_or_default()),
            name => TaskOwner::Principal(name.to_owned()),
        };
        filter.register(cgroup, &owner)
    }

    fn attach(&self, spec: &ContainerSpec, cgroup: Option<&ContainerCgroup>) -> Result<(), String> {
        let filter = match &spec.isolation {
            None => None,
            Some(_) if spec.hides_node() => Some(self.get()?),
            Some(_) => self.for_images(),
        };
        filter.zip(cgroup).map_or(Ok(()), |(filter, cgroup)| filter.attach(cgroup))
    }
}

impl Containerizer {
    /// Filters the network of isolated containers.
    pub fn with_network_filter(mut self, filter: Option<LazyNetworkFilter>) -> Self {
        self.network = filter;
        self
    }

    /// Attaches the filter if the container is isolated. It stays so after a promotion.
    pub(crate) fn filter_network(
        &self,
        spec: &ContainerSpec,
        cgroup: Option<&ContainerCgroup>,
    ) -> Result<(), ContainerError> {
        let Some(filter) = &self.network else { return Ok(()) };
        let registered = cgroup.map_or(Ok(()), |cgroup| filter.register(spec, cgroup));
        registered
            .and_then(|()| filter.attach(spec, cgroup))
            .map_err(|reason| ContainerError::NetworkFilter { id: spec.id.clone(), reason })
    }

    /// Replaces the programs of an earlier agent, which would miss new settings, addresses and tasks.
    pub fn renew_network_filters<'a>(&self, containers: impl Iterator<Item = &'a Container>) {
        let Some(filter) = &self.network else { return };
        let cgroups = containers.flat_map(|container| {
            let both = container.cgroup.iter().chain(&container.other);
            both.filter(|cgroup| cgroup.exists()).map(|cgroup| (container.spec(), cgroup))
        });
        let mut cgroups: Vec<_> = cgroups.collect();
        // An isolated container loads the filter, and all are known before the first one gets it.
        cgroups.sort_by_key(|(spec, _)| !spec.hides_node());
        let registered = cgroups.iter().map(|(spec, cgroup)| (spec, filter.register(spec, cgroup)));
        let attached =
            cgroups.iter().map(|(spec, cgroup)| (spec, filter.attach(spec, Some(cgroup))));
        for (spec, outcome) in registered.chain(attached) {
            if let Err(error) = outcome {
                warn!(task = spec.task, "cannot renew the task's network filter: {error}");
            }
        }
    }
}
