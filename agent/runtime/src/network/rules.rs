//! Derives the filter's rules from the settings and the node's addresses. The longest prefix decides.

use super::{MAX_POLICY_ENTRIES, NetworkPolicy, Subnet};
use headroom_agent_ebpf::network::Rule;
use nix::{ifaddrs::getifaddrs, sys::socket::SockaddrStorage};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead as _, BufReader},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

pub(super) type Rules = BTreeMap<Subnet, Rule>;

const DEFAULTS: [(&str, Rule); 11] = [
    // A rule for all of IPv6 does not reach IPv4.
    ("0.0.0.0/0", Rule::Remote),
    ("127.0.0.0/8", Rule::Host),
    ("0.0.0.0", Rule::Host),
    ("::1", Rule::Host),
    ("::", Rule::Host),
    // Link-local, where clouds serve the machine's credentials, and EC2's IPv6 address for that.
    ("169.254.0.0/16", Rule::Denied),
    ("fe80::/10", Rule::Denied),
    ("fd00:ec2::254", Rule::Denied),
    // The node's own services get a copy of each multicast and broadcast.
    ("224.0.0.0/4", Rule::Denied),
    ("255.255.255.255", Rule::Denied),
    ("ff00::/8", Rule::Denied),
];

/// How Docker, Podman, libvirt, LXC, LXD, Incus and the network plugins of Kubernetes begin the names of interfaces
/// that lead to containers and virtual machines.
const GUEST_INTERFACES: [&str; 16] = [
    "docker",
    "podman",
    "virbr",
    "lxc",
    "lxdbr",
    "incusbr",
    "cni",
    "cbr",
    "kube-bridge",
    "flannel",
    "cali",
    "vxlan.calico",
    "cilium",
    "weave",
    "antrea",
    "ovn-k8s",
];
/// Further routes of each protocol are not read.
const MAX_ROUTES: usize = 10_000;

/// An address of one of the node's interfaces.
#[derive(Debug)]
pub(super) struct Address {
    interface: String,
    ip: IpAddr,
    prefix_bits: u8,
}

pub(super) fn addresses() -> io::Result<Vec<Address>> {
    let ip = |address: Option<SockaddrStorage>| {
        let address = address?;
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
    };
    let addresses = getifaddrs()?.filter_map(|found| {
        let prefix_bits = match ip(found.netmask)? {
            IpAddr::V4(mask) => mask.to_bits().count_ones(),
            IpAddr::V6(mask) => mask.to_bits().count_ones(),
        } as u8;
        Some(Address { ip: ip(found.address)?, interface: found.interface_name, prefix_bits })
    });
    Ok(addresses.collect())
}

/// The networks behind such interfaces. Some plugins give each pod a route, and the interface no address.
pub(super) fn guest_routes() -> Vec<Subnet> {
    let tables =
        ["route", "ipv6_route"].map(|name| File::open(format!("/proc/thread-self/net/{name}")));
    let lines = tables
        .into_iter()
        .flatten()
        .flat_map(|it| BufReader::new(it).lines().map_while(Result::ok).take(MAX_ROUTES));
    let routes =
        lines.filter_map(|line| guest_route(&line)).collect::<std::collections::BTreeSet<_>>();
    routes.into_iter().take(MAX_POLICY_ENTRIES).collect()
}

/// Parses a line of either table. IPv4 addresses are in the machine's byte order.
fn guest_route(line: &str) -> Option<Subnet> {
    let number = |text| u32::from_str_radix(text, 16).ok();
    let (interface, ip, bits) = match line.split_whitespace().collect::<Vec<_>>()[..] {
        [interface, ip, _, _, _, _, _, mask, _, _, _] => {
            (interface, IpAddr::from(number(ip)?.to_ne_bytes()), number(mask)?.count_ones())
        }
        [ip, bits, .., interface] => (
            interface,
            Ipv6Addr::from_bits(u128::from_str_radix(ip, 16).ok()?).into(),
            number(bits)?,
        ),
        _ => return None,
    };
    let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    (is_container_bridge(interface) && bits > 0 && !is_link_local)
        .then(|| Subnet::new(ip, bits as u8))
}

/// The name servers in the text of a `resolv.conf`.
pub(super) fn name_servers(text: &str) -> Vec<IpAddr> {
    let server = |line: &str| {
        let word = line.strip_prefix("nameserver")?.split_whitespace().next()?;
        word.split('%').next()?.parse().ok()
    };
    text.lines().filter_map(server).collect()
}

