//! Calls to the allocator. Each is repeated while the allocator is away.

use crate::{
    error::Error,
    spec::{self, JobSpec},
    syntax::job_id::JobId,
};
use headroom_client::{Allocators, Client, ClientError};
use headroom_proto::v1::{
    ExecCommand, ExecInput, ExecStart, GetJobRequest, GetJobResponse, JobKind, JobRecord,
    JobSelector, ListJobNodesRequest, ListJobNodesResponse, ListJobTasksRequest, ListJobsRequest,
    ListJobsResponse, TaskRecord, exec_input::Input, exec_output::Output, exec_start::Action,
    inputs_client::InputsClient,
};
use nix::unistd::{Uid, User};
use std::time::Duration;
use tokio::{
    sync::{OnceCell, mpsc},
    task::yield_now,
    time::{Instant, sleep},
};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::{Code, Response, Status, transport::Channel};

/// Longer than a failover takes.
const DEFAULT_TIMEOUT_S: u32 = 30;
const TIMEOUT_VARIABLE: &str = "HEADROOM_SLURM_TIMEOUT_S";
const PAUSE: Duration = Duration::from_millis(200);
/// Both sides reuse the memory of a small page, and the allocator decides between two.
const JOBS_PER_PAGE: u32 = 500;
const TASKS_PER_PAGE: u32 = 1_000;
/// The rest is dropped.
const MAX_EXEC_OUTPUT_BYTES: usize = 16 << 20;

pub(crate) struct Cluster {
    address: fn() -> Result<Allocators, String>,
    client: OnceCell<Client>,
    pub(crate) timeout: Duration,
}

pub(crate) fn user_name(uid: Uid) -> String {
    User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}

pub(crate) fn login() -> String {
    user_name(Uid::effective())
}

pub(crate) fn selector(job: &JobRecord, index: Option<u32>) -> JobSelector {
    let task_id = index.map(|index| task_id(job, Some(index), 0)).unwrap_or_default();
    JobSelector { number: job.number, task_id, login: login(), ..JobSelector::default() }
}

/// The index of the task that runs the script of a job on several nodes.
pub(crate) fn first_rank(job: &JobRecord) -> Option<u32> {
    (job.kind() == JobKind::Gang).then_some(0)
}

/// The task on the node at position `rank` of a job, or of the job with this index in an array.
pub(crate) fn task_id(job: &JobRecord, index: Option<u32>, rank: u32) -> String {
    match (index, rank) {
        (Some(index), 0) => format!("{}-{index}", job.name),
        (Some(index), _) => format!("{}-{index}.{rank}", job.name),
        (None, _) if job.kind() == JobKind::Gang => format!("{}-{rank}", job.name),
        (None, _) => job.name.clone(),
    }
}

fn error_of(error: ClientError) -> Error {
    match error {
        ClientError::Refused { message } => Error::Failed(message),
        error if error.is_temporary() => Error::Unreachable(error.to_string()),
        error => Error::Failed(error.to_string()),
    }
}

impl Cluster {
    pub(crate) fn new(address: fn() -> Result<Allocators, String>) -> Self {
        let seconds = std::env::var(TIMEOUT_VARIABLE).ok().and_then(|text| text.parse().ok());
        let timeout = Duration::from_secs(seconds.unwrap_or(DEFAULT_TIMEOUT_S).into());
        Self { address, client: OnceCell::new(), timeout }
    }

    async fn client(&self) -> Result<&Client, Error> {
        let connect = async || {
            Client::connect(&(self.address)().map_err(Error::Failed)?).await.map_err(error_of)
        };
        self.client.get_or_try_init(connect).await
    }

    pub(crate) async fn inputs(&self) -> Result<InputsClient<Channel>, Error> {
        self.client().await?.inputs().await.map_err(error_of)
    }

    pub(crate) async fn call_once<T>(
        &self,
        call: impl AsyncFnOnce(&Client) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let client = self.client().await?;
        call(client).await.map(Response::into_inner).map_err(|status| match status.code() {
            Code::NotFound => Error::UnknownJob,
            _ => error_of(client.error("the call to the allocator failed", &status)),
        })
    }

