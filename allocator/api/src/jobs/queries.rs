//! The calls that read jobs, as far as the caller may see them.

use super::JobService;
use crate::{job_errors::unresolved, operator::task_lookup::check_reported};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{page_size, wrong},
    jobs::records::{self, describe, resolve},
};
use headroom_jobs::engine::{Selected, Viewer};
use headroom_proto::v1::{self, GetJobResponse};
use tonic::Status;

const MAX_JOBS_PER_PAGE: usize = 10_000;
pub(super) const MAX_TASKS_PER_PAGE: usize = 1_000;

pub(super) fn gone() -> Status {
    Status::not_found("the job's record is gone")
}

impl JobService {
    pub(super) async fn find(
        &self,
        rights: &Rights,
        selector: Option<v1::JobSelector>,
        with_specification: bool,
    ) -> Result<(Selected, GetJobResponse), Status> {
        let selector = selector.ok_or_else(|| wrong("job", "is missing"))?;
        let viewer = rights.viewer(&selector.login);
        let found = self.driver.query_jobs(move |state, jobs, _| {
            let selected = resolve(&jobs.engine, &viewer, &selector).map_err(unresolved)?;
            let found = describe(state, &jobs.engine, &viewer, &selected).ok_or_else(gone)?;
            let job = jobs.engine.job(selected.number);
            let job = job.filter(|job| with_specification && viewer.sees_all_of(job));
            let specification =
                job.filter(|job| job.has_spec()).map(records::specification_with_progress);
            let manifest =
                job.filter(|job| !job.summary().outputs.is_empty()).map(records::manifest_out);
            let statistics = job
                .filter(|_| !found.is_task)
                .and_then(|job| records::statistics_out(state, job))
                .map(Box::new);
            Ok((selected, GetJobResponse { specification, manifest, statistics, ..found }))
        });
        found.await?
    }

    pub(super) async fn describe(
        &self,
        viewer: Viewer,
        selected: Selected,
    ) -> Result<GetJobResponse, Status> {
        let found = self
            .driver
            .query_jobs(move |state, jobs, _| describe(state, &jobs.engine, &viewer, &selected));
        found.await?.ok_or_else(gone)
    }

    pub(super) async fn list(
        &self,
        rights: &Rights,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, Status> {
        let (viewer, most) = (rights.viewer(""), page_size(request.page_size, MAX_JOBS_PER_PAGE));
        Ok(self
            .driver
            .query_jobs(move |state, jobs, now| {
                let mut page = records::list(&jobs.engine, &viewer, &request, (most, now.unix_ms));
                if request.with_requests {
                    page.jobs
                        .iter_mut()
                        .for_each(|job| records::add_request(state, &jobs.engine, job));
                }
                page
            })
            .await?)
    }

    pub(super) async fn list_tasks(
        &self,
        rights: &Rights,
        request: v1::ListJobTasksRequest,
    ) -> Result<v1::ListJobTasksResponse, Status> {
        let selector = request.job.ok_or_else(|| wrong("job", "is missing"))?;
        let viewer = rights.viewer(&selector.login);
        let page = (request.page as usize, page_size(request.page_size, MAX_TASKS_PER_PAGE));
        let listed = self.driver.query_jobs(move |state, jobs, _| {
            let Selected { number, task_id } =
                resolve(&jobs.engine, &viewer, &selector).map_err(unresolved)?;
            let job = jobs.engine.job(number).ok_or_else(gone)?;
            let Some(id) = task_id else {
                return Ok(records::list_tasks(state, (job, &viewer), &request.states, page));
            };
            let tasks = Vec::from_iter(
                job.task(&id).map(|task| records::task_out(state, job, task, &viewer)),
            );
            Ok(v1::ListJobTasksResponse { tasks, next_page: 0 })
        });
        listed.await?
    }

    /// An empty `start_id` means the latest.
    async fn attempt_with_output(
        &self,
        rights: &Rights,
        job: Option<v1::JobSelector>,
        start_id: String,
    ) -> Result<v1::TaskAttempt, Status> {
        let selector = job.ok_or_else(|| wrong("job", "is missing"))?;
        let viewer = rights.viewer(&selector.login);
        // One query does all, so that no agent can connect between the lookup and the check.
        let attempt = self.driver.query_jobs(move |state, jobs, _| {
            let selected = resolve(&jobs.engine, &viewer, &selector).map_err(unresolved)?;
            let found = describe(state, &jobs.engine, &viewer, &selected).ok_or_else(gone)?;
            let v1::TaskRecord { task_id, attempts, .. } =
                found.task.ok_or_else(|| wrong("job", "has several tasks; name one of them"))?;
            let attempt = attempts.into_iter().rfind(|attempt| {
                attempt.has_sandbox() && (start_id.is_empty() || attempt.start_id == start_id)
            });
            if let (None, Some(record)) = (&attempt, found.job) {
                check_reported(state, &jobs.engine, &task_id, &record.framework_id)?;
            }
            attempt.ok_or_else(|| {
                Status::not_found(format!("{task_id} has no such attempt with output"))
            })
        });
        attempt.await?
    }

    pub(super) async fn read_log(
        &self,
        rights: &Rights,
        request: v1::ReadJobLogRequest,
    ) -> Result<v1::ReadLogResponse, Status> {
        let v1::ReadJobLogRequest { job, file, offset, max_bytes, start_id, timestamps } = request;
        let v1::TaskAttempt { task_id, framework_id, start_id, .. } =
            self.attempt_with_output(rights, job, start_id).await?;
        let file = if file.is_empty() { "stdout".to_owned() } else { file };
        let request = v1::ReadLogRequest {
            task_id,
            framework_id,
            file,
            offset,
            max_bytes,
            start_id,
            no_wait: false,
            timestamps,
        };
        self.operator.log_chunk(rights, request).await
    }
}
