//! What an executor sends to its queue, and reads from it.

use super::{Absence, Pool, Pools, access::check_owner, await_change, deadline_after, objects};
use axum::{
    Extension, Json,
    extract::{Path, Query, State},
};
use headroom_allocator_api::jobs::http::Error;
use headroom_allocator_service::access::rights::Rights;
use headroom_jobs::calls::{Call, Outcome, SharedFiles, Text};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::Arc, time::Instant};
use tonic::Status;

/// An executor merges its objects, so that their number grows with the logarithm of their size.
const MAX_SHARED_OBJECTS: usize = 128;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Update {
    /// With another one than the queue's, it changes nothing unless it has `keep`.
    epoch: String,
    /// All other calls are released.
    keep: Option<BTreeSet<u64>>,
    release: Vec<u64>,
    calls: Vec<Call>,
    /// Finished calls that have to run again, because they have lacked an argument or a file, or their result is lost.
    repeats: Vec<Call>,
    files: SharedFiles,
    close: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    #[default]
    Open,
    Closed,
    Cancelled,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Updated {
    phase: Phase,
    epoch: String,
    /// Later calls have to be sent again.
    last_id: u64,
    /// The objects that the store lacks. No call was taken.
    missing: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Cursors {
    /// With another one than the queue's, the cursors count as 0.
    epoch: String,
    version: u64,
    outcomes: u64,
    output: u64,
    wait_ms: u64,
    with_batches: bool,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct News {
    phase: Phase,
    epoch: String,
    /// 0: there is more to read.
    version: u64,
    outcomes: Vec<Outcome>,
    outcomes_cursor: u64,
    output: Vec<Text>,
    output_cursor: u64,
    has_skipped_output: bool,
    running: Vec<u64>,
    unfinished: usize,
    last_id: u64,
    batches: BTreeSet<(u64, u64)>,
}

impl super::State {
    fn contact(&mut self) -> Phase {
        self.last_contact = Instant::now();
        self.renews_lease = true;
        if self.is_cancelled {
            Phase::Cancelled
        } else if self.queue.is_closed() {
            Phase::Closed
        } else {
            Phase::Open
        }
    }
}

/// `Ok(Err(_))`: the job has finished, and has left nothing.
async fn find(
    pools: &Pools,
    rights: &Rights,
    number: u64,
) -> Result<Result<Arc<Pool>, Phase>, Status> {
    match pools.find(number).await {
        Ok(pool) => check_owner(rights, &pool).map(|()| Ok(pool)),
        Err(Absence::Finished { is_cancelled: true }) => Ok(Err(Phase::Cancelled)),
        Err(Absence::Finished { .. }) => Ok(Err(Phase::Closed)),
        Err(Absence::Refused(status)) => Err(status),
    }
}

pub(super) async fn update(
    State(pools): State<Pools>,
    Extension(rights): Extension<Rights>,
    Path(number): Path<u64>,
    Json(update): Json<Update>,
) -> Result<Json<Updated>, Error> {
    let pool = match find(&pools, &rights, number).await? {
        Ok(pool) => pool,
        Err(phase) => return Ok(Json(Updated { phase, ..Updated::default() })),
    };
    if update.files.objects.len() > MAX_SHARED_OBJECTS {
        let message = format!("the shared files may have at most {MAX_SHARED_OBJECTS} objects");
        return Err(Status::invalid_argument(message).into());
    }
    let of_calls = update.calls.iter().chain(&update.repeats).flat_map(|call| &call.objects);
    let named = of_calls.chain(&update.files.objects).collect();
    let missing = objects::missing(&pools, &pool, rights.are_all(), named).await?;
    let epoch = pool.epoch.clone();
    let max_bytes = pools.max_bytes(&pool);
    let is_closing = update.close;
    let updated = pools.change(&pool, move |state| {
        let Update { keep, release, calls, repeats, files, close, .. } = update;
        let phase = state.contact();
        if close {
            state.queue.close();
        } else if update.epoch == epoch || keep.is_some() {
            if let Some(kept) = &keep {
                state.queue.release_all_but(kept);
            }
            for id in release {
                state.queue.release(id);
            }
            if missing.is_empty() && phase == Phase::Open {
                state.queue.share(files);
                for call in repeats {
                    state.queue.repeat(call);
                }
                state.queue.submit(calls, max_bytes);
            }
        }
        Updated { phase, epoch, last_id: state.queue.last_id(), missing }
    });
    let updated = updated.await?;
    if is_closing {
        // The executor exits after this answer, so the job's record has to know by then.
        let _space = pools.driver.make_space_for_removal().await;
        pools.steer_one(&pool).await?;
        if let Some(reason) = pools.driver.why_read_only() {
            return Err(Status::unavailable(reason).into());
        }
    }
    Ok(Json(updated))
}

/// Answers when there is news.
pub(super) async fn read(
    State(pools): State<Pools>,
    Extension(rights): Extension<Rights>,
    Path(number): Path<u64>,
    Query(mut cursors): Query<Cursors>,
) -> Result<Json<News>, Error> {
    let pool = match find(&pools, &rights, number).await? {
        Ok(pool) => pool,
        Err(phase) => return Ok(Json(News { phase, ..News::default() })),
    };
    if cursors.epoch != pool.epoch {
        cursors = Cursors { with_batches: cursors.with_batches, ..Cursors::default() };
    }
    let mut changes = pool.for_clients.subscribe();
    if *changes.borrow_and_update() == cursors.version {
        await_change(&pools, &mut changes, deadline_after(cursors.wait_ms)).await?;
    }
    let epoch = pool.epoch.clone();
    let news = pools.change(&pool, move |state| {
        let phase = state.contact();
        let queue = &state.queue;
        let (outcomes, outcomes_cursor) = queue.read(cursors.outcomes);
        let (output, has_skipped_output) = queue.output.read(cursors.output);
        News {
            phase,
            epoch,
            version: if queue.has_outcomes_after(outcomes_cursor) { 0 } else { *changes.borrow() },
            outcomes,
            outcomes_cursor,
            output,
            output_cursor: queue.output.end(),
            has_skipped_output,
            running: queue.running().collect(),
            unfinished: queue.count_unfinished(),
            last_id: queue.last_id(),
            batches: if cursors.with_batches { queue.batches() } else { BTreeSet::new() },
        }
    });
    Ok(Json(news.await?))
}
