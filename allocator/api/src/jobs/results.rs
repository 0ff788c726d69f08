//! The calls for results: those in the store, and those that only their node has.

use super::{JobService, queries::gone};
use crate::store::ChunkStream;
use headroom_allocator_service::{
    access::rights::Rights,
    convert::wrong,
    jobs::records::{attempt_out, origin_out},
};
use headroom_authorization::Thing;
use headroom_jobs::job::Job;
use headroom_proto::{jobs::INPUT_SCHEME, v1};
use headroom_server::log::AUDIT;
use headroom_types::ids::TaskHandle;
use tonic::Status;
use tracing::info;

const MAX_LISTED_RESULTS: usize = 1_000;

fn only(task: Option<v1::TaskRecord>) -> Result<v1::TaskRecord, Status> {
    Ok(task.ok_or_else(|| wrong("job", "has several tasks; name one of them"))?)
}

fn attempt_in(start_id: &str) -> Result<Option<TaskHandle>, Status> {
    if start_id.is_empty() {
        return Ok(None);
    }
    Ok(Some(start_id.parse().map_err(|problem| wrong("start_id", problem))?))
}

/// The ID of the stored file that a request names.
fn file_id(
    job: &Job,
    task: Option<v1::TaskRecord>,
    request: &v1::ResultRequest,
) -> Result<String, Status> {
    if !request.input.is_empty() {
        let uri = job.inputs().find(|uri| **uri == request.input);
        let id = uri.and_then(|uri| uri.strip_prefix(INPUT_SCHEME));
        return Ok(id
            .ok_or_else(|| wrong("input", "is none of the job's input files"))?
            .to_owned());
    }
    let task_id: &str = &only(task)?.task_id;
    if request.checkpoint {
        let position = job.spec().position(task_id);
        let newest =
            position.and_then(|at| job.tasks.get(at).checkpoints.as_ref()?.newest_stored());
        let missing = || Status::not_found(format!("the store has no checkpoint of {task_id}"));
        return Ok(newest.ok_or_else(missing)?.archive.id.clone());
    }
    let path = &request.output;
    let missing = format!("the store has no result {path:?} of {task_id}");
    let result = job.results.find(task_id, attempt_in(&request.start_id)?);
    let Some((result, output)) = result.and_then(|it| Some((it, it.output(path)?))) else {
        return Err(Status::not_found(missing));
    };
    match output.archive() {
        Some(archive) if archive.missing.is_none() => Ok(archive.id.clone()),
        _ => Err(Status::not_found(format!("{missing}: {}", result.describe(output)))),
    }
}

impl JobService {
    pub(super) async fn result(
        &self,
        rights: &Rights,
        request: v1::ResultRequest,
    ) -> Result<ChunkStream, Status> {
        let (selected, task) =
            self.find_own(rights, request.job.clone(), |name| Thing::Output(name)).await?;
        let direct = request.direct;
        let id = self.driver.peek_jobs(move |_, jobs| {
            file_id(jobs.engine.job(selected.number).ok_or_else(gone)?, task, &request)
        });
        let id = id.await??;
        let id = id.parse().map_err(|_| Status::internal(format!("{id} is no ID of a file")))?;
        self.store.send(&id, direct).await
    }

    pub(super) async fn forget_result(
        &self,
        rights: &Rights,
        request: v1::ResultRequest,
    ) -> Result<v1::DeleteResultResponse, Status> {
        let (selected, task) = self.find_own(rights, request.job, |name| Thing::Task(name)).await?;
        let (number, task_id) = (selected.number, only(task)?.task_id);
        let attempt = attempt_in(&request.start_id)?;
        info!(target: AUDIT, job = number, task = task_id, "somebody deleted a result");
        let _space = self.driver.make_space_for_removal().await;
        let deleted = self.driver.change_jobs(move |jobs, core| {
            Ok(jobs.engine.delete_result(core.now, number, &task_id, attempt, &request.output)?)
        });
        deleted.await?;
        Ok(v1::DeleteResultResponse {})
    }

    pub(super) async fn node_results(
        &self,
        rights: &Rights,
        request: &v1::ListNodeResultsRequest,
    ) -> Result<v1::ListNodeResultsResponse, Status> {
        let (viewer, agent) = (rights.viewer(""), request.agent_id.parse());
        let agent = agent.map_err(|problem| wrong("agent_id", problem))?;
        let listed = self.driver.query_jobs(move |_, jobs, _| {
            let mut listed = v1::ListNodeResultsResponse::default();
            let engine = &jobs.engine;
            for (job, result) in
                engine.results_only_on(agent).filter(|it| viewer.sees(it.0.summary()))
            {
                listed.count += 1;
                if listed.attempts.len() < MAX_LISTED_RESULTS {
                    listed.attempts.push(origin_out(job, result, viewer.sees_all_of(job)));
                }
            }
            for (job, attempt, problem) in
                engine.checkpoints_only_on(agent).filter(|it| viewer.sees(it.0.summary()))
            {
                listed.checkpoint_count += 1;
                if listed.checkpoints.len() < MAX_LISTED_RESULTS {
                    let sees_all = viewer.sees_all_of(job);
                    let store_problem = if sees_all { problem.to_owned() } else { String::new() };
                    listed.checkpoints.push(v1::TaskAttempt {
                        store_problem,
                        ..attempt_out(job, attempt, sees_all)
                    });
                }
            }
            listed
        });
        Ok(listed.await?)
    }
}
