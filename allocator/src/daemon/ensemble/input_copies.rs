//! Has a standby copy the input files of whoever leads.

use super::standby_auth::StandbyAuth;
use headroom_allocator_api::store::standby::follow;
use headroom_allocator_service::{access::listeners::Socket, state::peers::Peers};
use headroom_client::discovery::Allocators;
use std::{convert::Infallible, error::Error, net::SocketAddr, path::Path, time::Duration};
use tokio::time::sleep;
use tracing::warn;

const LEADER_CHECK: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_millis(250);
/// A new leader needs a moment until it serves.
const FAILURES_BEFORE_WARNING: u32 = 40;

pub(super) async fn copy_inputs(
    socket: &Socket,
    peers: &Peers,
    auth: &StandbyAuth,
    (own, dir): (SocketAddr, &Path),
) -> Infallible {
    let mut failures = 0_u32;
    loop {
        let leader = peers.leader();
        let copy = async {
            let Some(leader) = leader else { return std::future::pending().await };
            let trust = auth.is_closed().await.then(|| socket.own_trust()).transpose()?;
            follow(&leader.to_string().parse::<Allocators>()?.trusting(trust), own, dir).await
        };
        let changed = async {
            while peers.leader() == leader {
                sleep(LEADER_CHECK).await;
            }
        };
        let copied: Result<(), Box<dyn Error + Send + Sync>> = tokio::select! {
            copied = copy => copied,
            () = changed => Ok(()),
        };
        failures = if copied.is_ok() { 0 } else { failures.saturating_add(1) };
        if let Err(error) = copied {
            if failures == FAILURES_BEFORE_WARNING {
                warn!("cannot copy the leader's input files: {error}");
            }
            sleep(RETRY).await;
        }
    }
}
