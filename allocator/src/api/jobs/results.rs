//! The calls for results: those in the store, and those that only their node has.

use super::JobService;
use crate::{
    access::rights::Rights, api::store::ChunkStream, convert::wrong, jobs::records::attempt_out,
    state::history::now_ms,
};
use headroom_allocator_core::authorize::Thing;
use headroom_proto::v1;
use headroom_server::log::AUDIT;
use tonic::Status;
use tracing::info;

const MAX_LISTED_RESULTS: usize = 1_000;

fn only(task: Option<v1::TaskRecord>) -> Result<v1::TaskRecord, Status> {
    Ok(task.ok_or_else(|| wrong("job", "has several tasks; name one of them"))?)
}

impl JobService {
    pub(super) async fn result(
        &self,
        rights: &Rights,
        request: v1::ResultRequest,
    ) -> Result<ChunkStream, Status> {
        let v1::ResultRequest { job, output, direct, .. } = request;
        let (selected, task) = self.find_own(rights, job, |name| Thing::Output(name)).await?;
        let task_id = only(task)?.task_id;
        let missing = format!("the store has no result {output:?} of {task_id}");
        let id = self.driver.peek_jobs(move |_, jobs| {
            let stored = &jobs.engine.job(selected.number)?.attempts.last_of(&task_id)?.stored;
            stored.result_id(&output, now_ms())?.parse().ok()
        });
        self.store.send(&id.await?.ok_or_else(|| Status::not_found(missing))?, direct).await
    }

    pub(super) async fn forget_result(
        &self,
        rights: &Rights,
        request: v1::ResultRequest,
    ) -> Result<v1::DeleteResultResponse, Status> {
        let (selected, task) = self.find_own(rights, request.job, |name| Thing::Task(name)).await?;
        let (number, task_id) = (selected.number, only(task)?.task_id);
        info!(target: AUDIT, job = number, task = task_id, "somebody deleted a result");
        let deleted = self.driver.change_jobs(move |jobs, core| {
            Ok(jobs.engine.delete_results(core.now, number, &task_id, &request.output)?)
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
        let listed = self.driver.query_jobs(move |_, jobs, now| {
            let mut found = jobs
                .engine
                .results_only_on(agent, now.unix_ms)
                .filter(|(job, _)| viewer.sees(job.summary()));
            let listed = found.by_ref().take(MAX_LISTED_RESULTS);
            let attempts: Vec<_> = listed
                .map(|(job, it)| attempt_out(it, viewer.sees_all_of(job.summary())))
                .collect();
            v1::ListNodeResultsResponse {
                count: (attempts.len() + found.count()) as u32,
                attempts,
                ..Default::default()
            }
        });
        Ok(listed.await?)
    }
}
