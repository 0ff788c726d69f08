//! Opens connections to the allocator: the link's own, and those for files beside it.

use super::{allocator_check, membership};
use headroom_agent_runtime::containers::Layout;
use headroom_client::discovery::{Allocators, root_cause};
use headroom_server::store::StoreError;
use std::time::Duration;
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

/// Time between two probes of the stream. It disconnects after twice that time without an answer.
const KEEPALIVE: Duration = Duration::from_secs(5);

fn unavailable(problem: String) -> StoreError {
    Box::new(Status::unavailable(problem)).into()
}

/// `given`: the allocators of the agent's settings.
pub(crate) fn allocators(
    layout: &Layout,
    given: Option<&Allocators>,
) -> Result<Allocators, StoreError> {
    membership::allocators(&layout.meta(), given).map_err(|error| unavailable(error.to_string()))
}

/// Opens a connection beside the link. `is_checked`: see [`allocator_check`].
pub(crate) async fn connect(
    allocators: &Allocators,
    is_checked: bool,
) -> Result<Channel, StoreError> {
    let channel = allocators.connect(keep_alive).await;
    let channel = channel.map_err(|error| unavailable(root_cause(&error)))?;
    if is_checked {
        allocator_check::check(allocators, true).await.map_err(|it| unavailable(it.to_string()))?;
    }
    Ok(channel)
}

/// Settings of an agent's connection: it breaks soon after the allocator has fallen silent.
#[must_use]
pub fn keep_alive(endpoint: Endpoint) -> Endpoint {
    endpoint
        .connect_timeout(KEEPALIVE)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true)
}
