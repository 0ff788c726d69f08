//! Lets every user of the node ask the running agent what it protects, without a credential of the cluster.

use headroom_linux::unix_socket;
use headroom_proto::v1 as wire;
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use prost::Message as _;
use std::{
    io::{self, Read as _},
    path::Path,
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt as _,
    sync::watch,
    time::{sleep, timeout},
};

const SOCKET: &str = "status.sock";
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_ANSWER_BYTES: u64 = 1 << 20;
/// Between two answers, so that no user can occupy the agent.
const PAUSE: Duration = Duration::from_millis(10);

/// Answers on the current runtime until the meter stops.
pub(super) fn serve(
    state_dir: &Path,
    mut reports: watch::Receiver<Option<wire::Report>>,
) -> io::Result<()> {
    let listener = unix_socket::listen(state_dir, SOCKET, 0o666)?;
    tokio::spawn(async move {
        while reports.wait_for(Option::is_some).await.is_ok() {
            if let Ok((mut caller, _)) = listener.accept().await {
                let is_root = caller.peer_cred().is_ok_and(|caller| caller.uid() == 0);
                let node = reports.borrow().as_ref().and_then(|report| report.node.clone());
                let answer = summary(node.unwrap_or_default(), is_root).encode_to_vec();
                let _ = timeout(TIMEOUT, caller.write_all(&answer)).await;
            }
            sleep(PAUSE).await;
        }
    });
    Ok(())
}

fn summary(node: wire::NodeReport, sees_owners: bool) -> wire::NodeReport {
    let wire::Guard { protection, mut coverage, .. } = node.guard.unwrap_or_default();
    for coverage in coverage.iter_mut().filter(|_| !sees_owners) {
        coverage.owners.clear();
        coverage.uncovered_owners.fill("an owner".to_owned());
    }
    wire::NodeReport {
        lending: node.lending,
        lending_reason: node.lending_reason,
        guard: Some(wire::Guard { protection, coverage, ..Default::default() }),
        ..Default::default()
    }
}

/// Whether the agent of this state directory lends, and its guard's coverage. `None`: no agent runs there.
///
/// # Errors
/// There may be one, but it does not answer.
pub fn ask(state_dir: &Path) -> io::Result<Option<wire::NodeReport>> {
    let Some(agent) = unix_socket::connect(state_dir, SOCKET)? else { return Ok(None) };
    agent.set_read_timeout(Some(TIMEOUT))?;
    let mut answer = Vec::new();
    agent.take(MAX_ANSWER_BYTES).read_to_end(&mut answer)?;
    wire::NodeReport::decode(&*answer).map(Some).map_err(io::Error::other)
}

/// The process of the agent that runs in this state directory.
#[must_use]
pub fn pid(state_dir: &Path) -> Option<i32> {
    let agent = unix_socket::connect(state_dir, SOCKET).ok()??;
    // It is 0 for a process that this PID namespace does not have.
    Some(getsockopt(&agent, PeerCredentials).ok()?.pid()).filter(|pid| *pid > 0)
}
