//! An allocator without the cluster's key leaves the election: nobody would follow it, and the others
//! would wait for it in vain. It says so at `/healthz`, and goes on by itself once it has the key.

use super::{Turn, candidacy::Candidacy};
use crate::{
    config::Config,
    listeners::Socket,
    peers::{Election, Peers},
    registry::{OwnKey, RegistryError},
};
use headroom_tls::{Key, Trust};
use headroom_zookeeper::{
    Session as _,
    registry::{ROOT, demanded_key},
};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::warn;

/// Interval at which a standby asks which key the cluster demands, and one without it whether it has got
/// it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The problem of those that say it themselves, and of those that are asked.
pub(crate) const LACKS: &str = "lacks the cluster's key";

/// Time for a standby to prove its key.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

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

/// The standbys that can't prove the cluster's key, each with the way to mend it. They could not lead once
/// it is closed.
pub(crate) async fn standbys_without(socket: &Socket, peers: &Peers) -> Vec<String> {
    let cluster = socket.tls.authority().cluster().fingerprint();
    let Some(trust) = Key::new().ok().and_then(|key| Trust::new(cluster, key).ok()) else {
        return Vec::new();
    };
    let mut asked = JoinSet::new();
    for standby in peers.standbys().unwrap_or_default() {
        let trust = trust.clone();
        asked.spawn(async move {
            let proven = async { trust.connect(TcpStream::connect(standby).await?).await };
            let problem = match timeout(ANSWER_TIMEOUT, proven).await {
                Ok(Ok(_)) => return None,
                Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => LACKS,
                _ => "does not answer, and may lack the cluster's key",
            };
            Some(named(standby, problem))
        });
    }
    let mut named: Vec<_> = asked.join_all().await.into_iter().flatten().collect();
    named.sort();
    named
}

/// An allocator that can't lead, and the way to mend it.
pub(crate) fn named(allocator: SocketAddr, problem: &str) -> String {
    format!(
        "allocator {allocator}: it {problem}, without which it can't lead; stop it, and start it with an invitation of `headroom invite --allocator`: `headroom allocator --join`"
    )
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
