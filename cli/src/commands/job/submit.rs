//! Hands a job to the allocator.

use std::time::Duration;

use headroom_proto::v1::{EarlierJob, Job, JobRecord, JobState, SubmitJobRequest, TaskState};
use tokio::time::sleep;
use tonic::Code;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job_client::{self, Lookup};
use crate::render::output::Output;
use crate::retry::{Retries, RetryWindow};
use crate::task_lookup::{self, Found};

/// Pause before the next call to an allocator that is away.
pub(super) const RETRY: Duration = Duration::from_millis(250);
pub(super) const ACTION: &str = "cannot submit the job";

/// Outlasts a restart of the allocator if the request has an ID, by which that recognizes it.
pub(crate) async fn submit(
    client: &Client,
    request: SubmitJobRequest,
    output: Output,
) -> Result<JobRecord, Failure> {
    let has_id = request.specification.as_ref().is_some_and(|it| it.request_id != 0);
    let mut retry_window = RetryWindow::default();
    loop {
        let status = match client.jobs().submit_job(request.clone()).await {
            Ok(job) => return Ok(job.into_inner()),
            Err(status) => status,
        };
        let failure = client.failure(ACTION, &status, Subject::Nothing);
        let is_away = failure.is_temporary() && status.code() != Code::ResourceExhausted;
        if !(has_id && is_away && retry_window.should_retry(output)) {
            return Err(failure);
        }
        sleep(RETRY).await;
    }
}

/// The jobs of `--after` and `--after-any` that have not finished.
pub(crate) async fn earlier_jobs(
    client: &Client,
    after: &[String],
    after_any: &[String],
) -> Result<Vec<EarlierJob>, Failure> {
    let (mut earlier, after) = (Vec::new(), after.iter().map(|name| (name, false)));
    for (name, any_result) in after.chain(after_any.iter().map(|name| (name, true))) {
        earlier.extend(Retries::default().call(|| find_earlier(client, name, any_result)).await?);
    }
    Ok(earlier)
}

/// Has a job take the results of those of `--input-from`. One that has not succeeded must be in `after_any` too.
pub(crate) async fn add_sources(
    client: &Client,
    consumer: &mut Job,
    names: &[String],
    after_any: &[String],
) -> Result<(), Failure> {
    for name in names {
        let target =
            Retries::default().call(|| job_client::get(client, job_client::named(name))).await?;
        let (job, state) = (&target.job.name, target.job.state());
        if target.is_task && target.job.counts.is_some_and(|counts| counts.total > 1) {
            return Err(Failure::Usage(format!("{name} is a task; name its job, {job}")));
        }
        if state.is_final() && state != JobState::Succeeded && !after_any.contains(name) {
            let next =
                format!("add `--after-any {name}` to take the results of its successful tasks");
            return Err(Failure::Usage(format!("{job} has not succeeded; {next}")));
        }
        let number = target.job.number;
        consumer.inputs_from.push(number);
        // Also for one that has finished, because it may be retried before the consumer starts.
        if consumer.earlier.iter().all(|earlier| earlier.number != number) {
            let any_result = after_any.contains(name);
            consumer.earlier.push(EarlierJob { number, any_result, ..EarlierJob::default() });
        }
    }
    Ok(())
}

/// The job to wait for. `None`: there is nothing left to wait for.
async fn find_earlier(
    client: &Client,
    name: &str,
    any_result: bool,
) -> Result<Option<EarlierJob>, Failure> {
    let has_succeeded = match job_client::lookup(client, name).await? {
        Lookup::OfOther(failure) => return Err(failure),
        Lookup::Found(target) if target.state().is_final() => target.state() == JobState::Succeeded,
        Lookup::Found(target) if target.is_task => {
            let job = target.job.name;
            return Err(Failure::Usage(format!(
                "{name} is a task that has not finished; name its job, {job}"
            )));
        }
        Lookup::Found(target) => {
            return Ok(Some(EarlierJob {
                number: target.job.number,
                any_result,
                ..EarlierJob::default()
            }));
        }
        Lookup::Unknown => {
            match task_lookup::find(client, name, "", Duration::ZERO).await?.and_then(Found::end) {
                Some(end) => end.state() == TaskState::Finished,
                None => return Err(task_lookup::unknown(client, "job", name).await),
            }
        }
    };
    let failed = || {
        Failure::Usage(format!("{name} has failed or was cancelled, so nothing starts after it"))
    };
    if has_succeeded || any_result { Ok(None) } else { Err(failed()) }
}
