//! Networks that the agent makes: the containers of one job find each other there by name.

use super::{
    Daemon, DockerError,
    body::OWNER_LABEL,
    daemon::found,
    error::refused,
    options::{map, text},
};
use bollard::{
    errors::Error,
    models::{
        ContainerCreateBody, EndpointSettings, Ipam, IpamConfig, NetworkConnectRequest,
        NetworkCreateRequest, NetworkInspect,
    },
    query_parameters::{InspectNetworkOptions, ListNetworksOptions},
};
use headroom_agent_runtime::containers::{
    Layout,
    docker::{DockerContext, DockerSpec},
};
use headroom_proto::v1::DockerNetworkOptions;
use nix::fcntl::{Flock, FlockArg};
use std::{
    collections::HashMap,
    fs::File,
    path::{Path, PathBuf},
    time::Duration,
};

/// A supervisor asks for a lock so often, with this pause. Then it goes on without. Right after a boot, Docker can take
/// half a minute for a network.
const LOCK_TRIES: u32 = 12_000;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// Locks a directory that all supervisors of the node share. `dir` is that of one container.
async fn lock(dir: &Path, shared: fn(&Layout) -> PathBuf, how: FlockArg) -> Option<Flock<File>> {
    let mut file = File::open(shared(&Layout::of_container(dir)?)).ok()?;
    for _ in 0..LOCK_TRIES {
        match Flock::lock(file, how) {
            Ok(lock) => return Some(lock),
            Err((unlocked, _)) => file = unlocked,
        }
        tokio::time::sleep(LOCK_PAUSE).await;
    }
    None
}

/// Makes the networks that the container in `dir` lacks. Nobody removes them while the result is kept.
pub(super) async fn prepare(
    daemon: &Daemon,
    dir: &Path,
    docker: &DockerSpec,
    owner: &str,
) -> Result<Option<Flock<File>>, DockerError> {
    if docker.own_networks().next().is_none() {
        return Ok(None);
    }
    let in_use = lock(dir, Layout::containers, FlockArg::LockSharedNonblock).await;
    // Docker before 25 makes two networks of one name, and then refuses that name.
    let _alone = lock(dir, Layout::meta, FlockArg::LockExclusiveNonblock).await;
    for network in docker.own_networks() {
        let endpoint = docker.options.as_ref().and_then(|options| options.endpoints.get(network));
        daemon.have_network(network, owner, endpoint.and_then(|it| it.network.as_ref())).await?;
    }
    Ok(in_use)
}

/// The other names of a container on its first network.
pub(super) fn aliases(body: &ContainerCreateBody) -> Vec<String> {
    let networks = body.networking_config.iter().flat_map(|it| &it.endpoints_config);
    let aliases = networks.flat_map(HashMap::values).flat_map(|joined| &joined.aliases);
    aliases.flatten().cloned().collect()
}

/// Removes the container, and those networks that only it still used.
pub(super) async fn clear_up(
    name: &str,
    dir: &Path,
    docker: Option<&DockerSpec>,
    place: &DockerContext,
) -> Result<(), DockerError> {
    let daemon = Daemon::connect(&place.socket).await?;
    match Layout::of_container(dir) {
        Some(layout) => daemon.save_and_remove(&layout, name).await?,
        None => daemon.remove(name).await?,
    }
    for network in docker.iter().copied().flat_map(DockerSpec::own_networks) {
        let _unused = lock(dir, Layout::containers, FlockArg::LockExclusiveNonblock).await;
        daemon.leave_network(network, &place.owner).await;
    }
    Ok(())
}

impl Daemon {
    /// Connects a container that does not run yet to one more network.
    pub(super) async fn join(
        &self,
        network: &str,
        container: &str,
        joined: EndpointSettings,
    ) -> Result<(), DockerError> {
        let request = NetworkConnectRequest {
            container: container.to_owned(),
            endpoint_config: Some(joined),
        };
        let what = format!("join the network {network}");
        self.quickly(&what, self.quick.connect_network(network, request)).await
    }

    /// Makes a network, unless there is one with this name. That must be as `asked`, if the task says how.
    async fn have_network(
        &self,
        name: &str,
        owner: &str,
        asked: Option<&DockerNetworkOptions>,
    ) -> Result<(), DockerError> {
        let what = format!("create the network {name}");
        let difference = |found: &NetworkInspect| difference(asked?, found);
        let mut found = match self.find_network(name, &what).await {
            Err(DockerError::Refused { .. }) => {
                self.remove_duplicates(name, owner, &what).await?;
                self.find_network(name, &what).await?
            }
            found => found?,
        };
        if found.as_ref().and_then(difference).is_some() {
            // Its last container may just have exited.
            self.leave_network(name, owner).await;
            found = self.find_network(name, &what).await?;
        }
        if let Some(found) = found {
            let Some(key) = difference(&found) else { return Ok(()) };
            let why = format!(
                "it exists and differs in `{key}`; stop all containers in it (`headroom job stop`, or \
                 `docker compose down`), and remove it if it remains"
            );
            return Err(refused(&what, &why));
        }
        let request = request(name, owner, &asked.cloned().unwrap_or_default());
        self.slowly(&what, async {
            match self.create_network(request).await {
                // Another container of the job was quicker.
                Err(Error::DockerResponseServerError { status_code: 409, .. }) => Ok(()),
                made => made,
            }
        })
        .await
    }