pub(super) fn rules(
    policy: &NetworkPolicy,
    addresses: &[Address],
    guests: &[Subnet],
    resolvers: &[IpAddr],
) -> Rules {
    let defaults = DEFAULTS.iter().filter_map(|(text, rule)| Some((text.parse().ok()?, *rule)));
    let mut rules: Rules =
        defaults.chain(guests.iter().map(|subnet| (*subnet, Rule::Denied))).collect();
    for Address { interface, ip, prefix_bits } in addresses {
        match ip {
            // They are denied as a whole, and each container adds one.
            IpAddr::V6(ip) if ip.is_unicast_link_local() => continue,
            IpAddr::V4(ip) if *prefix_bits < 31 => {
                let broadcast = Ipv4Addr::from_bits(ip.to_bits() | u32::MAX >> prefix_bits);
                rules.insert(Subnet::single(broadcast.into()), Rule::Denied);
            }
            _ => {}
        }
        if is_container_bridge(interface) {
            rules.insert(Subnet::new(*ip, *prefix_bits), Rule::Denied);
        }
        rules.insert(Subnet::single(*ip), Rule::Host);
    }
    rules.extend(policy.allowed_networks.iter().map(|subnet| (*subnet, Rule::Allowed)));
    rules.extend(policy.denied_networks.iter().map(|subnet| (*subnet, Rule::Denied)));
    for resolver in resolvers.iter().map(|ip| Subnet::single(*ip)) {
        if rule_of(&rules, resolver) == Rule::Denied {
            rules.insert(resolver, Rule::Resolver);
        }
    }
    rules
}

fn rule_of(rules: &Rules, address: Subnet) -> Rule {
    let matching = rules.iter().filter(|(subnet, _)| subnet.contains(address));
    matching.max_by_key(|(subnet, _)| subnet.bits()).map_or(Rule::Remote, |(_, rule)| *rule)
}

/// Docker names the bridge of a network after the first 12 digits of its ID.
fn is_container_bridge(interface: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    interface.strip_prefix("br-").is_some_and(is_id)
        || GUEST_INTERFACES.iter().any(|engine| interface.starts_with(engine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_decides() {
        let address = |interface: &str, ip: &str, prefix_bits| Address {
            interface: interface.to_owned(),
            ip: ip.parse().expect(ip),
            prefix_bits,
        };
        let addresses = [
            address("eth0", "10.0.0.5", 24),
            address("virbr0", "192.168.122.1", 24),
            address("br-lan", "192.168.1.1", 24),
            address("br-0123456789ab", "172.18.0.1", 16),
        ];
        let subnet = |text: &str| text.parse::<Subnet>().expect(text);
        let policy = NetworkPolicy {
            denied_networks: vec![subnet("10.0.0.0/8"), subnet("::/0")],
            allowed_networks: vec![subnet("10.9.0.0/16"), subnet("172.18.0.7")],
            ..NetworkPolicy::default()
        };
        let resolvers =
            name_servers("# nameserver 10.0.0.3\nnameserver 10.0.0.2\nnameserver fe80::1%eth0");
        let routes = [
            "cali12ab 050010AC 00000000 0005 0 0 0 FFFFFFFF 0 0 0",
            "eth0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0",
            "fd000000000000000000000000000000 40 0 00 0 0 0 0 1 lxdbr0",
        ];
        let guests: Vec<_> = routes.into_iter().filter_map(guest_route).collect();
        assert_eq!(guests, ["172.16.0.5", "fd00::/64"].map(subnet));
        let rules = rules(&policy, &addresses, &guests, &resolvers);
        assert!(DEFAULTS.iter().all(|(text, _)| rules.contains_key(&subnet(text))));
        for (rule, addresses) in [
            (Rule::Host, &["10.0.0.5", "172.18.0.1", "127.0.0.53", "::1"][..]),
            (Rule::Denied, &["10.0.0.3", "172.18.0.2", "192.168.1.255", "2001:db8::1"]),
            (Rule::Denied, &["192.168.122.9", "172.16.0.5"]),
            (Rule::Allowed, &["10.9.1.1", "172.18.0.7"]),
            (Rule::Resolver, &["10.0.0.2", "fe80::1"]),
            (Rule::Remote, &["192.168.1.2", "192.0.2.1"]),
        ] {
            for address in addresses {
                assert_eq!(rule_of(&rules, subnet(address)), rule, "{address}");
            }
        }
    }
}
