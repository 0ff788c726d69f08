//! The job API: `headroom.v1.Jobs`, and the same as JSON over HTTP.

pub(crate) mod http;
mod nodes;
mod queries;
mod submit;
mod watch;

use crate::{
    agents::Directory,
    config::Partition,
    convert::{task::grace_in, wrong},
    driver::Driver,
    inputs::InputStore,
    job_table::{Cancellation, JobTable, ResolveError, Selected},
    jobs::{
        admission::check_retry,
        changes::{self, Change, Retry},
    },
    operator::OperatorService,
    rights::{Rights, owners::Owned},
};
use headroom_allocator_core::{
    authorize::Thing,
    command::{Caller, Command},
    ids::FrameworkId,
    machine::{Refusal, State},
};
use headroom_proto::v1::{self, jobs_server::Jobs};
use headroom_server::log::AUDIT;
use std::sync::mpsc;
use tonic::{Request, Response, Status};
use tracing::info;

pub(crate) use queries::describe;
pub(crate) use submit::MAX_SUBMISSION_BYTES;

type Answer<T> = Result<Response<T>, Status>;

#[derive(Clone, Debug)]
pub(crate) struct JobService {
    pub(crate) driver: Driver,
    /// Reads output from the nodes.
    pub(crate) operator: OperatorService,
    pub(crate) inputs: InputStore,
    pub(crate) directory: Directory,
    pub(crate) slurm_partition: Option<Partition>,
}

impl From<ResolveError> for Status {
    fn from(error: ResolveError) -> Self {
        match error {
            ResolveError::Unknown(_) => Self::not_found(error.to_string()),
            ResolveError::OfOther { .. } => Self::failed_precondition(error.to_string()),
        }
    }
}

impl JobService {
    /// What the selector names, if the caller may change it.
    async fn own(&self, rights: &Rights, job: Option<v1::JobSelector>) -> Result<Selected, Status> {
        let (selected, found) = self.find(rights, job, false).await?;
        let v1::JobRecord { name, user, principal, .. } = found.job.unwrap_or_default();
        if !rights.are_all() {
            let name = selected.task_id.as_ref().unwrap_or(&name);
            rights.own(Thing::Task(name), &Owned { user, principal }).await?;
        }
        Ok(selected)
    }

    /// Stores a description, and hands the job to its controller.
    async fn store(
        &self,
        session: u64,
        change: impl FnOnce(&State, &mut JobTable) -> Result<Change, Refusal> + Send + 'static,
    ) -> Result<FrameworkId, Status> {
        let (framework, _) = self.driver.subscribe_with((Vec::new(), session), change).await?;
        self.driver.tell(Command::FrameworkGone(Caller { framework, session })).await;
        self.driver.job_left().notify_one();
        Ok(framework)
    }

    async fn record(&self, rights: &Rights, number: u64) -> Result<Option<v1::JobRecord>, Status> {
        Ok(self.describe(rights.viewer(""), Selected { number, task_id: None }).await?.job)
    }
}

#[tonic::async_trait]
impl Jobs for JobService {
    type WatchJobStream = watch::Updates;

