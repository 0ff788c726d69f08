//! Follows the job of one executor, and decides who is to blame for its end.

use std::time::Duration;

use headroom_client::exit_code::NO_PROGRAM;
use headroom_proto::v1::{
    ExitCause, GetJobRequest, JobRecord, JobSelector, JobState, ReadLogRequest, TaskAttempt,
    Verdict,
};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::executor::CANNOT_START;
use super::job_plan::NO_PROGRAM_HINT;
use crate::client::Client;
use crate::failure::Failure;
use crate::{job_client, render::state};

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// In a row. One is not final, because a stream that breaks may have any code.
const MAX_REFUSALS: u32 = 5;
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// An executor that has written so much did not fail at its start.
const MAX_LOG_BYTES: u32 = 16 << 10;
/// How many of a failed executor's last lines are in its message.
const MAX_LOG_LINES: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// It was preempted, lost or cancelled, or has finished.
    Cluster,
    Application,
    /// This node, or the image, lacks something that every executor needs.
    Setup {
        hostname: String,
    },
}

#[derive(Debug)]
pub(super) struct Exit {
    pub(super) cause: Cause,
    pub(super) message: String,
    /// The kernel has killed some of its processes, which Spark does not tell.
    pub(super) has_lacked_memory: bool,
}

impl Exit {
    pub(super) const fn by_cluster(message: String) -> Self {
        Self { cause: Cause::Cluster, message, has_lacked_memory: false }
    }
}

/// Holds the job's lease until it has finished, across restarts of the allocator. Fails if that keeps refusing.
pub(super) async fn follow(client: Client, job: JobRecord) -> Result<Exit, Failure> {
    let selector = job_client::exactly(job.number, job.submitted_ms);
    let mut refusals = 0;
    loop {
        match watch(&client, selector.clone(), || refusals = 0).await {
            Ok(Some(finished)) => return Ok(describe(&client, &finished).await),
            Ok(None) => {}
            Err(status) if status.code() == Code::NotFound => {
                return Ok(Exit::by_cluster(format!("job {} is gone", job.name)));
            }
            Err(status) => {
                let error = client.error("cannot follow an executor", &status);
                refusals = if error.is_temporary() { 0 } else { refusals + 1 };
                if refusals == MAX_REFUSALS {
                    return Err(error.into());
                }
            }
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn watch(
    client: &Client,
    job: JobSelector,
    mut on_update: impl FnMut(),
) -> Result<Option<JobRecord>, Status> {
    let request = GetJobRequest { job: Some(job), attach: true, with_specification: false };
    let mut updates = client.jobs().watch_job(request).await?.into_inner();
    while let Some(update) = updates.message().await? {
        on_update();
        if let Some(job) = update.job.filter(|job| job.state().is_final()) {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

async fn describe(client: &Client, job: &JobRecord) -> Exit {
    let result = job.result.clone().unwrap_or_default();
    let attempt = result.attempt.as_deref().cloned().unwrap_or_default();
    let cause = cause(job.state(), &attempt);
    let mut message = format!("job {} {}", job.name, job.state().word());
    if !attempt.hostname.is_empty() {
        message += &format!(" on {}", attempt.hostname);
    }
    let log = if cause == Cause::Cluster { None } else { last_lines(client, &attempt).await };
    let hint = if has_code(&attempt, NO_PROGRAM) { NO_PROGRAM_HINT } else { "" };
    let reason = if cause == Cause::Cluster { state::reason_text(attempt.reason()) } else { "" };
    for detail in [&result.problem, reason, &attempt.message, &log.unwrap_or_default(), hint] {
        if !detail.is_empty() {
            message += &format!(": {detail}");
        }
    }
    Exit { cause, message, has_lacked_memory: attempt.memory_kills > 0 }
}

fn has_code(attempt: &TaskAttempt, exit_code: u8) -> bool {
    attempt.exit_code == Some(exit_code.into())
}

fn cause(state: JobState, attempt: &TaskAttempt) -> Cause {
    match attempt.verdict() {
        _ if state != JobState::Failed => Cause::Cluster,
        Verdict::Interrupted | Verdict::Cancelled => Cause::Cluster,
        // An executor runs until it is stopped, so its role's time limit says nothing about the application.
        _ if attempt.exit_cause() == ExitCause::TimeLimit => Cause::Cluster,
        _ if [CANNOT_START, NO_PROGRAM].iter().any(|code| has_code(attempt, *code)) => {
            Cause::Setup { hostname: attempt.hostname.clone() }
        }
        _ => Cause::Application,
    }
}

/// Of an executor that has failed so early that its standard error is short.
async fn last_lines(client: &Client, attempt: &TaskAttempt) -> Option<String> {
    let request = ReadLogRequest {
        task_id: attempt.task_id.clone(),
        framework_id: attempt.framework_id.clone(),
        start_id: attempt.start_id.clone(),
        file: "stderr".to_owned(),
        max_bytes: MAX_LOG_BYTES,
        no_wait: true,
        ..ReadLogRequest::default()
    };
    let mut operator = client.operator();
    let log = timeout(LOG_TIMEOUT, operator.read_log(request)).await.ok()?.ok()?.into_inner().data;
    if log.len() >= MAX_LOG_BYTES as usize {
        return Some(format!("see `headroom logs {}`", attempt.task_id));
    }
    let text = String::from_utf8_lossy(&log);
    let lines: Vec<_> = text.lines().map(|line| line.trim_start_matches("headroom: ")).collect();
    Some(lines[lines.len().saturating_sub(MAX_LOG_LINES)..].join("\n"))
}
