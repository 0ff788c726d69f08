//! Who runs where: ranks, addresses and ports of a gang's tasks, and the variables that tell them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::IpAddr;

use headroom_proto::v1::{Offer, PortRange, Resources};

use crate::fit::TOLERANCE;

/// Lent resources have no ports, so such a gang uses ports from here on that nobody holds for it.
const FIRST_UNHELD_PORT: u32 = 20_000;
const UNHELD_PORTS: u32 = 10_000;

/// A task's place.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    pub offer_id: String,
    pub hostname: String,
    pub address: String,
    pub resources: Resources,
    port: u32,
    /// The number of its node, and its own number there.
    node: usize,
    local_rank: usize,
}

/// The tasks of a gang by rank. Those of one node follow each other.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Layout {
    pub members: Vec<Member>,
}

/// How many tasks fit on an offer.
pub fn places(offer: &Offer, wanted: &Resources, ports: u32) -> usize {
    let Some(offered) = &offer.resources else { return 0 };
    let kinds = offered.amounts().into_iter().zip(wanted.amounts());
    let times = |(has, needs): (f64, f64)| ((has + TOLERANCE) / needs) as usize;
    let amounts = kinds.filter(|(_, needs)| *needs > 0.0).map(times);
    let by_ports = match offer.revocable {
        true => usize::MAX,
        false => ports_of(offer).len() / ports.max(1) as usize,
    };
    amounts.min().unwrap_or(0).min(by_ports)
}

fn ports_of(offer: &Offer) -> Vec<u32> {
    let ranges = offer.resources.iter().flat_map(|resources| &resources.ports);
    ranges.flat_map(|range| range.first..=range.last).collect()
}

impl Layout {
    /// Puts up to `size` tasks on the offers, the node with the most first. `name` decides which
    /// ports a gang on lent resources uses.
    pub fn of(name: &str, offers: &[Offer], wanted: &Resources, ports: u32, size: usize) -> Self {
        let mut offers: Vec<_> =
            offers.iter().map(|offer| (places(offer, wanted, ports), offer)).collect();
        offers.sort_by_key(|(places, offer)| (std::cmp::Reverse(*places), &offer.agent_id));
        let one_machine = offers.iter().all(|(_, offer)| offer.hostname == offers[0].1.hostname);
        let mut nodes = BTreeMap::<&str, usize>::new();
        let mut members = Vec::new();
        for (places, offer) in offers {
            let (free, number) = (ports_of(offer), nodes.len());
            let node = *nodes.entry(&offer.agent_id).or_insert(number);
            for at in 0..places.min(size - members.len()) {
                let own = free.iter().skip(at * ports as usize).take(ports as usize);
                let own: Vec<_> = own.map(|port| PortRange { first: *port, last: *port }).collect();
                members.push(Member {
                    offer_id: offer.offer_id.clone(),
                    hostname: offer.hostname.clone(),
                    address: address_of(offer, one_machine),
                    port: own.first().map_or(unheld_port(name, members.len()), |port| port.first),
                    resources: Resources { ports: own, ..wanted.clone() },
                    node,
                    local_rank: 0,
                });
            }
        }
        members.sort_by_key(|member| member.node);
        let mut counts = vec![0; nodes.len()];
        for member in &mut members {
            member.local_rank = counts[member.node];
            counts[member.node] += 1;
        }
        Layout { members }
    }

    /// The address of a node that is not this machine, if there is one.
    pub fn farthest(&self) -> &str {
        let addresses = || self.members.iter().map(|member| &*member.address);
        addresses().find(|address| !is_loopback(address)).or(addresses().next()).unwrap_or_default()
    }

    fn on_node(&self, node: usize) -> usize {
        self.members.iter().filter(|member| member.node == node).count()
    }

