//! The networks at the top of the file, and those that a service joins.

use super::{
    error::Error,
    fields::{Fields, Unread},
    resources::{Attachment, Ipam, Network, Subnet},
    shared,
};
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

/// The network of services that name none. It needs no declaration.
const DEFAULT: &str = "default";

pub(super) fn declared(
    file: &mut Fields,
    project: &str,
    unread: &mut Unread,
) -> Result<BTreeMap<String, Network>, Error> {
    let default = Network { name: format!("{project}_{DEFAULT}"), ..Network::default() };
    let mut all = BTreeMap::from([(DEFAULT.to_owned(), default)]);
    for (key, node) in file.entries("networks")? {
        let mut fields = Fields::new(node, "networks.")?;
        let (name, external) = shared::name(&mut fields, project, &key)?;
        let network = match external {
            true => {
                for key in [
                    "driver",
                    "driver_opts",
                    "enable_ipv4",
                    "enable_ipv6",
                    "internal",
                    "ipam",
                    "labels",
                ] {
                    fields.ignore(key, shared::EXISTS, unread);
                }
                Network { name, external, ..Network::default() }
            }
            false => definition(name, &mut fields, unread)?,
        };
        // Every container may attach to a network that is not Swarm's.
        fields.skip(&["attachable"]);
        fields.close(unread);
        all.insert(key, network);
    }
    Ok(all)
}

fn definition(name: String, fields: &mut Fields, unread: &mut Unread) -> Result<Network, Error> {
    let driver = fields.word("driver")?;
    if driver.as_deref() == Some("overlay") {
        let reason = "an overlay network becomes a bridge; traffic between nodes is encrypted";
        fields.ignore("driver_opts", reason, unread);
    }
    fields.skip_if("enable_ipv4", |value| value == "true");
    Ok(Network {
        name,
        external: false,
        driver: driver.filter(|driver| !["bridge", "overlay", "default"].contains(&&**driver)),
        driver_opts: fields.labels("driver_opts")?,
        labels: fields.labels("labels")?,
        internal: fields.flag("internal")?,
        enable_ipv6: fields.flag("enable_ipv6")?,
        ipam: ipam(fields, unread)?,
    })
}

fn ipam(network: &mut Fields, unread: &mut Unread) -> Result<Ipam, Error> {
    let Some(mut fields) = network.below("ipam", "networks.ipam.")? else {
        return Ok(Ipam::default());
    };
    let mut subnets: Vec<Subnet> = Vec::new();
    for node in fields.list("config")? {
        let mut fields = Fields::new(node, "networks.ipam.config.")?;
        let subnet = fields.word("subnet")?;
        // A later file adds to what an earlier one says of a subnet.
        let known = subnets.iter().position(|known| known.subnet == subnet);
        let mut known = known.map(|at| subnets.remove(at)).unwrap_or_default();
        known.aux_addresses.extend(fields.labels("aux_addresses")?);
        let ip_range = fields.word("ip_range")?.or(known.ip_range);
        let gateway = fields.word("gateway")?.or(known.gateway);
        subnets.push(Subnet { subnet, ip_range, gateway, aux_addresses: known.aux_addresses });
        fields.close(unread);
    }
    let driver = fields.word("driver")?.filter(|driver| driver != "default");
    let ipam = Ipam { driver, options: fields.labels("options")?, subnets };
    fields.close(unread);
    Ok(ipam)
}

/// The networks of a service, that with the highest priority first.
pub(super) fn joined(
    service: &mut Fields,
    has_mode: bool,
    unread: &mut Unread,
) -> Result<Vec<Attachment>, Error> {
    if has_mode {
        service.refuse("networks", "the service has a `network_mode` too; remove one of them")?;
        return Ok(Vec::new());
    }
    let mut networks = Vec::new();
    for (network, node) in service.entries("networks")? {
        let mut fields = Fields::new(node, "networks.")?;
        let priority = fields.parsed("priority", "a whole number", |text| text.parse().ok())?;
        let attachment = Attachment {
            network,
            aliases: fields.texts("aliases")?,
            ipv4_address: address::<Ipv4Addr>(&mut fields, "ipv4_address")?,
            ipv6_address: address::<Ipv6Addr>(&mut fields, "ipv6_address")?,
        };
        networks.push((priority.unwrap_or(0_i32), attachment));
        fields.close(unread);
    }
    if networks.is_empty() {
        return Ok(vec![Attachment { network: DEFAULT.to_owned(), ..Attachment::default() }]);
    }
    networks.sort_by_key(|(priority, _)| std::cmp::Reverse(*priority));
    Ok(networks.into_iter().map(|(_, attachment)| attachment).collect())
}

fn address<T: FromStr>(fields: &mut Fields, key: &str) -> Result<Option<String>, Error> {
    fields.skip_if(key, str::is_empty);
    fields.parsed(key, "an address of that IP version", |text| {
        text.parse::<T>().ok().map(|_| text.to_owned())
    })
}