    pub(crate) async fn repeat<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match attempt().await {
                Err(Error::Unreachable(_)) if Instant::now() < deadline => sleep(PAUSE).await,
                done => return done,
            }
        }
    }

    pub(crate) async fn call<T>(
        &self,
        call: impl AsyncFn(&Client) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        self.repeat(async || self.call_once(&call).await).await
    }

    /// For a command that waits for its job: it waits for the allocator too.
    pub(crate) async fn call_for_ever<T>(
        &self,
        call: impl AsyncFn(&Client) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        loop {
            match self.call_once(&call).await {
                Err(Error::Unreachable(_)) => sleep(PAUSE * 5).await,
                done => return done,
            }
        }
    }

    /// Converts Slurm's jobs page by page, while the allocator makes the next one. The oldest come first. With
    /// `with_requests`, it gets all other jobs too.
    pub(crate) async fn map_jobs<T>(
        &self,
        filter: ListJobsRequest,
        convert: impl AsyncFn(Vec<JobRecord>) -> Result<Vec<T>, Error>,
    ) -> Result<Vec<T>, Error> {
        let label = if filter.with_requests { "" } else { spec::LABEL };
        let request = ListJobsRequest { label: label.into(), page_size: JOBS_PER_PAGE, ..filter };
        let fetch = async |page| {
            self.call(async |client| {
                client.jobs().list_jobs(ListJobsRequest { page, ..request.clone() }).await
            })
            .await
        };
        let (mut next, mut pages) = (Some(fetch(0).await?), Vec::new());
        while let Some(ListJobsResponse { mut jobs, next_page }) = next {
            let fetched =
                async { if next_page == 0 { Ok(None) } else { fetch(next_page).await.map(Some) } };
            let converted = async {
                // So that the connection sends the request first.
                yield_now().await;
                jobs.reverse();
                convert(jobs).await
            };
            let (fetched, converted) = tokio::try_join!(fetched, converted)?;
            next = fetched;
            pages.push(converted);
        }
        Ok(pages.into_iter().rev().flatten().collect())
    }

    pub(crate) async fn jobs(&self, filter: ListJobsRequest) -> Result<Vec<JobRecord>, Error> {
        self.map_jobs(filter, async |jobs| Ok(jobs)).await
    }

    /// Replaces the numbers that arrays have reserved by the tasks that they stand for.
    pub(crate) async fn resolve(&self, ids: Vec<JobId>) -> Result<Vec<JobId>, Error> {
        let numbers: Vec<_> =
            ids.iter().filter(|id| id.index.is_none()).map(|id| id.number).collect();
        if numbers.is_empty() {
            return Ok(ids);
        }
        let kinds = vec![JobKind::Array.into()];
        let arrays = self
            .jobs(ListJobsRequest {
                all: true,
                numbers,
                or_preceding: true,
                kinds,
                ..Default::default()
            })
            .await?;
        let task = |id: JobId| {
            let array = arrays[..arrays.partition_point(|array| array.number < id.number)]
                .last()
                .filter(|_| id.index.is_none())?;
            spec::Summary::of(array)?.task_numbers?.task(array.number, id.number)
        };
        Ok(ids.into_iter().map(|id| task(id).unwrap_or(id)).collect())
    }

    /// Finished ones too. Unknown ones are left out.
    pub(crate) async fn jobs_by_id(&self, ids: &[JobId]) -> Result<Vec<JobRecord>, Error> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let numbers = ids.iter().map(|id| id.number).collect();
        self.jobs(ListJobsRequest { all: true, numbers, ..ListJobsRequest::default() }).await
    }

    pub(crate) async fn get(
        &self,
        job: JobSelector,
        with_specification: bool,
    ) -> Result<GetJobResponse, Error> {
        let request = GetJobRequest { job: Some(job), with_specification, attach: false };
        self.call(async |client| client.jobs().get_job(request.clone()).await).await
    }

    /// Empty if the job is another user's.
    pub(crate) async fn spec(&self, job: &JobRecord) -> Result<JobSpec, Error> {
        let found = self.get(selector(job, None), true).await?.specification;
        let json = found
            .and_then(|it| it.job?.tasks.pop()?.task?.command?.environment.remove(spec::VARIABLE));
        json.map_or(Ok(JobSpec::default()), |json| JobSpec::parse(&json))
    }

    pub(crate) async fn tasks(
        &self,
        job: &JobRecord,
        states: Vec<i32>,
    ) -> Result<Vec<TaskRecord>, Error> {
        let job = Some(selector(job, None));
        let (mut request, mut all) =
            (ListJobTasksRequest { job, states, page_size: TASKS_PER_PAGE, page: 0 }, Vec::new());
        loop {
            let mut page = self
                .call(async |client| client.jobs().list_job_tasks(request.clone()).await)
                .await?;
            all.append(&mut page.tasks);
            if page.next_page == 0 {
                return Ok(all);
            }
            request.page = page.next_page;
        }
    }

    pub(crate) async fn nodes(&self) -> Result<ListJobNodesResponse, Error> {
        let request = ListJobNodesRequest { login: login(), ..Default::default() };
        self.call(async |client| client.jobs().list_job_nodes(request.clone()).await).await
    }

    /// Runs one of the commands of `node` inside a job, and returns its output. `input` stays open until it has exited.
    pub(crate) async fn exec(
        &self,
        framework: &str,
        task: &str,
        argv: Vec<String>,
        input: mpsc::Receiver<Input>,
    ) -> Result<Vec<u8>, Error> {
        let mut stdout = Vec::new();
        let read = |data: Vec<u8>| {
            if stdout.len() < MAX_EXEC_OUTPUT_BYTES {
                stdout.extend(data);
            }
            Ok(())
        };
        self.exec_streaming(framework, task, argv, input, read).await?;
        Ok(stdout)
    }

    /// The same, but `read` gets the output as it arrives.
    pub(crate) async fn exec_streaming(
        &self,
        framework: &str,
        task: &str,
        argv: Vec<String>,
        input: mpsc::Receiver<Input>,
        mut read: impl FnMut(Vec<u8>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let action = Some(Action::Command(ExecCommand { argv, ..ExecCommand::default() }));
        let start = ExecStart { task_id: task.into(), framework_id: framework.into(), action };
        let input = tokio_stream::once(Input::Start(start))
            .chain(ReceiverStream::new(input))
            .chain(tokio_stream::pending());
        let input = input.map(|input| ExecInput { input: Some(input) });
        let mut output = self.call_once(async |client| client.operator().exec(input).await).await?;
        let mut problem = None;
        while let Ok(Some(message)) = output.message().await {
            match message.output {
                Some(Output::Stdout(data)) => read(data)?,
                Some(Output::Stderr(data)) => {
                    problem = Some(String::from_utf8_lossy(&data).trim().to_owned());
                }
                Some(Output::ExitCode(0)) => return Ok(()),
                Some(Output::ExitCode(code)) => {
                    let silent = || format!("a command on its node has exited with {code}");
                    return Err(Error::Failed(problem.unwrap_or_else(silent)));
                }
                Some(Output::Error(error)) => return Err(Error::Failed(error)),
                Some(Output::Ticket(_)) | None => {}
            }
        }
        Err(Error::ConnectionBroke)
    }
}