    /// Docker finishes a request whose sender has gone, so a start that was killed can leave a second network of one
    /// name. Removes those of this agent until one is left; Docker keeps any that is in use.
    async fn remove_duplicates(
        &self,
        name: &str,
        owner: &str,
        what: &str,
    ) -> Result<(), DockerError> {
        let mut all =
            self.quickly(what, self.quick.list_networks(None::<ListNetworksOptions>)).await?;
        all.retain(|network| network.name.as_deref() == Some(name));
        let mut left = all.len();
        for network in all {
            let is_own =
                network.labels.is_some_and(|it| it.get(OWNER_LABEL).is_some_and(|it| it == owner));
            if let Some(id) = network.id.filter(|_| is_own && left > 1) {
                left -= usize::from(self.slowly(what, self.slow.remove_network(&id)).await.is_ok());
            }
        }
        Ok(())
    }

    async fn find_network(
        &self,
        name: &str,
        what: &str,
    ) -> Result<Option<NetworkInspect>, DockerError> {
        let request = self.quick.inspect_network(name, None::<InspectNetworkOptions>);
        self.quickly(what, found(request)).await
    }

    /// Removes the network if this agent made it. Docker refuses that while a container uses it.
    async fn leave_network(&self, name: &str, owner: &str) {
        let network = self.quick.inspect_network(name, None::<InspectNetworkOptions>).await;
        let labels = network.ok().and_then(|network| network.labels).unwrap_or_default();
        if labels.get(OWNER_LABEL).is_some_and(|label| label == owner) {
            let _ = self.quick.remove_network(name).await;
        }
    }
}

pub(super) fn request(
    name: &str,
    owner: &str,
    asked: &DockerNetworkOptions,
) -> NetworkCreateRequest {
    let mut labels = map(&asked.labels).unwrap_or_default();
    labels.insert(OWNER_LABEL.to_owned(), owner.to_owned());
    let subnets = asked.subnets.iter().map(|subnet| IpamConfig {
        subnet: text(&subnet.subnet),
        ip_range: text(&subnet.ip_range),
        gateway: text(&subnet.gateway),
        auxiliary_addresses: map(&subnet.aux_addresses),
    });
    let ipam = Ipam {
        driver: text(&asked.ipam_driver),
        config: Some(subnets.collect::<Vec<_>>()).filter(|subnets| !subnets.is_empty()),
        options: map(&asked.ipam_options),
    };
    NetworkCreateRequest {
        name: name.to_owned(),
        driver: text(&asked.driver),
        internal: asked.internal.then_some(true),
        enable_ipv6: asked.enable_ipv6.then_some(true),
        ipam: Some(ipam).filter(|ipam| *ipam != Ipam::default()),
        options: map(&asked.driver_opts),
        labels: Some(labels),
        ..NetworkCreateRequest::default()
    }
}

/// The first key in which a network differs from what is asked. Docker cannot change a network.
pub(super) fn difference(
    asked: &DockerNetworkOptions,
    found: &NetworkInspect,
) -> Option<&'static str> {
    let pools = || found.ipam.iter().flat_map(|ipam| ipam.config.iter().flatten());
    let has_subnet = |subnet: &str| pools().any(|pool| pool.subnet.as_deref() == Some(subnet));
    // Docker writes IPv6 subnets in a form of its own.
    let mut subnets = asked.subnets.iter().map(|it| &it.subnet).filter(|it| it.contains('.'));
    let option = |name: &String| found.options.as_ref()?.get(name);
    let differences = [
        ("internal", asked.internal != found.internal.unwrap_or_default()),
        ("driver", !asked.driver.is_empty() && found.driver.as_ref() != Some(&asked.driver)),
        ("driver_opts", asked.driver_opts.iter().any(|(name, value)| option(name) != Some(value))),
        ("enable_ipv6", asked.enable_ipv6 && found.enable_ipv6 != Some(true)),
        ("ipam", subnets.any(|subnet| !has_subnet(subnet))),
    ];
    differences.into_iter().find_map(|(key, differs)| differs.then_some(key))
}