    async fn submit_job(&self, request: Request<v1::SubmitJobRequest>) -> Answer<v1::JobRecord> {
        self.submit(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn get_job(&self, request: Request<v1::GetJobRequest>) -> Answer<v1::GetJobResponse> {
        let (rights, request) = (Rights::of(&request)?, request.into_inner());
        Ok(Response::new(self.find(&rights, request.job, request.with_specification).await?.1))
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Answer<v1::ListJobsResponse> {
        self.list(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn list_job_tasks(
        &self,
        request: Request<v1::ListJobTasksRequest>,
    ) -> Answer<v1::ListJobTasksResponse> {
        self.list_tasks(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn list_job_nodes(
        &self,
        request: Request<v1::ListJobNodesRequest>,
    ) -> Answer<v1::ListJobNodesResponse> {
        self.list_nodes(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn wait_job(&self, request: Request<v1::WaitJobRequest>) -> Answer<v1::GetJobResponse> {
        self.wait(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn watch_job(&self, request: Request<v1::GetJobRequest>) -> Answer<watch::Updates> {
        self.watch(&Rights::of(&request)?, request.into_inner().job).await.map(Response::new)
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> Answer<v1::GetJobResponse> {
        let (rights, request) = (Rights::of(&request)?, request.into_inner());
        let grace = grace_in("grace_ms", request.grace_ms)?;
        let viewer = rights.viewer(request.job.as_ref().map_or("", |job| &job.login));
        let selected = self.own(&rights, request.job).await?;
        let (waiting, is_waiting) = mpsc::sync_channel(1);
        let (target, by, number) = (selected.clone(), viewer.name.clone(), selected.number);
        let cancelled = self.driver.change_jobs(move |state, jobs| {
            Ok(match jobs.cancel(state, target, (&by, grace))? {
                Cancellation::Commands(commands) => commands,
                Cancellation::WaitingTask(id) => {
                    waiting.try_send(id).map(|()| Vec::new()).unwrap_or_default()
                }
            })
        });
        cancelled.await?;
        if let Ok(task_id) = is_waiting.try_recv() {
            let change = move |state: &State, jobs: &mut JobTable| {
                changes::cancel_task(state, jobs, number, &task_id)
            };
            self.store(rights.session(), change).await?;
        }
        info!(target: AUDIT, job = number, task = selected.task_id, "somebody cancelled a job or its task");
        self.describe(viewer, selected).await.map(Response::new)
    }

    async fn retry_job(
        &self,
        request: Request<v1::RetryJobRequest>,
    ) -> Answer<v1::RetryJobResponse> {
        let (rights, request) = (Rights::of(&request)?, request.into_inner());
        let Selected { number, task_id } = self.own(&rights, request.job).await?;
        let names: Vec<_> = request.names.into_iter().chain(task_id).collect();
        let which = match (request.only_failed, names.is_empty()) {
            (true, true) => Retry::Failed,
            (true, false) => return Err(wrong("only_failed", "is for a whole job").into()),
            (false, true) => Retry::All,
            (false, false) => Retry::Tasks(names),
        };
        check_retry(&self.driver, &rights, number).await?;
        let inputs = self.driver.peek_jobs(move |_, jobs| jobs.inputs_of(number).to_vec()).await?;
        self.inputs.check(inputs.iter().map(String::as_str))?;
        let (retried, task_ids) = mpsc::sync_channel(1);
        let stored = self.store(rights.session(), move |state, jobs| {
            let (change, task_ids) = changes::retry(state, jobs, number, &which)?;
            let _ = retried.try_send(task_ids);
            Ok(change)
        });
        stored.await?;
        info!(target: AUDIT, job = number, "somebody retried a job");
        let task_ids = task_ids.try_recv().unwrap_or_default();
        Ok(Response::new(v1::RetryJobResponse {
            job: self.record(&rights, number).await?,
            task_ids,
        }))
    }

    async fn pause_job(&self, request: Request<v1::PauseJobRequest>) -> Answer<v1::JobRecord> {
        let (rights, v1::PauseJobRequest { job, paused }) =
            (Rights::of(&request)?, request.into_inner());
        let Selected { number, task_id: None } = self.own(&rights, job).await? else {
            return Err(wrong("job", "names a task; only a whole job can be paused").into());
        };
        self.store(rights.session(), move |state, jobs| {
            changes::pause(state, jobs, number, paused)
        })
        .await?;
        info!(target: AUDIT, job = number, paused, "somebody paused or resumed a job");
        Ok(Response::new(self.record(&rights, number).await?.unwrap_or_default()))
    }

    async fn read_job_log(
        &self,
        request: Request<v1::ReadJobLogRequest>,
    ) -> Answer<v1::ReadLogResponse> {
        self.read_log(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }
}
