//! Gives isolated containers their [`NetworkFilter`], before their first process exists.

use super::{ContainerError, ContainerSpec, Containerizer};
use crate::{
    cgroup::{ContainerCgroup, Tree},
    config::Config,
    runtime::network::{NetworkFilter, NetworkPolicy},
};
use headroom_proto::v1 as wire;
use tracing::warn;

/// `Ok(None)`: the node isolates no tasks. After an error they are isolated without the filter.
pub(crate) fn load_network_filter(
    config: &Config,
    tree: Option<&Tree>,
) -> Result<Option<NetworkFilter>, wire::Absence> {
    if !config.isolates() {
        return Ok(None);
    }
    let policy = NetworkPolicy {
        allowed_host_ports: config.allowed_host_ports.clone(),
        allowed_networks: config.allowed_networks.clone(),
        denied_networks: config.denied_networks.clone(),
    };
    let tree = tree.ok_or_else(|| "the agent has no cgroups".to_owned());
    tree.and_then(|tree| NetworkFilter::load(policy, tree)).map(Some).map_err(|reason| {
        let reason = format!("{reason}; isolated tasks can reach the node's services");
        warn!("no network filter: {reason}");
        wire::Absence { signal: "network filter".to_owned(), reason }
    })
}

impl Containerizer {
    /// Filters the network of isolated containers.
    #[must_use]
    pub fn with_network_filter(mut self, network_filter: Option<NetworkFilter>) -> Containerizer {
        self.network = network_filter;
        self
    }

    /// Attaches the filter if the container is isolated. It stays so after a promotion.
    pub(super) fn filter_network(
        &self,
        spec: &ContainerSpec,
        cgroup: Option<&ContainerCgroup>,
    ) -> Result<(), ContainerError> {
        let filter = self.network.as_ref().filter(|_| spec.isolation.is_some());
        let Some((filter, cgroup)) = filter.zip(cgroup) else { return Ok(()) };
        let failed = |reason| ContainerError::NetworkFilter { id: spec.id.clone(), reason };
        filter.attach(cgroup).map_err(failed)
    }
}
