//! Describes the allocator as a Mesos master, and the addresses of agents.

use headroom_allocator_api::agents::Directory;
use headroom_allocator_service::convert::mesos::master::{master_info, pid};
use headroom_proto::mesos::v1::{Address, MasterInfo, Url, agent_info};
use headroom_types::ids::AgentId;
use std::net::SocketAddr;

/// The port of Mesos' agents, reported for agents without an HTTP server.
pub(crate) const AGENT_PORT: u16 = 5051;

/// Capabilities of every agent, by Mesos' names.
pub(crate) const AGENT_CAPABILITIES: [agent_info::capability::Type; 4] = {
    use agent_info::capability::Type;
    [Type::MultiRole, Type::HierarchicalRole, Type::ReservationRefinement, Type::AgentDraining]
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
    pub(crate) fn info(&self) -> MasterInfo {
        master_info(self.id(), self.address, &self.hostname)
    }

    pub(crate) fn id(&self) -> String {
        format!("headroom-{}", self.epoch)
    }

    /// The name of the master's actor in Mesos' form.
    pub(crate) fn pid(&self) -> String {
        pid(self.address)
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
