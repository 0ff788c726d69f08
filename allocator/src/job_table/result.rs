//! The result of a job, and of one of its tasks.

use super::entry::{Entry, counts};
use crate::jobs::{
    array::{self, Array},
    description,
};
use headroom_client::exit_code;
use headroom_proto::v1::{
    self, JobCounts, JobResult, JobState, JobTaskEnd, TaskAttempt, TaskState,
};

/// The result of a task in a final state, whose last attempt is this.
pub(super) fn of_task(state: JobState, last: Option<TaskAttempt>) -> JobResult {
    let code = |attempt: &TaskAttempt| Some(exit_code::of(&attempt.terminal_status()?, false));
    let last = last.map(Box::new);
    match (state, last.as_deref().and_then(code)) {
        (JobState::Succeeded, _) => JobResult { exit_code: 0, attempt: last },
        // A success before a retry or a restart says nothing about a task that was cancelled later.
        (_, None | Some(0)) => JobResult { exit_code: exit_code::UNKNOWN.into(), attempt: None },
        (_, Some(code)) => JobResult { exit_code: code.into(), attempt: last },
    }
}

/// The state of a task that starts only once.
pub(super) fn state_after(attempt: &TaskAttempt) -> JobState {
    match attempt.state() {
        TaskState::Finished => JobState::Succeeded,
        TaskState::Killed if attempt.reason() != v1::Reason::Preempted => JobState::Cancelled,
        _ => JobState::Failed,
    }
}

/// Gives a job whose tasks do not start again its final state, counts and result.
pub(super) fn decide(entry: &mut Entry) {
    let (counts, culprit) = match description::decode(&entry.stored.description) {
        Ok((framework, job)) => of_description(entry, framework, job),
        Err(_) => of_attempts(entry),
    };
    let is_cancelled = !entry.record().cancelled_by.is_empty();
    let state = match entry.reported_exit_code {
        Some(0) => JobState::Succeeded,
        None if counts.succeeded == counts.total => JobState::Succeeded,
        _ if is_cancelled => JobState::Cancelled,
        _ if counts.failed > 0 => JobState::Failed,
        Some(_) if culprit.as_ref().is_some_and(|it| state_after(it) == JobState::Failed) => {
            JobState::Failed
        }
        // The command of `run -it` has failed, and its task was killed afterwards.
        Some(1..124) if entry.record().started_ms.is_some() => JobState::Failed,
        _ => JobState::Cancelled,
    };
    let only = || entry.attempts.last().filter(|_| counts.total == 1);
    let mut result = of_task(state, if state == JobState::Succeeded { only() } else { culprit });
    if let Some(exit_code) = entry.reported_exit_code.filter(|code| *code != result.exit_code) {
        result = JobResult { exit_code, attempt: None };
    }
    let record = &mut entry.stored.record;
    record.set_state(state);
    (record.counts, record.result, record.next_start_ms) = (Some(counts), Some(result), None);
}

/// Cancels the tasks that are not over. Returns the counts, and the attempt that explains a failure.
fn of_description(
    entry: &mut Entry,
    mut framework: v1::FrameworkInfo,
    mut job: v1::Job,
) -> (JobCounts, Option<TaskAttempt>) {
    array::stop(&mut job, &|_| true);
    let culprit = |end: JobTaskEnd| {
        let ids = job.tasks.iter().flat_map(|one| match Array::of(one) {
            Some(array) => {
                let positions = (0..array.count()).filter(|at| array.end(*at) == end);
                positions.map(|at| array.task_id(at)).collect::<Vec<_>>()
            }
            None => {
                one.task.iter().filter(|_| one.end() == end).map(|it| it.task_id.clone()).collect()
            }
        });
        first_failure(ids.filter_map(|id| entry.attempts.of_task(&id).next_back()))
    };
    let found =
        (counts(&job), culprit(JobTaskEnd::Failed).or_else(|| culprit(JobTaskEnd::Stopped)));
    framework.job = Some(job);
    entry.stored.description = description::encode(&framework);
    found
}

/// For a job whose client launches its tasks.
fn of_attempts(entry: &Entry) -> (JobCounts, Option<TaskAttempt>) {
    let attempts = &entry.attempts;
    let last: Vec<_> =
        attempts.task_ids().filter_map(|id| attempts.of_task(id).next_back()).collect();
    let count = |state| last.iter().filter(|it| state_after(it) == state).count() as u32;
    let mut counts = JobCounts {
        total: last.len().max(1) as u32,
        succeeded: count(JobState::Succeeded),
        failed: count(JobState::Failed),
        cancelled: count(JobState::Cancelled),
        ..JobCounts::default()
    };
    let record = entry.record();
    match entry.reported_exit_code {
        _ if !last.is_empty() => {}
        Some(0) => counts.succeeded = 1,
        // It was launched, and no node has reported its exit.
        _ if record.started_ms.is_some() && record.cancelled_by.is_empty() => counts.failed = 1,
        _ => counts.cancelled = 1,
    }
    (counts, first_failure(last.into_iter()))
}

/// Other tasks may have been killed because of it.
fn first_failure(last_attempts: impl Iterator<Item = TaskAttempt>) -> Option<TaskAttempt> {
    let unsuccessful = last_attempts.filter(|attempt| attempt.state() != TaskState::Finished);
    unsuccessful.min_by_key(|attempt| (attempt.state() != TaskState::Failed, attempt.finished_ms))
}
