//! A leader that no agent reaches lets another one lead.

use headroom_allocator_service::{
    driver::Driver,
    state::{lease::now, peers::Peers},
};
use headroom_zookeeper::isolation::Isolation;
use std::{future::pending, time::Duration};
use tokio::time::sleep;
use tracing::warn;

/// Interval at which a leader checks whether agents are connected.
const CHECK: Duration = Duration::from_secs(1);

/// Returns when another allocator should lead, because no agent reaches this one.
pub(super) async fn is_isolated(isolation: &mut Isolation, peers: &Peers, driver: &Driver) {
    isolation.begin_term();
    loop {
        sleep(CHECK).await;
        let agents = driver.peek(|machine, _| {
            let agents = &machine.state().agents;
            (agents.len(), agents.iter().filter(|agent| agent.connected).count())
        });
        // The core has ended, and the term with it.
        let Ok((known, connected)) = agents.await else { return pending().await };
        let has_standby = peers.standbys().is_some_and(|standbys| !standbys.is_empty());
        if isolation.ends_term(now(), (known, connected), has_standby) {
            return warn!(
                "none of {known} agents reaches this allocator, so it lets the next one lead"
            );
        }
    }
}
