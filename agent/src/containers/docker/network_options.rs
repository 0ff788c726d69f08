//! What a network is created with, and whether an existing one will do.

use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect};
use headroom_proto::v1::DockerNetworkOptions;

use super::body::OWNER_LABEL;
use super::options::{map, text};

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
