//! Who runs where: the ranks, addresses and ports of a gang's tasks, and the variables that tell them.

use crate::{context::Rank, lent_ports::LentPorts};
use headroom_allocator_core::{effect::OfferMade, request::Request};
use headroom_types::{
    ids::{AgentId, OfferId},
    resources::{Amounts, Resources},
};
use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr, sync::Arc};

#[derive(Debug)]
pub(super) struct Placed {
    pub(super) offer: OfferId,
    pub(super) resources: Resources,
    pub(super) rank: Rank,
}

type Slot<'a> = (&'a Arc<OfferMade>, Resources);

/// The resources of as many tasks as fit into an offer.
fn slots(offer: &OfferMade, (amounts, ports): (Amounts, u32)) -> impl Iterator<Item = Resources> {
    let request = Request { any_ports: if offer.revocable { 0 } else { ports }, ..amounts.into() };
    let mut free = offer.resources.clone();
    std::iter::from_fn(move || {
        let taken = request.with_ports(&free.ports).filter(|taken| taken.fits_in(&free))?;
        free = free.minus(&taken);
        Some(taken)
    })
}

/// The slots on each node, the node with the most first.
fn equal_slots(
    offers: &[Arc<OfferMade>],
    request: (Amounts, u32),
    size: usize,
) -> Vec<Vec<Slot<'_>>> {
    let mut by_agent = BTreeMap::<_, Vec<_>>::new();
    for offer in offers {
        by_agent
            .entry(offer.agent)
            .or_default()
            .extend(slots(offer, request).take(size).map(|it| (offer, it)));
    }
    let mut nodes: Vec<_> = by_agent.into_values().collect();
    nodes.sort_by_key(|slots| Reverse(slots.len()));
    nodes
}

/// A node for each rank, up to the first that has none. The core has cut an offer to the size of each.
fn unequal_slots<'a>(
    offers: &'a [Arc<OfferMade>],
    sizes: &[Amounts],
    ports: u32,
) -> Vec<Vec<Slot<'a>>> {
    let mut unused: Vec<_> = offers.iter().collect();
    unused.sort_by_key(|offer| offer.resources.amounts);
    let take = |size: &Amounts| {
        let slot =
            unused.iter().find_map(|offer| Some((*offer, slots(offer, (*size, ports)).next()?)))?;
        unused.retain(|offer| offer.agent != slot.0.agent);
        Some(vec![slot])
    };
    sizes.iter().map_while(take).collect()
}

/// Puts as many as possible of the ranks with these `sizes` on the offers. `seed` differs from start to start, and
/// decides which of a node's `lent_ports` a rank gets.
pub(super) fn place(
    offers: &[Arc<OfferMade>],
    sizes: &[Amounts],
    port_count: u32,
    seed: u64,
    lent_ports: impl Fn(AgentId) -> LentPorts,
) -> Vec<Placed> {
    let nodes = match sizes {
        [first, others @ ..] if others.iter().all(|size| size == first) => {
            equal_slots(offers, (*first, port_count), sizes.len())
        }
        _ => unequal_slots(offers, sizes, port_count),
    };
    let is_one_machine = offers.iter().all(|offer| offer.node.hostname == offers[0].node.hostname);
    let all = nodes
        .into_iter()
        .enumerate()
        .flat_map(|(node, slots)| (0..).zip(slots).map(move |slot| (node, slot)));
    let mut left = BTreeMap::new();
    let placed = |(rank, (node, (local_rank, slot))): (u64, (_, (_, _)))| {
        let (offer, mut resources): (&Arc<OfferMade>, Resources) = slot;
        // Each rank needs an address, also if its job has requested no port.
        let mut ports = resources.ports.clone();
        if ports.is_empty() {
            let left = left.entry(offer.agent).or_insert_with(|| lent_ports(offer.agent));
            ports = left.take(port_count.max(1), seed + rank)?;
        }
        if offer.revocable && port_count > 0 {
            resources.ports = ports.clone();
        }
        let is_loopback = offer.node.ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let is_useless = offer.node.ip.is_empty() || is_loopback && !is_one_machine;
        let rank = Rank {
            hostname: offer.node.hostname.clone(),
            address: if is_useless { &offer.node.hostname } else { &offer.node.ip }.clone(),
            port: ports.ranges().first()?.0,
            last_port: ports.ranges().last()?.1,
            node,
            local_rank,
        };
        Some(Placed { offer: offer.offer, resources, rank })
    };
    (0..sizes.len() as u64).zip(all).map_while(placed).collect()
}

fn on_node(ranks: &[Rank], node: usize) -> usize {
    ranks.iter().filter(|rank| rank.node == node).count()
}

