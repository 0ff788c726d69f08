//! `GetEnded` for jobs: their attempts, which every leader has.

use crate::convert::task::{reason_out, state_out};
use headroom_jobs::{
    attempt::Attempt,
    engine::Engine,
    job::Job,
    spec::Kind,
    verdict::{Interruption, Verdict},
};
use headroom_proto::v1;
use headroom_types::task_status::{Reason, TaskState};
use std::cmp::Reverse;

const CONTINUES: Verdict = Verdict::Interrupted(Interruption::Checkpoint);

/// The newest `most`, the newest first.
pub fn ended(
    engine: &Engine,
    query: &v1::GetEndedRequest,
    most: usize,
    may_see: impl Fn(&Job) -> bool,
) -> Vec<v1::EndedTask> {
    let is_recent =
        |job: &&Job| job.result().is_none_or(|result| result.finished_ms >= query.since_ms);
    let jobs: Vec<_> =
        engine.all_below(u64::MAX).filter(is_recent).filter(|job| may_see(job)).collect();
    let stranded: Vec<_> =
        jobs.iter().flat_map(|job| stranded(job).map(move |attempt| (*job, attempt))).collect();
    let attempts =
        jobs.iter().flat_map(|job| job.attempts.newest_first().map(move |attempt| (*job, attempt)));
    let is_wanted = |(job, attempt): &(&Job, &Attempt)| {
        attempt.finished_ms >= query.since_ms
            && !(query.failed && matches!(attempt.verdict, Verdict::Succeeded | CONTINUES))
            && is_called(&attempt.task_id, &job.summary().framework_name, &query.name)
    };
    let mut found: Vec<_> = attempts
        .chain(stranded.iter().map(|(job, attempt)| (*job, attempt)))
        .filter(is_wanted)
        .collect();
    found.sort_by_key(|(_, attempt)| Reverse(attempt.finished_ms));
    found.into_iter().take(most).map(|(job, attempt)| row(job, attempt)).collect()
}

/// The tasks of a finished project that have data on a node which no attempt names, as when that node was lost while
/// no allocator ran.
fn stranded(job: &Job) -> impl Iterator<Item = Attempt> {
    let result = job.result().filter(|_| job.summary().kind == Kind::Compose);
    job.single_tasks().filter_map(move |position| {
        let (finished_ms, home, id) =
            (result?.finished_ms, job.home(position)?, job.spec().task_id(position));
        let is_known = job.attempts.of_task(&id).any(|attempt| attempt.hostname == home);
        let lost = Attempt::new(id, *job.header().frameworks.last()?, TaskState::Lost, finished_ms);
        (!is_known).then(|| Attempt {
            hostname: home.to_owned(),
            reason: Reason::AgentLost,
            verdict: Verdict::Interrupted(Interruption::NodeLost),
            ..lost
        })
    })
}

fn row(job: &Job, attempt: &Attempt) -> v1::EndedTask {
    let (summary, position) = (job.summary(), job.spec().position(&attempt.task_id));
    let is_at_home = |position: &usize| job.home(*position) == Some(&attempt.hostname);
    v1::EndedTask {
        state: state_out(attempt.state).into(),
        reason: reason_out(attempt.reason).into(),
        task_id: attempt.task_id.clone(),
        framework_id: attempt.framework.to_string(),
        framework_name: summary.framework_name.clone(),
        role: summary.role.clone(),
        user: summary.user.clone(),
        hostname: attempt.hostname.clone(),
        revocable: attempt.is_lent,
        started_ms: attempt.started_ms,
        ended_ms: attempt.finished_ms,
        exit_code: attempt.exit_code,
        signal: attempt.signal,
        continues: attempt.verdict == CONTINUES,
        submitted_ms: Some(job.header().submitted_ms),
        cpus: attempt.request.cpus(),
        memory_mib: attempt.request.memory_mib(),
        cpu_seconds: attempt.usage.cpu_seconds,
        peak_memory_mib: attempt.usage.peak_memory_mib,
        time_use: job.times_of(attempt).as_ref().map(super::records::times_out),
        has_own_volumes: attempt.has_anonymous_volumes
            || position.filter(is_at_home).is_some_and(|it| job.has_anonymous_volumes(it)),
    }
}

/// Whether somebody who looks for `name` means this task of this framework.
pub(crate) fn is_called(task: &str, framework: &str, name: &str) -> bool {
    let index = task.strip_prefix(name).and_then(|rest| rest.strip_prefix('-'));
    let is_one_of = |index: &str| index.bytes().all(|byte| byte.is_ascii_digit());
    let job = framework.split_once('-').map(|(_, job)| job);
    name.is_empty()
        || task == name
        || framework == name
        || job == Some(name)
        || index.is_some_and(is_one_of)
}
