//! The address of this machine as another one sees it.

use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

/// Addresses of no machine (RFC 5737, RFC 3849), by which the default routes are found.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];
/// How Docker, Podman and libvirt begin the names of bridges that lead to no other machine.
const LOCAL_BRIDGES: [&str; 4] = ["docker", "br-", "podman", "virbr"];

/// The address at which other machines probably reach this one: that of the default route, or else the only
/// one that it has. IPv4 comes first.
///
/// # Errors
/// There is none, or there are these to choose from.
pub fn own_ip() -> Result<IpAddr, Vec<IpAddr>> {
    let routed = ELSEWHERE.into_iter().filter_map(|ip| own_ip_towards((ip, 9).into()).ok());
    let mut routed = routed.filter(is_reachable);
    routed.next().map_or_else(|| only_one(interface_addresses()), Ok)
}

/// An IPv6 link-local address is of no use without the name of the other machine's interface.
fn is_reachable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

fn interface_addresses() -> Vec<IpAddr> {
    let interfaces = getifaddrs().into_iter().flatten().filter(|interface| {
        let is_bridge = LOCAL_BRIDGES.iter().any(|name| interface.interface_name.starts_with(name));
        interface.flags.contains(InterfaceFlags::IFF_UP) && !is_bridge
    });
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|address| address.ip().into()))
    });
    addresses.filter(is_reachable).collect()
}

fn only_one(addresses: Vec<IpAddr>) -> Result<IpAddr, Vec<IpAddr>> {
    let v4: Vec<_> = addresses.iter().copied().filter(IpAddr::is_ipv4).collect();
    match (v4.as_slice(), addresses.as_slice()) {
        ([only], _) | (_, [only]) => Ok(*only),
        _ => Err(addresses),
    }
}

/// The address of this machine on its route to another one. Sends no packet.
///
/// # Errors
/// There is no route.
pub fn own_ip_towards(other: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match other {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}
