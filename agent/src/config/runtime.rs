//! The parts of the agent's settings that the runtime needs, as the runtime's own types.

use super::Config;
use headroom_agent_cgroups::Tree;
use headroom_agent_runtime::{
    containerizer::LazyNetworkFilter,
    containers::{Floors, IsolationSettings, Scope},
    network::NetworkPolicy,
    sandboxes::CollectorSettings,
};
use headroom_linux::mount_api::can_isolate;
use nix::unistd::Uid;
use std::time::Duration;

impl Config {
    #[must_use]
    pub fn isolation_settings(&self) -> IsolationSettings {
        IsolationSettings {
            isolation: self.isolation,
            lend_only: self.lend_only,
            has_remote_allocator: self.has_remote_allocator,
            state_dir: self.state_dir.clone(),
            hidden_paths: self.hidden_paths.clone(),
            readable_paths: self.readable_paths.clone(),
            writable_paths: self.writable_paths.clone(),
            task_ca_file: self.task_ca_file.clone(),
            share_homes: self.share_homes,
            lent_huge_pages: self.lent_huge_pages,
            lent_core_dumps: self.lent_core_dumps,
        }
    }

    /// Returns `None` if the node isolates no tasks.
    pub(crate) fn network_filter(&self, tree: Option<&Tree>) -> Option<LazyNetworkFilter> {
        let policy = NetworkPolicy {
            allowed_host_ports: self.allowed_host_ports.clone(),
            allowed_networks: self.allowed_networks.clone(),
            denied_networks: self.denied_networks.clone(),
        };
        LazyNetworkFilter::new(self.isolation_scope(), policy, tree)
    }

    pub(crate) fn collector_settings(&self) -> CollectorSettings {
        CollectorSettings {
            layout: self.layout(),
            delay: Duration::from_secs(self.gc_delay_s),
            headroom_percent: self.gc_disk_headroom_percent,
            fetcher_cache_bytes: self.fetch().cache_bytes,
            floor_bytes: self.disk_floor_bytes(),
            lends_only: self.lend_only,
            cache_bounds: self.cache_bounds(),
        }
    }

    pub(crate) fn floors(&self) -> Floors {
        Floors::new(self.state_dir.clone(), self.disk_floor_bytes(), self.writable_paths.clone())
    }

    pub(crate) fn disk_floor_bytes(&self) -> Option<u64> {
        self.lent_disk_floor_mib.map(|mib| mib.saturating_mul(1 << 20))
    }

    /// Why this node runs no images without Docker. `None`: it does.
    pub(crate) fn image_refusal(&self) -> Option<&'static str> {
        if self.image_cache_mib == 0 {
            Some("this node runs no images (image_cache_mib in its agent's settings)")
        } else if !Uid::effective().is_root() || !can_isolate() {
            Some("this node runs no images: that needs Linux 5.12, and an agent that runs as root")
        } else {
            None
        }
    }

    const fn isolation_scope(&self) -> Scope {
        Scope::of(self.isolation, self.lend_only)
    }

    /// Whether this node isolates any lent tasks.
    #[must_use]
    pub const fn isolates(&self) -> bool {
        !matches!(self.isolation_scope(), Scope::Nobody)
    }

    /// Whether it also isolates those of its own users and of the operator.
    #[must_use]
    pub const fn isolates_everybody(&self) -> bool {
        self.isolation_scope().covers_everybody()
    }

    /// Whether the node lends only while it can isolate, because its lent tasks come from other machines.
    #[must_use]
    pub const fn lends_only_with_isolation(&self) -> bool {
        self.is_strict() || self.isolates() && self.has_remote_allocator
    }
}
