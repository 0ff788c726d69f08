//! What frameworks are told about a container.

use super::Container;
use crate::containers::docker::{InstanceStatus, Network};
use headroom_proto::v1 as wire;
use std::net::IpAddr;

impl Container {
    /// `None`: it could not be a batch.
    #[must_use]
    pub fn mean_run_ms(&self, batch: &[wire::BatchTaskStatus]) -> Option<u64> {
        let exit = self.spec().can_be_batch().then(|| self.exit().ok())???;
        let started_ms = batch.first().map_or(exit.started_unix_ms, |first| first.started_ms);
        Some(exit.finished_unix_ms.saturating_sub(started_ms) / batch.len().max(1) as u64)
    }

    /// The container, for frameworks; `node`: the node's address.
    #[must_use]
    pub fn status(&self, node: Option<IpAddr>) -> wire::ContainerStatus {
        let spec = self.spec();
        let shares_node = spec.docker.as_ref().is_none_or(|docker| docker.network == Network::Host);
        let own = if shares_node { None } else { self.addresses() }.unwrap_or_default();
        let of_node = node.iter().map(ToString::to_string).collect();
        let ip_addresses = if shares_node { of_node } else { own.ip_addresses };
        let names = spec.docker.as_ref().and_then(|docker| docker.names.as_ref());
        let docker = spec.docker.as_ref().filter(|docker| docker.network == Network::User);
        let network_name = docker.and_then(|docker| docker.network_name.clone());
        let instance = spec.docker.as_ref().and_then(|docker| docker.instance.as_ref());
        let instance = instance.and_then(|_| InstanceStatus::read(self.dir())).unwrap_or_default();
        let has_tolerance = spec.monitoring.check.as_ref().is_some_and(|it| it.tolerance.is_some());
        wire::ContainerStatus {
            image_id: instance.image_id,
            has_own_volumes: instance.has_own_volumes,
            can_overlap: instance.can_overlap,
            reports_health: instance.reports_health || has_tolerance,
            container_id: spec.id.clone(),
            ip_addresses,
            executor_id: spec.executor().to_owned(),
            parent_id: spec.outer().map(|outer| outer.container.clone()).unwrap_or_default(),
            gpus: spec.gpus.clone(),
            network_name: network_name.unwrap_or_default(),
            peer_key: own.peer_key,
            peer_port: names.map_or(0, |names| names.port.into()),
            ..wire::ContainerStatus::default()
        }
    }
}
