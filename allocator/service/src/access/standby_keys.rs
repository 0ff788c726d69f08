//! Finds the standbys that lack the cluster's key.

use crate::{access::listeners::Socket, state::peers::Peers};
use headroom_tls::{Key, Trust};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, task::JoinSet, time::timeout};

/// The problem of those that say it themselves, and of those that are asked.
pub const LACKS: &str = "lacks the cluster's key";

/// Time for a standby to prove its key.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The standbys that can't prove the cluster's key, each with the way to mend it. They could not lead once
/// it is closed.
pub async fn standbys_without(socket: &Socket, peers: &Peers) -> Vec<String> {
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
pub fn named(allocator: SocketAddr, problem: &str) -> String {
    format!(
        "allocator {allocator}: it {problem}, without which it can't lead; stop it, and start it with an invitation of `headroom invite --allocator`: `headroom allocator --join`"
    )
}
