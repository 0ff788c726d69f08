//! The reports of workers. They prove a ticket, which gives no other right, so it also serves a job that runs as root.

use super::{Pools, access::OwnPool, await_change, deadline_after, objects};
use axum::{Json, extract::State};
use headroom_allocator_api::jobs::http::Error;
use headroom_jobs::{
    calls::{Orders, Report},
    job::pool::WorkerId,
};
use serde::Deserialize;
use std::time::Instant;
use tonic::Status;

#[derive(Debug, Deserialize)]
pub(super) struct WorkerRequest {
    index: u32,
    attempt: u32,
    /// How long it waits for calls.
    #[serde(default)]
    wait_ms: u64,
    report: Report,
}

pub(super) async fn report(
    State(pools): State<Pools>,
    OwnPool(pool): OwnPool,
    Json(request): Json<WorkerRequest>,
) -> Result<Json<Orders>, Error> {
    let WorkerRequest { index, attempt, wait_ms, mut report } = request;
    if index as usize >= pool.job.max_workers {
        return Err(Status::invalid_argument(format!("the job has no worker {index}")).into());
    }
    let worker = WorkerId { index, attempt };
    let deadline = deadline_after(wait_ms);
    let named = report.outcomes.iter().flat_map(|outcome| &outcome.objects).collect();
    let missing = objects::missing(&pools, &pool, false, named).await?;
    let incomplete =
        report.outcomes.extract_if(.., |it| it.objects.iter().any(|uri| missing.contains(uri)));
    let incomplete = Vec::from_iter(incomplete.map(|outcome| outcome.id));
    report.holding.extend(&incomplete);
    let max_calls = report.max_calls;
    let max_bytes = pools.max_bytes(&pool);
    let hands_out_from = pool.hands_out_from;
    let hand_out = move |state: &mut super::State, mut orders: Orders| {
        if Instant::now() >= hands_out_from {
            orders.calls = state.queue.hand_out(worker, max_calls);
        }
        if !orders.calls.is_empty() {
            orders.files = state.queue.shared_files().clone();
        }
        orders.must_exit |= state.queue.is_closed() || state.is_cancelled;
        orders
    };
    let mut changes = pool.for_workers.subscribe();
    let now = pools.now();
    let first = pools.change(&pool, move |state| {
        let mut orders = state.queue.report(now, worker, report, max_bytes);
        orders.refused.extend(incomplete);
        hand_out(state, orders)
    });
    let mut orders = first.await?;
    while orders == Orders::default() && Instant::now() < deadline {
        let wake_at = if Instant::now() < hands_out_from { hands_out_from } else { deadline };
        await_change(&pools, &mut changes, wake_at.min(deadline)).await?;
        orders = pools.change(&pool, move |state| hand_out(state, Orders::default())).await?;
    }
    Ok(Json(orders))
}
