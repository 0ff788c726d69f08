//! The events of jobs, in words.

use super::records::job_result;
use headroom_allocator_core::tasks::EndedTask;
use headroom_jobs::{
    attempt::Attempt,
    bad_nodes::{Scope, SetAside},
    context::{Event, FileProblem, Now},
    engine::Engine,
    exit_wording::preemption_reason,
    job::{Job, Summary},
    kinds::batch,
    task::Outcome,
    verdict::{Failure, Verdict},
};
use headroom_proto::{events as kinds, v1::EventRecord};
use headroom_server::redaction::redact_urls;
use std::time::Duration;

/// `words` follow the job's name.
fn event((number, job): (u64, &Summary), kind: &str, words: &str, time_ms: u64) -> EventRecord {
    EventRecord {
        time_ms,
        kind: kind.to_owned(),
        text: format!("job {number} ({}/{}) {words}", job.owner, job.name),
        job: number,
        name: job.name.clone(),
        owner: job.owner.clone(),
        user: job.user.clone(),
        principal: job.principal.clone(),
        ..EventRecord::default()
    }
}

fn with_attempt(event: EventRecord, attempt: &Attempt) -> EventRecord {
    let (task_id, hostname) = (attempt.task_id.clone(), attempt.hostname.clone());
    let detail = match attempt.verdict {
        // The text has the exit code already.
        Verdict::Failed(Failure::ExitCode) => String::new(),
        _ => redact_urls(&format!("{task_id} {}", attempt.explain())),
    };
    let text =
        if hostname.is_empty() { event.text } else { format!("{} on {hostname}", event.text) };
    EventRecord { text, task_id, hostname, detail, ..event }
}

pub(super) fn result(job: &Job) -> EventRecord {
    let Some((result, wire)) = job.result().zip(job_result(job, false)) else {
        return EventRecord::default();
    };
    let event =
        |kind, words: &str| event((job.number(), job.summary()), kind, words, result.finished_ms);
    let event = match result.outcome {
        Outcome::Succeeded => event(kinds::JOB_SUCCEEDED, "has succeeded"),
        Outcome::Cancelled | Outcome::Unused => event(kinds::JOB_CANCELLED, "was cancelled"),
        Outcome::Failed => {
            let attempt = result.attempt.as_ref().filter(|_| wire.attempt.is_some());
            let mut words = format!("has failed with exit code {}", wire.exit_code);
            if result.counts.total > 1 {
                words += &format!(" in {} of {} tasks", result.counts.failed, result.counts.total);
                words.extend(attempt.map(|attempt| format!(", such as {}", attempt.task_id)));
            }
            let mut failed =
                attempt.into_iter().fold(event(kinds::JOB_FAILED, &words), with_attempt);
            if !job.header().problem.is_empty() {
                failed.detail = redact_urls(&job.header().problem);
            }
            failed
        }
    };
    EventRecord { exit_code: Some(wire.exit_code), ..event }
}

pub(super) fn of_job(job: &Job, what: &Event, now: Now) -> EventRecord {
    let event = |kind, words: &str| event((job.number(), job.summary()), kind, words, now.unix_ms);
    match what {
        Event::Started => event(kinds::JOB_STARTED, "has started"),
        Event::Finished => result(job),
        Event::Failing(attempt) => {
            let task = if attempt.task_id == job.summary().name { "it" } else { &attempt.task_id };
            let failing =
                event(kinds::JOB_FAILING, &format!("is failing: {task} {}", attempt.describe()));
            let exit_code = attempt.exit_code.and_then(|code| code.try_into().ok());
            EventRecord { exit_code, ..with_attempt(failing, attempt) }
        }
        Event::Interrupted(attempt) => {
            let text =
                format!("task {} of {} was interrupted", attempt.task_id, job.summary().name);
            with_attempt(EventRecord { text, ..event(kinds::TASK_INTERRUPTED, "") }, attempt)
        }
        Event::Missed { has_started } => {
            let before = if *has_started { "has not finished" } else { "has not started" };
            event(
                kinds::JOB_MISSED,
                &format!("has missed a scheduled run: the one before {before}"),
            )
        }
        Event::NodeSetAside(node) => EventRecord {
            text: set_aside(node, now),
            ..with_attempt(event(kinds::NODE_SET_ASIDE, ""), &node.failure)
        },
        Event::Files { problem, task_id, detail } => {
            let (kind, words) = match problem {
                FileProblem::CheckpointFailed => {
                    (kinds::CHECKPOINT_FAILED, "cannot save the checkpoint")
                }
                FileProblem::CheckpointSkipped => {
                    (kinds::CHECKPOINT_SKIPPED, "cannot use the last checkpoint")
                }
                FileProblem::ResultRefused => (kinds::RESULT_REFUSED, "cannot store the results"),
                FileProblem::ResultExpired => (kinds::RESULT_EXPIRED, "no longer has the results"),
                FileProblem::ResultLost => (kinds::RESULT_LOST, "has lost results"),
            };
            EventRecord {
                task_id: task_id.clone(),
                detail: redact_urls(detail),
                ..event(kind, &format!("{words} of {task_id}"))
            }
        }
    }
}

/// A warning about a wall clock that has jumped by more than an ordinary downtime.
pub fn clock_jump(engine: &Engine) -> Option<String> {
    let (days, direction) = match engine.clock_offset_ms() / 86_400_000 {
        days @ 7.. => (days, "ahead, or the allocator was down for that long"),
        days @ ..=-2 => (-days, "back"),
        _ => return None,
    };
    Some(format!(
        "the allocator's clock has jumped {days} days {direction}; if it is wrong, correct it within a day, or results \
         will expire by it"
    ))
}

pub fn set_aside(node: &SetAside, now: Now) -> String {
    let SetAside { hostname, failure, .. } = node;
    let whose = match &node.scope {
        Scope::Job(number) => format!("job {number}"),
        Scope::User(user) => format!("user {user}, who has no account there"),
    };
    let pause = humantime::format_duration(Duration::from_secs(
        node.until.since(now.time).as_secs().max(1),
    ));
    format!(
        "node {hostname} is set aside for {whose}: {} {} there, while other nodes run such tasks; it is tried again in {pause}",
        failure.task_id,
        failure.describe()
    )
}

/// Also for frameworks that are no jobs.
pub(super) fn preempted(job: Option<&Job>, ended: &EndedTask, now: Now) -> EventRecord {
    let foreign = Summary {
        name: ended.framework_name.clone(),
        owner: ended.framework_principal.clone(),
        user: ended.framework_user.clone(),
        principal: ended.framework_principal.clone(),
        ..Summary::default()
    };
    let (number, summary) = job.map_or((0, &foreign), |job| (job.number(), job.summary()));
    let launch = job.and_then(|job| job.launches.get(&ended.task.handle));
    let first_task = job.and_then(|job| batch::first_task_in(job, &ended.task.name));
    let task_id = launch.map(|launch| launch.task_id.as_str()).or(first_task);
    let task_id = task_id.unwrap_or(&ended.task.name).to_owned();
    EventRecord {
        text: format!("task {task_id} of {} was preempted on {}", summary.name, ended.hostname),
        detail: redact_urls(preemption_reason(&ended.task).unwrap_or(&ended.status.message)),
        task_id,
        hostname: ended.hostname.clone(),
        ..event((number, summary), kinds::TASK_PREEMPTED, "", now.unix_ms)
    }
}
