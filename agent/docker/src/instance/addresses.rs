//! Gives each instance two addresses for as long as its network exists: one for its container, one for the next.
//!
//! Clients such as nginx resolve a name once. Docker hands out the lowest free address, so after a restart theirs could
//! be nobody's, or another service's. In networks that the agent creates, Docker therefore keeps to the lower half of
//! the subnet, and the upper half has the pairs.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;

use bollard::errors::Error;
use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect};
use bollard::query_parameters::{InspectNetworkOptions, ListNetworksOptions};
use headroom_agent_runtime::containers::docker::Instance;

use crate::error::refused;
use crate::{Daemon, DockerError};

/// Of networks whose upper half is the agent's.
const PAIRS_LABEL: &str = "headroom.address-pairs";
/// Has a file for each such network, named by its ID. Line N names the instance that has pair N.
const FOLDER: &str = "addresses";
/// Smaller subnets are left to Docker.
const LONGEST_PREFIX: u32 = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Subnet {
    first: u32,
    prefix: u32,
}

impl Subnet {
    /// The only subnet of a network, if that is one of IPv4.
    fn of(network: &NetworkInspect) -> Option<Self> {
        let [config] = &network.ipam.as_ref()?.config.as_ref()?[..] else { return None };
        let (first, prefix) = config.subnet.as_ref()?.split_once('/')?;
        let prefix = prefix.parse().ok().filter(|prefix| (1..=LONGEST_PREFIX).contains(prefix))?;
        Some(Self { first: first.parse::<Ipv4Addr>().ok()?.into(), prefix })
    }

    fn with_lower_half_for_docker(self) -> Ipam {
        let first = Ipv4Addr::from(self.first);
        let config = IpamConfig {
            subnet: Some(format!("{first}/{}", self.prefix)),
            ip_range: Some(format!("{first}/{}", self.prefix + 1)),
            gateway: Some(Ipv4Addr::from(self.first + 1).to_string()),
            ..IpamConfig::default()
        };
        Ipam { config: Some(vec![config]), ..Ipam::default() }
    }

    /// `None`: there are not so many. The last address is for broadcasts.
    fn pair(self, index: usize) -> Option<[Ipv4Addr; 2]> {
        let half = 1_u32 << (31 - self.prefix);
        let offset =
            u32::try_from(index).ok()?.checked_mul(2).filter(|offset| *offset < half - 2)?;
        Some([0, 1].map(|which| Ipv4Addr::from(self.first + half + offset + which)))
    }
}

impl Daemon {
    /// Creates a network, with room for pairs unless the request chooses its addresses.
    ///
    /// Docker takes fixed addresses only in a subnet that was asked for, and tells a free subnet only by using it. So the
    /// network is created twice.
    pub(crate) async fn create_network(&self, request: NetworkCreateRequest) -> Result<(), Error> {
        let id = self.slow.create_network(request.clone()).await?.id;
        let is_bridge = request.driver.as_ref().is_none_or(|driver| driver == "bridge");
        let network = self.quick.inspect_network(&id, None::<InspectNetworkOptions>).await?;
        let subnet = Subnet::of(&network).filter(|_| is_bridge && request.ipam.is_none());
        let Some(subnet) = subnet else { return Ok(()) };
        self.slow.remove_network(&id).await?;
        let mut with_pairs = request.clone();
        with_pairs.ipam = Some(subnet.with_lower_half_for_docker());
        with_pairs.labels.get_or_insert_default().insert(PAIRS_LABEL.to_owned(), String::new());
        match self.slow.create_network(with_pairs).await {
            Ok(_) => Ok(()),
            // Somebody has taken the subnet in between.
            Err(_) => self.slow.create_network(request).await.map(drop),
        }
    }

    /// `None`: Docker chooses the addresses in this network. `meta`: the agent's own directory.
    pub(super) async fn address_pair(
        &self,
        meta: &Path,
        network: &str,
        instance: &Instance,
    ) -> Result<Option<[Ipv4Addr; 2]>, DockerError> {
        let what = format!("choose an address in the network {network}");
        let request = self.quick.inspect_network(network, None::<InspectNetworkOptions>);
        let found = self.quickly(&what, request).await?;
        let has_pairs =
            found.labels.as_ref().is_some_and(|labels| labels.contains_key(PAIRS_LABEL));
        let (Some(subnet), Some(id), true) = (Subnet::of(&found), &found.id, has_pairs) else {
            return Ok(None);
        };
        let file = meta.join(FOLDER).join(id);
        if !file.exists() {
            self.forget_removed_networks(&meta.join(FOLDER)).await;
        }
        let Instance { project, service, number, .. } = instance;
        let index = line_of(&file, &format!("{project:?} {service:?} {number}"));
        let failed = |error| refused(&what, &format!("{}: {error}", file.display()));
        Ok(subnet.pair(index.map_err(failed)?))
    }

    async fn forget_removed_networks(&self, folder: &Path) {
        // Before the list, which then has the network of each file that is in use.
        let files: Vec<_> = fs::read_dir(folder).into_iter().flatten().flatten().collect();
        let request = self.quick.list_networks(None::<ListNetworksOptions>);
        let Ok(networks) = self.quickly("list its networks", request).await else { return };
        let ids: HashSet<_> = networks.into_iter().filter_map(|network| network.id).collect();
        for file in files.iter().filter(|file| !ids.contains(&*file.file_name().to_string_lossy()))
        {
            let _ = fs::remove_file(file.path());
        }
    }
}

/// The index of a line, which is appended if it is new. The file needs no sync: no container outlives a power cut.
fn line_of(path: &Path, wanted: &str) -> io::Result<usize> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = File::options().read(true).append(true).create(true).open(path)?;
    file.lock()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    // Each entry begins with its line break, so that half a line never joins the next one.
    let lines: Vec<_> = bytes.split(|byte| *byte == b'\n').skip(1).collect();
    if let Some(index) = lines.iter().position(|line| *line == wanted.as_bytes()) {
        return Ok(index);
    }
    file.write_all(format!("\n{wanted}").as_bytes())?;
    Ok(lines.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_fill_the_upper_half_up_to_the_broadcast_address() {
        let subnet = Subnet { first: Ipv4Addr::new(10, 1, 2, 0).into(), prefix: 24 };
        let last_bytes = |index| subnet.pair(index).map(|pair| pair.map(|it| it.octets()[3]));
        assert_eq!([0, 62, 63].map(last_bytes), [Some([128, 129]), Some([252, 253]), None]);
        let ipam = Some(subnet.with_lower_half_for_docker());
        let range = ipam.iter().flat_map(|ipam| &ipam.config).flatten().flat_map(|it| &it.ip_range);
        assert_eq!(Vec::from_iter(range), ["10.1.2.0/25"]);
        assert_eq!(Subnet::of(&NetworkInspect { ipam, ..Default::default() }), Some(subnet));
    }

    #[test]
    fn an_instance_keeps_its_pair() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("addresses/id");
        let indices = ["a", "b", "a", "c", "b"].map(|name| line_of(&file, name).expect("a line"));
        assert_eq!(indices, [0, 1, 0, 2, 1]);
    }
}
