//! Which node of the cluster this machine is.

use headroom_proto::v1::AgentState;
use nix::unistd::gethostname;

use std::time::Duration;
use tokio::time::sleep;

use crate::client::Client;
use crate::failure::Failure;

/// Number of attempts to find this machine's agent, which may be starting, and the pause between them.
const MAX_POLLS: u32 = 25;
const PAUSE: Duration = Duration::from_millis(200);

/// The node that this command runs on.
pub(crate) async fn find(client: &Client) -> Result<AgentState, Failure> {
    let name = gethostname().ok().and_then(|name| name.into_string().ok()).unwrap_or_default();
    // A node can be called otherwise. On loopback, the only one is this machine all the same.
    let is_local = client.address().place().starts_with("127.");
    for poll in 0..MAX_POLLS {
        let agents = client.cluster(false).await?.agents;
        let only = (agents.len() == 1 && is_local).then(|| agents.first().cloned()).flatten();
        if let Some(found) = agents.into_iter().find(|agent| agent.hostname == name).or(only) {
            return Ok(found);
        }
        // Others are there, and this one is not among them.
        if poll > 0 && !is_local {
            break;
        }
        sleep(PAUSE).await;
    }
    Err(Failure::NotFound {
        kind: "node",
        name,
        next: "this machine is not in the cluster; `headroom invite` prints a command that adds it"
            .into(),
    })
}
