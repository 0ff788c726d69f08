//! What the views of jobs need besides the job API.

use super::{
    Page,
    requests::{ApiError, to_json},
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_api::job_errors::unresolved;
use headroom_allocator_core::machine;
use headroom_allocator_service::{
    access::rights::{Rights, owners::Owned},
    jobs::{
        Jobs,
        overview::{Grid, grid},
        records::{attempt_out, describe, job_out, resolve, statistics_out},
    },
    state::history::{History, now_ms},
};
use headroom_authorization::Thing;
use headroom_jobs::{
    engine::Viewer,
    job::{Job, JobState},
    task::Outcome,
};
use headroom_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use tonic::Status;

/// Of failing jobs, and of failed ones. The others are counted.
const MAX_SHOWN: usize = 5;
const FAILED_SINCE_MS: u64 = 24 * 3_600_000;

/// The jobs that need attention: those that are failing, and those that have failed in the last day.
pub(super) async fn failures(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
) -> Result<Json<Value>, ApiError> {
    let viewer = rights.viewer("");
    let read = page.driver.query_jobs(move |_, jobs, now| {
        let failing =
            jobs.engine.unfinished_below(u64::MAX).filter(|job| job.is_failing(now.unix_ms));
        let finished = jobs.engine.finished_since(now.unix_ms.saturating_sub(FAILED_SINCE_MS));
        let failed = finished.filter(|job| job.state() == JobState::Finished(Outcome::Failed));
        [failing.collect(), failed.collect()].map(|mut all: Vec<_>| {
            all.retain(|job| viewer.sees(job.summary()));
            let with_failure = |job: &&Job| v1::JobRecord {
                last_attempt: last_failure(job, &viewer).map(Box::new),
                ..job_out(job, &viewer)
            };
            (all.len(), all.iter().take(MAX_SHOWN).map(with_failure).collect::<Vec<_>>())
        })
    });
    let [failing, failed] = read.await?.map(|(total, jobs)| {
        json!({ "total": total, "jobs": jobs.iter().map(to_json).collect::<Value>() })
    });
    Ok(Json(json!({ "failing": failing, "failed": failed })))
}

#[derive(Debug, Deserialize)]
pub(super) struct Params {
    number: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct Details {
    job: Value,
    /// Its only task.
    task: Option<Value>,
    last_failure: Option<Value>,
    grid: Option<Grid>,
    statistics: Option<Value>,
    /// Those that are in no array.
    instances: Vec<Instance>,
    undone: String,
    may_change: bool,
}

#[derive(Debug, Serialize)]
struct Instance {
    task_id: String,
    service: String,
    schedule: String,
    time_zone: String,
    health: &'static str,
    /// It still runs by an earlier description.
    is_outdated: bool,
    /// Its new description is undone unless it becomes healthy.
    is_on_trial: bool,
}

fn last_failure(job: &Job, viewer: &Viewer) -> Option<v1::TaskAttempt> {
    Some(attempt_out(job, job.last_failure()?, viewer.sees_all_of(job)))
}

fn instance(history: &History, job: &Job, position: usize) -> Instance {
    let (one, task) = (job.spec().task(position), job.task_at(position));
    let health =
        task.launch.and_then(|(it, _)| history.task_histories().get(&it)).map(|it| it.health());
    Instance {
        task_id: task.id,
        health: match health.unwrap_or_default() {
            v1::Health::Unspecified => "",
            v1::Health::Starting => "starting",
            v1::Health::Healthy => "healthy",
            v1::Health::Unhealthy => "unhealthy",
        },
        is_outdated: job.tasks.get(position).is_outdated(),
        is_on_trial: one.former.is_some(),
        service: one.service.name.clone(),
        schedule: one.schedule.clone(),
        time_zone: one.time_zone.clone(),
    }
}

fn details(
    (state, history, jobs): (&machine::State, &History, &Jobs),
    viewer: &Viewer,
    number: u64,
) -> Result<(v1::JobRecord, Details), Status> {
    let selector = v1::JobSelector { number, ..Default::default() };
    let selected = resolve(&jobs.engine, viewer, &selector).map_err(unresolved)?;
    let found = jobs.engine.job(number).zip(describe(state, &jobs.engine, viewer, &selected));
    let (known, found) =
        found.ok_or_else(|| Status::not_found(format!("there is no job {number}")))?;
    let job =
        v1::JobRecord { is_failing: known.is_failing(now_ms()), ..found.job.unwrap_or_default() };
    let details = Details {
        job: to_json(&job),
        task: found.task.as_ref().map(to_json),
        last_failure: last_failure(known, viewer).as_ref().map(to_json),
        grid: grid(known),
        statistics: statistics_out(state, known).as_ref().map(to_json),
        instances: known
            .single_tasks()
            .map(|position| instance(history, known, position))
            .collect(),
        undone: job.rolled_back.clone(),
        may_change: false,
    };
    Ok((job, details))
}

pub(super) async fn one(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(Params { number }): Query<Params>,
) -> Result<Json<Details>, ApiError> {
    let viewer = rights.viewer("");
    let read =
        move |state: &_, history: &_, jobs: &_| details((state, history, jobs), &viewer, number);
    let (v1::JobRecord { name, user, principal, .. }, details) =
        page.driver.query_all(read).await??;
    let lineage = rights.lineage_of(number).await.unwrap_or_default();
    let may_change =
        rights.own(Thing::Task(&name), &Owned { user, principal, lineage }).await.is_ok();
    Ok(Json(Details { may_change, ..details }))
}
