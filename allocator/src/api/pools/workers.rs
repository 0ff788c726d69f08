//! The reports of workers. They prove a ticket, which gives no other right, so it also serves a job that runs as root.

use super::{Pool, Pools, await_change, deadline_after, objects};
use crate::api::jobs::http::Error;
use axum::{
    Json, RequestPartsExt as _,
    extract::{FromRequestParts, Path, State},
    http::request::Parts,
};
use headroom_jobs::{
    calls::{Orders, Report},
    kinds::pool::WorkerId,
};
use headroom_tls::Fingerprint;
use serde::Deserialize;
use std::{sync::Arc, time::Instant};
use tonic::Status;

const TICKET_HEADER: &str = "x-worker-ticket";

/// The pool whose ticket a request has. Its body is read afterwards.
pub(super) struct OwnPool(pub(super) Arc<Pool>);

impl FromRequestParts<Pools> for OwnPool {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, pools: &Pools) -> Result<Self, Error> {
        let wrong = || Status::permission_denied("this is not the ticket of a live job");
        let Path(number) = parts.extract::<Path<u64>>().await.map_err(|_| wrong())?;
        let shown = parts.headers.get(TICKET_HEADER).ok_or_else(wrong)?;
        let pool = pools.find(number).await.map_err(|absence| match Status::from(absence) {
            status if status.code() == tonic::Code::NotFound => wrong(),
            status => status,
        })?;
        // Hashes are compared, so that the time for that tells nothing.
        let own = pool.job.ticket.as_ref().map(|ticket| Fingerprint::of(ticket.as_bytes()));
        if own == Some(Fingerprint::of(shown.as_bytes())) {
            Ok(Self(pool))
        } else {
            Err(wrong().into())
        }
    }
}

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
        orders.must_exit |= state.queue.is_closed() || state.is_cancelled;
        orders
    };
    let mut changes = pool.for_workers.subscribe();
    let first = pools.change(&pool, move |state| {
        let mut orders = state.queue.report(worker, report, max_bytes);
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
