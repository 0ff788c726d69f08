//! The calls that read jobs, as far as the caller may see them.

use super::JobService;
use crate::{
    convert::{page_size, wrong},
    history::now_ms,
    job_table::{JobTable, Selected, Viewer},
    rights::Rights,
};
use headroom_allocator_core::machine::State;
use headroom_proto::v1::{self, GetJobResponse, JobRecord, JobResult, TaskRecord};
use tonic::Status;

const MAX_JOBS_PER_PAGE: usize = 10_000;
const MAX_TASKS_PER_PAGE: usize = 1_000;

/// Command lines, paths and messages name programs and files.
fn hide_details(job: &mut JobRecord) {
    job.command.clear();
    job.outputs.clear();
    job.last_attempt.iter_mut().for_each(|attempt| attempt.message.clear());
    hide_message(&mut job.result);
}

fn hide_task_details(task: &mut TaskRecord) {
    task.attempts.iter_mut().for_each(|attempt| attempt.message.clear());
    hide_message(&mut task.result);
}

fn hide_message(result: &mut Option<JobResult>) {
    result.iter_mut().flat_map(|result| &mut result.attempt).for_each(|it| it.message.clear());
}

pub(crate) fn describe(
    state: &State,
    jobs: &JobTable,
    viewer: &Viewer,
    selected: &Selected,
) -> GetJobResponse {
    let mut job = jobs.record(state, selected.number);
    let mut task = jobs.task(state, selected.number, selected.task_id.as_deref());
    if !viewer.sees_all_of(&job) {
        hide_details(&mut job);
        task.iter_mut().for_each(hide_task_details);
    }
    GetJobResponse {
        job: Some(job),
        task,
        is_task: selected.task_id.is_some(),
        specification: None,
    }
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
        let found = self.driver.query_jobs(move |state, jobs| {
            let selected = jobs.resolve(&viewer, &selector)?;
            let mut found = describe(state, jobs, &viewer, &selected);
            if with_specification && found.job.as_ref().is_some_and(|job| viewer.sees_all_of(job)) {
                found.specification = jobs.specification(selected.number);
            }
            Ok((selected, found))
        });
        found.await?
    }

    pub(super) async fn describe(
        &self,
        viewer: Viewer,
        selected: Selected,
    ) -> Result<GetJobResponse, Status> {
        let found = self.driver.query_jobs(move |state, jobs| {
            let is_known = jobs.stored_state(selected.number).is_some();
            is_known.then(|| describe(state, jobs, &viewer, &selected))
        });
        found.await?.ok_or_else(|| Status::not_found("the job's record is gone"))
    }

    pub(super) async fn list(
        &self,
        rights: &Rights,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, Status> {
        let (viewer, most) = (rights.viewer(""), page_size(request.page_size, MAX_JOBS_PER_PAGE));
        let listed = self.driver.query_jobs(move |state, jobs| {
            let mut listed = jobs.list(state, &viewer, &request, (most, now_ms()));
            listed.jobs.iter_mut().filter(|job| !viewer.sees_all_of(job)).for_each(hide_details);
            listed
        });
        Ok(listed.await?)
    }

    pub(super) async fn list_tasks(
        &self,
        rights: &Rights,
        request: v1::ListJobTasksRequest,
    ) -> Result<v1::ListJobTasksResponse, Status> {
        let selector = request.job.ok_or_else(|| wrong("job", "is missing"))?;
        let viewer = rights.viewer(&selector.login);
        let page = (request.page as usize, page_size(request.page_size, MAX_TASKS_PER_PAGE));
        let listed = self.driver.query_jobs(move |state, jobs| {
            let Selected { number, task_id } = jobs.resolve(&viewer, &selector)?;
            let mut listed = match task_id {
                None => jobs.tasks(state, number, &request.states, page),
                Some(id) => {
                    let tasks = Vec::from_iter(jobs.task(state, number, Some(&id)));
                    v1::ListJobTasksResponse { tasks, next_page: 0 }
                }
            };
            if !viewer.sees_all_of(&jobs.record(state, number)) {
                listed.tasks.iter_mut().for_each(hide_task_details);
            }
            Ok(listed)
        });
        listed.await?
    }

    pub(super) async fn read_log(
        &self,
        rights: &Rights,
        request: v1::ReadJobLogRequest,
    ) -> Result<v1::ReadLogResponse, Status> {
        let v1::ReadJobLogRequest { job, file, offset, max_bytes, start_id, timestamps } = request;
        let task = self.find(rights, job, false).await?.1.task;
        let task = task.ok_or_else(|| wrong("job", "has several tasks; name one of them"))?;
        let mut attempts = task.attempts.into_iter().rev().filter(v1::TaskAttempt::has_sandbox);
        let attempt = attempts.find(|attempt| start_id.is_empty() || attempt.start_id == start_id);
        let unstarted =
            || Status::not_found(format!("{} has no such attempt with output", task.task_id));
        let v1::TaskAttempt { task_id, framework_id, start_id, .. } =
            attempt.ok_or_else(unstarted)?;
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
