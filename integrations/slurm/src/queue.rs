//! Where pending jobs stand in the allocator's queue.

use crate::{cluster::Cluster, error::Error, syntax::job_id::JobId};
use headroom_proto::v1::{GetQueueRequest, QueueState};
use std::collections::BTreeMap;

/// The most that the allocator works out.
const ESTIMATES: u32 = 50;

#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    /// From 1.
    pub(crate) rank: u32,
    /// No other job is served before it.
    pub(crate) is_next: bool,
    pub(crate) is_at_limit: bool,
    pub(crate) estimated_start_ms: Option<u64>,
    /// With commas.
    pub(crate) expected_nodes: String,
}

/// By the jobs' numbers. `ids`: empty for all jobs. `users`: those whose first jobs get the estimates, if any do.
pub(crate) async fn positions(
    cluster: &Cluster,
    ids: &[JobId],
    with_estimates: bool,
    users: &[String],
) -> Result<BTreeMap<u64, Position>, Error> {
    let estimates = if with_estimates { ESTIMATES } else { 0 };
    let request = GetQueueRequest {
        numbers: ids.iter().map(|id| id.number).collect(),
        page_size: estimates.max(1),
        with_order: true,
        estimates,
        ..GetQueueRequest::default()
    };
    let ask = async |request: GetQueueRequest| {
        cluster.call(async |client| client.operator().get_queue(request.clone()).await).await
    };
    let mut queue = ask(request.clone()).await?;
    if let ([user], true) = (users, with_estimates) {
        let own = GetQueueRequest { user: user.clone(), with_order: false, ..request };
        queue.jobs.extend(ask(own).await?.jobs);
    }
    let order = queue.order.iter().map(|it| {
        (
            it.number,
            Position {
                rank: it.position,
                is_next: it.is_first,
                is_at_limit: it.is_at_limit,
                ..Position::default()
            },
        )
    });
    let mut positions: BTreeMap<_, _> = order.collect();
    for job in queue.jobs.iter().filter(|job| job.state() != QueueState::Impossible) {
        if let Some(position) = job.number.and_then(|number| positions.get_mut(&number)) {
            position.estimated_start_ms = job.estimated_start_ms;
            position.expected_nodes = job.nodes.join(",");
        }
    }
    Ok(positions)
}