    /// The variables of a task, as PyTorch and others that start by `env://` read them. `torchrun`
    /// takes its options from `PET_*`.
    pub fn environment(&self, name: &str, rank: usize) -> Vec<(String, String)> {
        let (Some(member), Some(master)) = (self.members.get(rank), self.members.first()) else {
            return Vec::new();
        };
        let workers = (member.resources.gpus as usize).max(1);
        let master_port = master.port.to_string();
        let endpoint = format!("{}:{master_port}", master.address);
        let hosts = self.members.iter().map(|member| format!("{}:{}", member.address, member.port));
        let variables = [
            ("RANK", rank.to_string()),
            ("WORLD_SIZE", self.members.len().to_string()),
            ("LOCAL_RANK", member.local_rank.to_string()),
            ("LOCAL_WORLD_SIZE", self.on_node(member.node).to_string()),
            ("GROUP_RANK", member.node.to_string()),
            ("MASTER_ADDR", master.address.clone()),
            ("MASTER_PORT", master_port),
            ("HEADROOM_GANG_HOSTS", hosts.collect::<Vec<_>>().join(",")),
            ("PET_NNODES", self.members.len().to_string()),
            ("PET_NODE_RANK", rank.to_string()),
            ("PET_NPROC_PER_NODE", workers.to_string()),
            ("PET_RDZV_BACKEND", "c10d".to_owned()),
            ("PET_RDZV_ENDPOINT", endpoint),
            ("PET_RDZV_ID", name.to_owned()),
        ];
        variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// One line a node, as Open MPI and DeepSpeed read it.
    pub fn hostfile(&self) -> String {
        let firsts = self.members.iter().filter(|member| member.local_rank == 0);
        firsts
            .map(|first| format!("{} slots={}\n", first.address, self.on_node(first.node)))
            .collect()
    }
}

/// The address under which the other tasks reach a node.
fn address_of(offer: &Offer, one_machine: bool) -> String {
    let is_useless = offer.address.is_empty() || is_loopback(&offer.address) && !one_machine;
    if is_useless { offer.hostname.clone() } else { offer.address.clone() }
}

fn is_loopback(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn unheld_port(name: &str, rank: usize) -> u32 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    let first = hasher.finish() as u32 % UNHELD_PORTS;
    FIRST_UNHELD_PORT + (first + rank as u32) % UNHELD_PORTS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offer(agent: &str, cpus: f64, ports: &[(u32, u32)]) -> Offer {
        let ports = ports.iter().map(|(first, last)| PortRange { first: *first, last: *last });
        let ports = ports.collect();
        let resources = Resources { cpus, memory_mib: 1e6, ports, ..Resources::default() };
        Offer {
            offer_id: format!("of-{agent}"),
            agent_id: agent.into(),
            address: format!("10.0.0.{agent}"),
            resources: Some(resources),
            ..Offer::default()
        }
    }

    fn wanted() -> Resources {
        Resources { cpus: 0.1, memory_mib: 10.0, ..Resources::default() }
    }

    fn variable(layout: &Layout, rank: usize, name: &str) -> String {
        let all: BTreeMap<_, _> = layout.environment("job", rank).into_iter().collect();
        all[name].clone()
    }

    #[test]
    fn ranks_follow_the_nodes() {
        let offers = [offer("1", 0.1, &[(5, 5)]), offer("2", 0.3, &[(7, 8), (10, 10)])];
        let layout = Layout::of("job", &offers, &wanted(), 1, 4);
        let all = |name| (0..4).map(|rank| variable(&layout, rank, name)).collect::<Vec<_>>();
        assert_eq!(all("RANK"), ["0", "1", "2", "3"]);
        assert_eq!(all("LOCAL_RANK"), ["0", "1", "2", "0"]);
        assert_eq!(all("GROUP_RANK"), ["0", "0", "0", "1"]);
        assert_eq!(all("LOCAL_WORLD_SIZE"), ["3", "3", "3", "1"]);
        assert_eq!(all("MASTER_ADDR"), ["10.0.0.2"; 4]);
        assert_eq!(all("MASTER_PORT"), ["7"; 4]);
        let hosts = "10.0.0.2:7,10.0.0.2:8,10.0.0.2:10,10.0.0.1:5";
        assert_eq!(variable(&layout, 3, "HEADROOM_GANG_HOSTS"), hosts);
        assert_eq!(layout.hostfile(), "10.0.0.2 slots=3\n10.0.0.1 slots=1\n");
    }

    #[test]
    fn no_more_tasks_than_asked_for_and_than_fit() {
        let offers = [offer("1", 1.0, &[(1, 9)]), offer("2", 1.0, &[(1, 9)])];
        assert_eq!(Layout::of("job", &offers, &wanted(), 1, 3).members.len(), 3);
        assert_eq!(Layout::of("job", &offers, &wanted(), 2, 100).members.len(), 8);
        let lent = Offer { revocable: true, ..offer("1", 0.2, &[]) };
        let layout = Layout::of("job", &[lent], &wanted(), 1, 100);
        assert_eq!(layout.members.len(), 2);
        assert_ne!(layout.members[0].port, layout.members[1].port);
    }
}
