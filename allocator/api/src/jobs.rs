//! The job API: `headroom.v1.Jobs`, and the same as JSON over HTTP.

mod control;
pub mod http;
mod images;
pub mod later_nodes;
mod nodes;
mod queries;
mod results;
mod submit;
mod watch;

use crate::{
    agents::Directory,
    images::Images,
    operator::OperatorService,
    store::{ChunkStream, FileStore},
};
use headroom_allocator_service::{
    access::rights::{Rights, owners::Owned},
    config::Partition,
    convert::{task::grace_in, wrong},
    driver::Driver,
    jobs::records::job_out,
};
use headroom_authorization::Thing;
use headroom_jobs::{engine::Selected, job::Job};
use headroom_proto::v1::{self, allocator_message::Message, jobs_server::Jobs};
use headroom_server::log::AUDIT;
use tonic::{Request, Response, Status};
use tracing::info;

pub use submit::MAX_SUBMISSION_BYTES;

type Answer<T> = Result<Response<T>, Status>;

#[derive(Clone, Debug)]
pub struct JobService {
    pub driver: Driver,
    /// Reads output from the nodes.
    pub operator: OperatorService,
    pub store: FileStore,
    pub directory: Directory,
    pub images: Images,
    pub cluster_key: headroom_tls::Key,
    pub slurm_partition: Option<Partition>,
    pub slurm_aliases: v1::SlurmAliases,
    pub first_node_only_lends: bool,
}

impl JobService {
    /// What the selector names, if the caller may change it.
    async fn own(&self, rights: &Rights, job: Option<v1::JobSelector>) -> Result<Selected, Status> {
        Ok(self.find_own(rights, job, |name| Thing::Task(name)).await?.0)
    }

    /// What the selector names, if the caller has the right to this `thing` of it.
    async fn find_own(
        &self,
        rights: &Rights,
        job: Option<v1::JobSelector>,
        thing: fn(&str) -> Thing<'_>,
    ) -> Result<(Selected, Option<v1::TaskRecord>), Status> {
        let (selected, found) = self.find(rights, job, false).await?;
        let v1::JobRecord { name, owner, user, principal, .. } = found.job.unwrap_or_default();
        // A grant lets a user of this machine submit jobs that run as somebody else.
        let has_submitted = principal.is_empty() && rights.local_user.as_ref() == Some(&owner);
        if !rights.are_all() && (!has_submitted || rights.principal.scope().is_some()) {
            let name = selected.task_id.as_ref().unwrap_or(&name);
            let lineage = rights.lineage_of(selected.number).await?;
            rights.own(thing(name), &Owned { user, principal, lineage }).await?;
        }
        Ok((selected, found.task))
    }

    /// As [`Self::own`], for calls that take no task.
    async fn own_job(&self, rights: &Rights, job: Option<v1::JobSelector>) -> Result<u64, Status> {
        match self.own(rights, job).await? {
            Selected { number, task_id: None } => Ok(number),
            _ => Err(wrong("job", "names a task; this call is for a whole job").into()),
        }
    }
}

#[tonic::async_trait]
impl Jobs for JobService {
    type WatchJobStream = watch::Updates;
    type ReadResultStream = ChunkStream;

    async fn read_result(&self, request: Request<v1::ResultRequest>) -> Answer<ChunkStream> {
        self.result(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn delete_result(
        &self,
        request: Request<v1::ResultRequest>,
    ) -> Answer<v1::DeleteResultResponse> {
        self.forget_result(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn list_node_results(
        &self,
        request: Request<v1::ListNodeResultsRequest>,
    ) -> Answer<v1::ListNodeResultsResponse> {
        self.node_results(&Rights::of(&request)?, request.get_ref()).await.map(Response::new)
    }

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
        self.watch(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> Answer<v1::GetJobResponse> {
        let (rights, request) = (Rights::of(&request)?, request.into_inner());
        let grace = grace_in("grace_ms", request.grace_ms)?;
        let viewer = rights.viewer(request.job.as_ref().map_or("", |job| &job.login));
        let selected = self.own(&rights, request.job).await?;
        let (target, by, number) = (selected.clone(), viewer.name.clone(), selected.number);
        let exit_code = request.exit_code.map(|code| code.min(u8::MAX.into()));
        let _space = self.driver.make_space_for_removal().await;
        self.driver
            .change_jobs(move |jobs, core| jobs.cancel(core, &target, (&by, grace, exit_code)))
            .await?;
        info!(target: AUDIT, job = number, task = selected.task_id, "somebody cancelled a job or its task");
        self.describe(viewer, selected).await.map(Response::new)
    }

    async fn retry_job(
        &self,
        request: Request<v1::RetryJobRequest>,
    ) -> Answer<v1::RetryJobResponse> {
        self.retry(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn delete_job(&self, request: Request<v1::DeleteJobRequest>) -> Answer<v1::JobRecord> {
        let rights = Rights::of(&request)?;
        let (number, viewer) =
            (self.own_job(&rights, request.into_inner().job).await?, rights.viewer(""));
        let _space = self.driver.make_space_for_removal().await;
        let deleted = self.driver.change_jobs(move |jobs, _| {
            let record = jobs.engine.job(number).map(|job| job_out(job, &viewer));
            let sandboxes = jobs.engine.job(number).map(Job::frameworks_by_node);
            jobs.engine.delete(number)?;
            Ok((record.unwrap_or_default(), sandboxes.unwrap_or_default()))
        });
        let (deleted, sandboxes) = deleted.await?;
        for (agent, frameworks) in sandboxes {
            let framework_ids = frameworks.iter().map(ToString::to_string).collect();
            let order = v1::DeleteSandboxes { epoch: self.driver.epoch().into(), framework_ids };
            // On a node that is away, they expire as usual.
            let _ = self.directory.tell(agent, Message::DeleteSandboxes(order));
        }
        info!(target: AUDIT, job = number, "somebody deleted a job");
        Ok(Response::new(deleted))
    }

    async fn pause_job(&self, request: Request<v1::PauseJobRequest>) -> Answer<v1::JobRecord> {
        self.pause(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn update_job(&self, request: Request<v1::UpdateJobRequest>) -> Answer<v1::JobRecord> {
        self.update(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn cancel_jobs(
        &self,
        request: Request<v1::CancelJobsRequest>,
    ) -> Answer<v1::CancelJobsResponse> {
        self.cancel_all(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn read_job_log(
        &self,
        request: Request<v1::ReadJobLogRequest>,
    ) -> Answer<v1::ReadLogResponse> {
        self.read_log(&Rights::of(&request)?, request.into_inner()).await.map(Response::new)
    }
}
