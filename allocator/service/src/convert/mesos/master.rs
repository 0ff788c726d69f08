//! Describes an allocator as a Mesos master.

use headroom_proto::mesos::v1::{
    Address, MasterInfo,
    master_info::{Capability, capability},
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The Mesos version whose API the allocator implements. Clients compare the numbers, so it has no
/// suffix.
pub const VERSION: &str = "1.11.0";
/// Capabilities of the allocator, by Mesos' names.
pub const CAPABILITIES: [capability::Type; 3] = {
    use capability::Type;
    [Type::AgentUpdate, Type::AgentDraining, Type::QuotaV2]
};

pub fn master_info(id: String, address: SocketAddr, hostname: &str) -> MasterInfo {
    let (ip, port) = (address.ip(), u32::from(address.port()));
    MasterInfo {
        id,
        ip: in_addr(ip),
        port,
        pid: Some(pid(address)),
        hostname: Some(hostname.to_owned()),
        version: Some(VERSION.to_owned()),
        address: Some(Address {
            hostname: Some(hostname.to_owned()),
            ip: Some(ip.to_string()),
            port: port as i32,
        }),
        domain: None,
        capabilities: CAPABILITIES
            .iter()
            .map(|kind| Capability { r#type: Some((*kind).into()) })
            .collect(),
    }
}

/// An allocator that takes part in an election. It has no epoch yet.
pub(crate) fn candidate(address: SocketAddr) -> MasterInfo {
    master_info(format!("headroom-{}", uuid::Uuid::new_v4()), address, &hostname())
}

pub fn pid(address: SocketAddr) -> String {
    format!("master@{address}")
}

/// This machine's name, shown to users.
pub fn hostname() -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.unwrap_or_else(|| "localhost".to_owned())
}

/// The value of a C `in_addr`: the first byte of the address comes first in memory.
fn in_addr(ip: IpAddr) -> u32 {
    match ip {
        IpAddr::V4(ip) => u32::from_ne_bytes(ip.octets()),
        IpAddr::V6(ip) => {
            u32::from_ne_bytes(ip.to_ipv4().unwrap_or(Ipv4Addr::UNSPECIFIED).octets())
        }
    }
}
