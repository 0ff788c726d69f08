//! Calls of the job API that several commands share. The allocator resolves names; this only asks.

use headroom_proto::v1::{
    GetJobRequest, GetJobResponse, JobRecord, JobSelector, JobState, ListJobTasksRequest,
    ListJobsRequest, TaskRecord,
};
use tonic::{Code, Status};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::user::current_user;

const JOBS_PER_PAGE: usize = 2_000;
const TASKS_PER_PAGE: u32 = 1_000;

/// What a user has typed.
pub(crate) fn named(name: &str) -> JobSelector {
    JobSelector { name: name.to_owned(), login: current_user(), ..JobSelector::default() }
}

pub(crate) fn numbered(number: u64) -> JobSelector {
    JobSelector { number, ..named("") }
}

/// The job of a framework.
/// For a command that may outlive the cluster, and must not reach a job of the next one.
pub(crate) fn exactly(number: u64, submitted_ms: u64) -> JobSelector {
    JobSelector { submitted_ms, ..numbered(number) }
}

pub(crate) fn of_framework(framework_id: &str) -> JobSelector {
    JobSelector { framework_id: framework_id.to_owned(), ..named("") }
}

/// A job, or one of its tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    pub(crate) job: JobRecord,
    /// The task that was named, or else the job's only one.
    pub(crate) task: Option<TaskRecord>,
    pub(crate) is_task: bool,
    /// As in `GetJobResponse`.
    pub(crate) failed_dependency: String,
    /// Only if the specification was asked for.
    pub(crate) statistics: Option<Box<headroom_proto::v1::TaskStatistics>>,
}

impl From<GetJobResponse> for Target {
    fn from(
        GetJobResponse { job, task, is_task, statistics, failed_dependency, .. }: GetJobResponse,
    ) -> Self {
        Self { job: job.unwrap_or_default(), task, is_task, failed_dependency, statistics }
    }
}

impl Target {
    /// Names the same thing, whoever gets the name later.
    pub(crate) fn selector(&self) -> JobSelector {
        let task_id = self.named_task().map(|task| task.task_id.clone()).unwrap_or_default();
        JobSelector { task_id, ..exactly(self.job.number, self.job.submitted_ms) }
    }

    pub(crate) fn named_task(&self) -> Option<&TaskRecord> {
        self.task.as_ref().filter(|_| self.is_task)
    }

    pub(crate) fn name(&self) -> &str {
        self.named_task().map_or(&self.job.name, |task| &task.task_id)
    }

    /// Whether nothing happens to it any more, unless somebody retries a job.
    pub(crate) fn is_settled(&self) -> bool {
        self.state().is_final() || !self.failed_dependency.is_empty()
    }

    pub(crate) fn state(&self) -> JobState {
        self.named_task().map_or(self.job.state(), TaskRecord::state)
    }
}

/// Translates the error of a call that has named a job.
pub(crate) fn failure(
    client: &Client,
    action: &'static str,
    status: &Status,
    name: &str,
) -> Failure {
    let next = match status.code() {
        Code::NotFound => "`headroom job list --all` lists them".to_owned(),
        Code::FailedPrecondition => status.message().to_owned(),
        _ => return client.failure(action, status, Subject::Nothing),
    };
    Failure::NotFound { kind: "job", name: name.to_owned(), next: next.into() }
}

async fn ask(client: &Client, job: JobSelector) -> Result<Target, Status> {
    let request = GetJobRequest { job: Some(job), ..GetJobRequest::default() };
    Ok(client.jobs().get_job(request).await?.into_inner().into())
}

pub(crate) async fn get(client: &Client, job: JobSelector) -> Result<Target, Failure> {
    let name = [&job.name, &job.framework_id].into_iter().find(|it| !it.is_empty()).cloned();
    let name = name.unwrap_or_else(|| job.number.to_string());
    ask(client, job).await.map_err(|status| failure(client, "cannot find the job", &status, &name))
}

