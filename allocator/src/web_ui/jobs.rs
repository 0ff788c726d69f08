//! What the views of jobs need besides the job API.

use super::{
    Page,
    requests::{ApiError, to_json},
};
use crate::{
    history::{History, now_ms},
    job_api::describe,
    job_table::{Grid, JobTable, Selected, Viewer},
    jobs::task_updates,
    rights::{Rights, owners::Owned},
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_core::{authorize::Thing, ids::TaskHandle, machine};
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
    let read = page.driver.query_jobs(move |state, jobs| {
        let now_ms = now_ms();
        jobs.failures(state, &viewer, (now_ms.saturating_sub(FAILED_SINCE_MS), now_ms)).map(|all| {
            let with_failure = |number: &u64| {
                let selected = Selected { number: *number, task_id: None };
                let job = describe(state, jobs, &viewer, &selected).job.unwrap_or_default();
                v1::JobRecord {
                    last_attempt: jobs.last_failure(&viewer, *number).map(Box::new),
                    ..job
                }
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

fn instance(history: &History, one: v1::JobTask, launch: Option<TaskHandle>) -> Instance {
    let health = launch.and_then(|it| history.task_histories().get(&it)).map(|it| it.health());
    Instance {
        task_id: task_updates::name(&one).to_owned(),
        health: match health.unwrap_or_default() {
            v1::Health::Unspecified => "",
            v1::Health::Starting => "starting",
            v1::Health::Healthy => "healthy",
            v1::Health::Unhealthy => "unhealthy",
        },
        is_outdated: one.outdated,
        is_on_trial: one.former.is_some(),
        service: one.service,
        schedule: one.schedule,
        time_zone: one.time_zone,
    }
}

fn details(
    (state, history, jobs): (&machine::State, &History, &JobTable),
    viewer: &Viewer,
    number: u64,
) -> Result<(v1::JobRecord, Details), Status> {
    let selected = jobs.resolve(viewer, &v1::JobSelector { number, ..Default::default() })?;
    let (found, overview) =
        (describe(state, jobs, viewer, &selected), jobs.overview(state, number, now_ms()));
    let job = v1::JobRecord { is_failing: overview.is_failing, ..found.job.unwrap_or_default() };
    let instances = overview.tasks.into_iter().map(|(one, launch)| instance(history, one, launch));
    let details = Details {
        job: to_json(&job),
        task: found.task.as_ref().map(to_json),
        last_failure: jobs.last_failure(viewer, number).as_ref().map(to_json),
        grid: overview.grid,
        instances: instances.collect(),
        undone: if viewer.sees_all_of(&job) { overview.undone } else { String::new() },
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
    let may_change = rights.own(Thing::Task(&name), &Owned { user, principal }).await.is_ok();
    Ok(Json(Details { may_change, ..details }))
}
