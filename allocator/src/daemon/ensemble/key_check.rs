//! An allocator without the cluster's key leaves the election: nobody would follow it, and the others
//! would wait for it in vain. It says so at `/healthz`, and goes on by itself once it has the key.

use super::Turn;
use headroom_allocator_service::{
    access::listeners::Socket,
    config::Config,
    state::{
        peers::{Election, Peers},
        registry::{OwnKey, RegistryError, candidacy::Candidacy},
    },
};
use headroom_zookeeper::{
    Session as _,
    registry::{ROOT, demanded_key},
};
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// Interval at which a standby asks which key the cluster demands, and one without it whether it has got
/// it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns when the cluster demands another key than the standby's. Somebody has closed it.
pub(super) async fn is_shut_out(candidacy: &Candidacy, key: &OwnKey) {
    loop {
        sleep(POLL_INTERVAL).await;
        // Without an answer, the election notices that too.
        if let Ok(content) = candidacy.content(ROOT).await
            && !key.suffices(demanded_key(&content).as_deref())
        {
            return;
        }
    }
}

/// Waits before the next attempt to enter the election. None: the key is the same.
pub(super) async fn wait_for_key(config: &Config, socket: &Socket, peers: &Peers) -> Option<Turn> {
    let problem = RegistryError::OtherKey.to_string();
    let reported = match peers.election() {
        Election::Outside(reported) => reported,
        _ => String::new(),
    };
    if reported != problem {
        warn!("cannot lead: {problem}");
        peers.set(Election::Outside(problem));
    }
    sleep(POLL_INTERVAL).await;
    socket.with_new_key(config).map(|socket| Turn::NewKey(Box::new(socket)))
}