/// What a name means, for commands that also take tasks of other frameworks.
pub(crate) enum Lookup {
    Found(Box<Target>),
    /// Only another user has such a job. The error says how to name it.
    OfOther(Failure),
    Unknown,
}

pub(crate) async fn lookup(client: &Client, name: &str) -> Result<Lookup, Failure> {
    let status = match ask(client, named(name)).await {
        Ok(target) => return Ok(Lookup::Found(target.into())),
        Err(status) => status,
    };
    let failure = failure(client, "cannot find the job", &status, name);
    match status.code() {
        Code::FailedPrecondition => Ok(Lookup::OfOther(failure)),
        Code::NotFound => Ok(Lookup::Unknown),
        _ => Err(failure),
    }
}

/// `None`: the name may be the ID of a task as `headroom ps` lists it, also of another user. With `framework`, it is.
pub(crate) async fn find(
    client: &Client,
    name: &str,
    framework: Option<&str>,
) -> Result<Option<Target>, Failure> {
    if framework.is_some() {
        return Ok(None);
    }
    Ok(if let Lookup::Found(target) = lookup(client, name).await? { Some(*target) } else { None })
}

/// The IDs of one task and of its framework, which is empty if the name is no job's.
pub(crate) async fn task_ids(
    client: &Client,
    name: &str,
    framework: Option<&str>,
) -> Result<(String, String), Failure> {
    let Some(Target { job, task, .. }) = find(client, name, framework).await? else {
        return Ok((name.to_owned(), framework.unwrap_or_default().to_owned()));
    };
    let several =
        format!("{name} has several tasks; name one that `headroom job status {name}` lists");
    let mut task = task.ok_or(Failure::Usage(several))?;
    Ok((task.task_id, task.attempts.pop().map_or(job.framework_id, |it| it.framework_id)))
}

/// At most `limit` jobs, the newest first, and whether there are more.
pub(crate) async fn list(
    client: &Client,
    mut request: ListJobsRequest,
    limit: usize,
) -> Result<(Vec<JobRecord>, bool), Failure> {
    let mut jobs = Vec::new();
    loop {
        request.page_size = JOBS_PER_PAGE.min(limit - jobs.len()) as u32;
        let page = client.jobs().list_jobs(request.clone()).await;
        let page =
            page.map_err(|status| client.failure("cannot list jobs", &status, Subject::Nothing))?;
        let page = page.into_inner();
        jobs.extend(page.jobs);
        request.page = page.next_page;
        if request.page == 0 || jobs.len() >= limit {
            return Ok((jobs, request.page > 0));
        }
    }
}

/// Reads a job's tasks page by page.
pub(crate) struct TaskPages {
    /// `None`: all were read.
    request: Option<ListJobTasksRequest>,
}

impl TaskPages {
    /// `states`: empty for all.
    pub(crate) fn new(job: JobSelector, states: &[JobState]) -> Self {
        let states = states.iter().map(|state| (*state).into()).collect();
        Self {
            request: Some(ListJobTasksRequest {
                job: Some(job),
                states,
                page_size: TASKS_PER_PAGE,
                page: 0,
            }),
        }
    }

    pub(crate) async fn next(
        &mut self,
        client: &Client,
    ) -> Result<Option<Vec<TaskRecord>>, Failure> {
        let Some(request) = self.request.take() else { return Ok(None) };
        let page = client.jobs().list_job_tasks(request.clone()).await;
        let page = page
            .map_err(|status| client.failure("cannot list its tasks", &status, Subject::Nothing))?;
        let page = page.into_inner();
        self.request =
            (page.next_page > 0).then_some(ListJobTasksRequest { page: page.next_page, ..request });
        Ok(Some(page.tasks))
    }

    pub(crate) async fn all(mut self, client: &Client) -> Result<Vec<TaskRecord>, Failure> {
        let mut all = Vec::new();
        while let Some(page) = self.next(client).await? {
            all.extend(page);
        }
        Ok(all)
    }
}
