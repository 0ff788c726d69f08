//! Which of an instance's two addresses gets its connections.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use bollard::models::{EndpointIpamConfig, EndpointSettings};
use headroom_agent_runtime::containers::docker::Instance;
use headroom_linux::log_line;

use super::listing::Listed;
use super::redirects::{self, Redirects};
use crate::{Daemon, DockerError};

/// The addresses of an instance in one network.
#[derive(Clone, Copy, Debug)]
struct Pair {
    own: Ipv4Addr,
    other: Ipv4Addr,
}

/// One container's side of it.
#[derive(Debug, Default)]
pub(crate) struct Routing {
    /// By the name of the network.
    pairs: BTreeMap<String, Pair>,
    /// Some network has no pair for it.
    is_partial: bool,
    /// `None`: this node cannot redirect.
    redirects: Option<Redirects>,
}

impl Routing {
    /// Takes the addresses that the predecessor does not have.
    pub(crate) async fn choose(
        daemon: &Daemon,
        meta: &Path,
        instance: &Instance,
        networks: &[&str],
        predecessor: Option<&Listed>,
    ) -> Result<Self, DockerError> {
        let mut routing = Self::default();
        for &network in networks {
            let Some([first, second]) = daemon.address_pair(meta, network, instance).await? else {
                routing.is_partial = true;
                continue;
            };
            let is_taken = predecessor.and_then(|it| it.addresses.get(network)) == Some(&first);
            let (own, other) = if is_taken { (second, first) } else { (first, second) };
            routing.pairs.insert(network.to_owned(), Pair { own, other });
        }
        Ok(routing)
    }

    /// Adds the container's address to its endpoint in a network.
    pub(crate) fn fix_address(&self, network: &str, endpoint: &mut EndpointSettings) {
        if let Some(pair) = self.pairs.get(network) {
            let config: &mut EndpointIpamConfig = endpoint.ipam_config.get_or_insert_default();
            config.ipv4_address.get_or_insert_with(|| pair.own.to_string());
        }
    }

    /// Before the container starts: applies the node's redirects to it, and keeps connections with its predecessor.
    pub(crate) fn begin(
        &mut self,
        (meta, boot_id): (&Path, &str),
        cgroup: &Path,
        predecessor: Option<&Listed>,
    ) -> io::Result<()> {
        let redirects = Redirects::open(meta, boot_id)?;
        for (network, Pair { own, other }) in &self.pairs {
            match predecessor.is_some_and(|it| it.addresses.get(network) == Some(other)) {
                true => redirects.point(*own, *other)?,
                false => redirects.point(*other, *own)?,
            }
        }
        let own: Vec<_> = self.pairs.values().map(|pair| pair.own).collect();
        self.redirects.insert(redirects).attach(cgroup, &own)
    }

    /// Whether clients would follow it to a successor. What holds for its process `pid` holds for theirs.
    pub(crate) fn is_seamless(&self, cgroup: &Path, pid: i32) -> bool {
        !self.is_partial && self.redirects.is_some() && redirects::apply_to(cgroup, pid)
    }

    /// The container is ready: it gets all new connections.
    pub(crate) fn take_over(&self) {
        self.change(|redirects, _, pair| redirects.point(pair.other, pair.own));
    }

    /// The container has exited: the instance's other one gets them, if there is one.
    pub(crate) async fn finish(&self, daemon: &Daemon, instance: &Instance) {
        if self.redirects.is_none() || self.pairs.is_empty() {
            return;
        }
        let Ok(mut others) = daemon.containers().await else { return };
        others.retain(|other| other.is_running && instance.owns(&other.labels));
        self.change(|redirects, network, Pair { own, other }| {
            match others.iter().any(|it| it.addresses.get(network) == Some(&other)) {
                true => redirects.point(own, other),
                false => redirects.clear(own).and_then(|()| redirects.clear(other)),
            }
        });
    }

    fn change(&self, change: impl Fn(&Redirects, &str, Pair) -> io::Result<()>) {
        let Some(redirects) = &self.redirects else { return };
        for (network, pair) in &self.pairs {
            if let Err(error) = change(redirects, network, *pair) {
                log_line!("cannot redirect connections in the network {network}: {error}");
            }
        }
    }
}
