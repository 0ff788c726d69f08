//! Containers of one job reach each other by name, on whichever node they run.
//!
//! In a container each other service has an address on loopback. Its supervisor catches connections to them ([`socket_lookup`]),
//! and carries them to the supervisor of an instance ([`forwarder`]). Each supervisor makes a key of its own, and the
//! allocator tells the nodes of a job all addresses and keys.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, or an agent | connections go on, and new ones use the last list |
//! | a node | its idle connections break within half a minute; new ones go to other instances, or wait for the next one |
//! | the list is old, and another task has the port | it can't prove the key, so it gets no byte |
//! | the list is not there yet | the connection waits for it |

mod forwarder;
mod socket_lookup;

pub use forwarder::Forwarder;
pub use socket_lookup::SocketLookup;

use headroom_agent_ebpf::network::SERVICE_NETWORK;
use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

const FILE: &str = "peers.json";

/// The names that a container knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceNames {
    /// Other services, each with its host names.
    pub reached: Vec<(String, Vec<String>)>,
    /// The node's port at which they reach this container.
    pub port: u16,
}

impl From<wire::ServiceNames> for ServiceNames {
    fn from(names: wire::ServiceNames) -> Self {
        let reached = names.reached.into_iter().map(|one| (one.service, one.names)).collect();
        // The allocator has checked it.
        Self { reached, port: u16::try_from(names.port).unwrap_or_default() }
    }
}

impl ServiceNames {
    fn addresses(&self) -> impl Iterator<Item = (Ipv4Addr, &(String, Vec<String>))> {
        (1..=u8::MAX)
            .map(|last| Ipv4Addr::new(SERVICE_NETWORK[0], SERVICE_NETWORK[1], 0, last))
            .zip(&self.reached)
    }

    /// Lines for the container's `/etc/hosts`, as Docker takes them.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        self.addresses().flat_map(|(address, (_, names))| {
            names.iter().map(move |name| format!("{name}:{address}"))
        })
    }

    fn service_at(&self, wanted: SocketAddr) -> Option<&str> {
        let found = self.addresses().find(|(address, _)| wanted.ip() == *address);
        found.map(|(_, (service, _))| service.as_str())
    }

    fn reaches(&self, service: &str) -> bool {
        self.reached.iter().any(|(known, _)| known == service)
    }
}

/// An instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Peer {
    task: String,
    service: String,
    address: String,
    key: String,
    is_well: bool,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Document {
    peers: Vec<Peer>,
}

/// The instances that the container in `dir` knows. A list that can't be read is sent again soon.
fn load(dir: &Path) -> Vec<Peer> {
    checkpoint::load::<Document>(&dir.join(FILE)).ok().flatten().unwrap_or_default().peers
}

/// Gives the container in `dir` a new list.
pub fn store(dir: &Path, told: &wire::Peers) -> Result<(), CheckpointError> {
    let before = load(dir);
    let peer = |one: &wire::Peer| {
        let wire::Peer { task_id, service, address, key, is_well } = one.clone();
        Peer { task: task_id, service, address, key, is_well }
    };
    let kept = before.iter().filter(|peer| told.unknown_task_ids.contains(&peer.task));
    let kept = kept.filter(|peer| told.peers.iter().all(|one| one.key != peer.key));
    let peers: Vec<_> = told.peers.iter().map(peer).chain(kept.cloned()).collect();
    if peers == before {
        return Ok(());
    }
    checkpoint::save_volatile(&dir.join(FILE), &Document { peers })
}

/// A node that the allocator knows by a loopback address is on the allocator's machine. `allocator`: HOST:PORT.
pub fn seen_from_here(mut told: wire::Peers, allocator: &str) -> wire::Peers {
    let host = allocator.rsplit_once(':').map_or(allocator, |(host, _)| host);
    for peer in &mut told.peers {
        let address = peer.address.parse::<SocketAddr>().ok();
        if let Some(address) = address.filter(|address| address.ip().is_loopback()) {
            peer.address = format!("{host}:{}", address.port());
        }
    }
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(task: &str, address: &str) -> wire::Peer {
        let (task_id, key, address) = (task.to_owned(), task.to_owned(), address.to_owned());
        wire::Peer { task_id, key, address, ..wire::Peer::default() }
    }

    #[test]
    fn a_new_leader_takes_away_only_what_it_knows_to_be_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let peers =
            vec![peer("a", "127.0.0.1:7"), peer("b", "10.0.0.2:7"), peer("c", "10.0.0.3:7")];
        let all = seen_from_here(wire::Peers { peers, ..Default::default() }, "10.0.0.1:5050");
        store(dir.path(), &all).expect("stored");
        let (peers, unknown_task_ids) = (all.peers[..1].to_vec(), vec!["b".to_owned()]);
        let later = wire::Peers { peers, unknown_task_ids, ..Default::default() };
        store(dir.path(), &later).expect("stored");
        let addresses: Vec<_> = load(dir.path()).into_iter().map(|peer| peer.address).collect();
        assert_eq!(addresses, ["10.0.0.1:7", "10.0.0.2:7"]);
    }
}