/// The variables of a task, as PyTorch and others that start by `env://` read them. `torchrun` takes its options from
/// `PET_*`.
#[must_use]
pub fn environment(
    name: &str,
    ranks: &[Rank],
    rank: usize,
    gpus: usize,
) -> [(&'static str, String); 14] {
    let (own, master) = (&ranks[rank], &ranks[0]);
    let hosts: Vec<_> =
        ranks.iter().map(|rank| format!("{}:{}", rank.address, rank.port)).collect();
    [
        ("RANK", rank.to_string()),
        ("WORLD_SIZE", ranks.len().to_string()),
        ("LOCAL_RANK", own.local_rank.to_string()),
        ("LOCAL_WORLD_SIZE", on_node(ranks, own.node).to_string()),
        ("GROUP_RANK", own.node.to_string()),
        ("MASTER_ADDR", master.address.clone()),
        ("MASTER_PORT", master.port.to_string()),
        ("HEADROOM_GANG_HOSTS", hosts.join(",")),
        ("PET_NNODES", ranks.len().to_string()),
        ("PET_NODE_RANK", rank.to_string()),
        ("PET_NPROC_PER_NODE", gpus.max(1).to_string()),
        ("PET_RDZV_BACKEND", "c10d".to_owned()),
        ("PET_RDZV_ENDPOINT", hosts[0].clone()),
        ("PET_RDZV_ID", name.to_owned()),
    ]
}

/// The address of each node by its name, where that is known. A node's own /etc/hosts may say 127.0.1.1.
#[must_use]
pub fn hosts(ranks: &[Rank]) -> BTreeMap<String, String> {
    let known = ranks.iter().filter(|rank| rank.address.parse::<IpAddr>().is_ok());
    known.map(|rank| (rank.hostname.clone(), rank.address.clone())).collect()
}

/// A line for each node, as Open MPI and DeepSpeed read it.
#[must_use]
pub fn hostfile(ranks: &[Rank]) -> String {
    let firsts = ranks.iter().filter(|rank| rank.local_rank == 0);
    firsts
        .map(|first| format!("{} slots={}\n", first.address, on_node(ranks, first.node)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::node::Node;
    use headroom_types::ports::Ports;

    fn offer(number: u64, cpus: u64, ip: &str) -> Arc<OfferMade> {
        let ports = Ports::from_ranges(&[(31_000, 31_009)]).unwrap();
        Arc::new(OfferMade {
            offer: OfferId::from_number(number),
            agent: AgentId::from_number(number),
            node: Arc::new(Node {
                hostname: format!("n{number}"),
                ip: ip.into(),
                ..Node::default()
            }),
            role: "*".into(),
            resources: Resources { amounts: Amounts::of(cpus * 1_000, 1_000_000), ports },
            reserved: Default::default(),
            executors: Vec::new(),
            revocable: false,
            risk_milli: None,
            expires_in: Default::default(),
        })
    }

    #[test]
    fn the_fullest_node_has_rank_0_and_each_rank_its_own_ports() {
        let offers = [offer(1, 1, "127.0.0.1"), offer(2, 2, "10.0.0.2")];
        let ranks: Vec<_> = place(&offers, &[Amounts::of(1_000, 1_000); 4], 2, 0, |_| {
            unreachable!("these offers have ports")
        })
        .into_iter()
        .map(|it| it.rank)
        .collect();
        assert_eq!(hostfile(&ranks), "10.0.0.2 slots=2\nn1 slots=1\n");
        assert_eq!(hosts(&ranks), [("n2".to_owned(), "10.0.0.2".to_owned())].into());
        let variables = BTreeMap::from(environment("g", &ranks, 1, 0));
        assert_eq!(variables["HEADROOM_GANG_HOSTS"], "10.0.0.2:31000,10.0.0.2:31002,n1:31000");
        assert_eq!([&variables["LOCAL_RANK"], &variables["WORLD_SIZE"]], ["1", "3"]);
        assert_eq!(ranks[0].last_port, 31_001);
    }

    #[test]
    fn ranks_of_different_sizes_get_the_offers_of_their_sizes() {
        let offers = [offer(1, 1, "10.0.0.1"), offer(2, 7, "10.0.0.2"), offer(3, 3, "10.0.0.3")];
        let addresses = |cpus: [u64; 3]| -> Vec<_> {
            let sizes = cpus.map(|cpus| Amounts::of(cpus * 1_000, 1_000));
            let places = place(&offers, &sizes, 1, 0, |_| unreachable!("these offers have ports"));
            places.into_iter().map(|it| it.rank.address).collect()
        };
        assert_eq!(addresses([3, 7, 1]), ["10.0.0.3", "10.0.0.2", "10.0.0.1"]);
        assert_eq!(addresses([7, 7, 1]), ["10.0.0.2"]);
    }
}
