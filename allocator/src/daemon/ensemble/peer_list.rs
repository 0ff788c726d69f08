//! Follows which allocators there are, and tells members of a closed cluster. They have joined at one of
//! those that were there then, and must find their way when that one is gone for good.

use headroom_allocator_api::agents::Directory;
use headroom_allocator_service::{
    driver::Driver,
    state::{
        peers::{Election, Peers},
        registry::candidacy::Candidacy,
    },
};
use headroom_proto::v1;
use headroom_zookeeper::election;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::sleep;

/// Interval at which the leader looks for new agents and allocators.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the term ends. An agent that misses a message hears the next one when it connects again.
pub(super) async fn introduce(driver: &Driver, directory: &Directory, peers: &Peers) {
    let (mut told, mut known) = (v1::Membership::default(), BTreeSet::new());
    loop {
        sleep(POLL_INTERVAL).await;
        let access = driver.access();
        let Some((leader, standbys)) = peers.leader().zip(peers.standbys()) else { continue };
        if !access.is_closed() {
            continue;
        }
        let places = std::iter::once(leader).chain(standbys).map(|place| place.to_string());
        // In any order, so that a new leader has no news.
        let places: BTreeSet<_> = places.collect();
        let allocators = places.into_iter().collect::<Vec<_>>().join(",");
        let membership = v1::Membership { cluster: access.cluster.clone(), allocators };
        if membership != told {
            known.clear();
            told = membership;
        }
        let connected = driver.peek(|machine, _| {
            let (agents, access) = (&machine.state().agents, &machine.state().access);
            let members = agents.iter().filter(|agent| agent.connected && access.has_key(agent.id));
            members.map(|agent| agent.id).collect::<BTreeSet<_>>()
        });
        let Ok(connected) = connected.await else { return std::future::pending().await };
        let new: Vec<_> = connected.difference(&known).copied().collect();
        directory.tell_membership(&new, &told);
        known = connected;
    }
}

/// Follows who could lead next. Returns when the session has ended.
pub(super) async fn follow_standbys(candidacy: &Candidacy, peers: &Peers) {
    election::watch(candidacy, |candidates| peers.set(Election::Among(candidates))).await;
}
