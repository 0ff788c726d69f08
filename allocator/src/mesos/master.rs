//! Describes the allocator as a Mesos master, and the addresses of agents.

use crate::agents::Directory;
use headroom_allocator_core::ids::AgentId;
use headroom_proto::mesos::v1::{
    Address, MasterInfo, Url, agent_info,
    master_info::{Capability, capability},
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The Mesos version whose API the allocator implements. Clients compare the numbers, so it has no
/// suffix.
pub(crate) const VERSION: &str = "1.11.0";
/// The port of Mesos' agents, reported for agents without an HTTP server.
pub(crate) const AGENT_PORT: u16 = 5051;

/// Capabilities of every agent, by Mesos' names.
pub(crate) const AGENT_CAPABILITIES: [agent_info::capability::Type; 4] = {
    use agent_info::capability::Type;
    [Type::MultiRole, Type::HierarchicalRole, Type::ReservationRefinement, Type::AgentDraining]
};
/// Capabilities of the allocator, by Mesos' names.
pub(crate) const CAPABILITIES: [capability::Type; 3] = {
    use capability::Type;
    [Type::AgentUpdate, Type::AgentDraining, Type::QuotaV2]
};

/// The allocator as one client sees it.
#[derive(Clone, Debug)]
pub(crate) struct Master {
    pub(crate) epoch: u32,
    /// The address that the client has connected to.
    pub(crate) address: SocketAddr,
    pub(crate) hostname: String,
    pub(crate) directory: Directory,
}

impl Master {
    /// An allocator that takes part in an election. It has no epoch yet.
    pub(crate) fn candidate(address: SocketAddr) -> MasterInfo {
        let (hostname, directory) = (hostname(), Directory::default());
        let id = format!("headroom-{}", uuid::Uuid::new_v4());
        MasterInfo { id, ..Self { epoch: 0, address, hostname, directory }.info() }
    }

    pub(crate) fn info(&self) -> MasterInfo {
        let (ip, port) = (self.address.ip(), u32::from(self.address.port()));
        MasterInfo {
            id: self.id(),
            ip: in_addr(ip),
            port,
            pid: Some(self.pid()),
            hostname: Some(self.hostname.clone()),
            version: Some(VERSION.to_owned()),
            address: Some(Address {
                hostname: Some(self.hostname.clone()),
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

    pub(crate) fn id(&self) -> String {
        format!("headroom-{}", self.epoch)
    }

    /// The name of the master's actor in Mesos' form.
    pub(crate) fn pid(&self) -> String {
        format!("master@{}", self.address)
    }

    /// The address of the agent's HTTP server, if it has one.
    pub(crate) fn agent_address(&self, agent: AgentId) -> Option<SocketAddr> {
        self.directory.address(agent)?.parse().ok()
    }

    /// The name of the agent's actor in Mesos' form. Clients take the address from it.
    pub(crate) fn agent_pid(&self, agent: AgentId, hostname: &str) -> String {
        match self.agent_address(agent) {
            Some(address) => format!("slave(1)@{address}"),
            None => format!("slave(1)@{hostname}:{AGENT_PORT}"),
        }
    }

    /// The URL of the agent's HTTP server.
    pub(crate) fn agent_url(&self, agent: AgentId, hostname: &str) -> Option<Url> {
        let (ip, port) = match self.agent_address(agent) {
            Some(address) => (Some(address.ip().to_string()), address.port()),
            None => (None, AGENT_PORT),
        };
        Some(Url {
            scheme: "http".to_owned(),
            address: Address { hostname: Some(hostname.to_owned()), ip, port: port.into() },
            path: Some("/slave(1)".to_owned()),
            ..Url::default()
        })
    }
}

/// This machine's name, shown to users.
pub(crate) fn hostname() -> String {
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
