//! What becomes of a task when its attempt has finished.

use super::{checkpoints, nodes};
use crate::{
    attempt::Attempt,
    checkpoint::Fallback,
    context::{Context, Event},
    exit::{self, Exit},
    job::{Job, pool},
    lent_sizes,
    sizing::GROWTH,
    spec::{Kind, TaskSpec},
    task::{Failures, Outcome, Phase, Stop},
};
use headroom_allocator_core::{
    tasks::{Reason, TaskState},
    time::millis,
};
use std::{sync::Arc, time::Duration};

/// A task that so many nodes cannot start is taken to be wrong itself.
const MAX_UNSTARTABLE_ON: usize = 5;
/// A crash loop is reported again after this time.
const FAILING_REPEAT: Duration = Duration::from_secs(30 * 60);

/// `verdict`: what the exit means, if the attempt alone does not tell.
pub(super) fn settle(
    job: &mut Job,
    cx: &Context<'_>,
    position: usize,
    (attempt, verdict): (&Attempt, Option<Exit>),
    ran: Duration,
) {
    let (now, job_spec) = (cx.now, Arc::clone(job.spec()));
    let spec = job_spec.task(position);
    let mut exit = verdict.unwrap_or_else(|| Exit::of(attempt, spec));
    if attempt.state == TaskState::Lost
        && matches!(attempt.reason, Reason::AgentLost | Reason::AgentGone)
    {
        job.tasks.update(position, |task| task.was_abandoned = true);
    }
    let is_excused = spec.checkpoint.is_some() && note_checkpoint(job, cx, position, attempt, exit);
    match job.tasks.get(position).stop {
        // The kill came too late.
        Some(Stop::Cancel) if exit == Exit::Succeeded => {
            return job.finish_task(position, Outcome::Succeeded);
        }
        None if !job.is_live() && exit == Exit::Succeeded => {
            return job.finish_task(position, Outcome::Succeeded);
        }
        None if job.is_live() => {}
        _ => return job.requeue(position),
    }
    job.controller.nodes.note_exit(now.time, attempt, exit, ran);
    job.tasks.update(position, |task| {
        task.phase = Phase::Waiting;
        task.learn_sizes(spec, attempt.request);
        if let Some(eviction) = attempt.eviction {
            task.note_eviction(&attempt.hostname, eviction);
        }
    });
    if is_excused {
        exit = Exit::Displaced;
    }
    if let Exit::NotStarted { is_passing } = exit {
        job.tasks.update(position, |task| task.unstartable_on.push(attempt.hostname.clone()));
        if job.tasks.get(position).unstartable_on.len() < MAX_UNSTARTABLE_ON
            && nodes::has_other(job, cx, position)
        {
            return;
        }
        job.tasks.update(position, |task| task.unstartable_on.clear());
        // Whoever waits in the foreground wants to hear of it.
        exit =
            if is_passing && job_spec.lease_ms.is_none() { Exit::Displaced } else { Exit::Failed };
        note_failure(job, cx, (position, spec), attempt);
    } else if matches!(exit, Exit::Failed | Exit::Refused) {
        note_failure(job, cx, (position, spec), attempt);
    }
    if spec.is_pool {
        return pool::settle(job, now, position, attempt, exit, ran);
    }
    let policy = spec.service.deploy;
    if policy.restart_window_ms.is_some_and(|ms| ran >= Duration::from_millis(ms)) {
        job.tasks.update(position, |task| task.counted_failures = 0);
    }
    if exit == Exit::Failed && !spec.always {
        job.tasks.update(position, |task| task.counted_failures += 1);
    }
    let outcome = match exit {
        Exit::Succeeded if !spec.always => Outcome::Succeeded,
        Exit::Failed if job.tasks.get(position).counted_failures > spec.retries => Outcome::Failed,
        Exit::Refused => Outcome::Failed,
        Exit::Killed => Outcome::Cancelled,
        _ => {
            let wait = job.controller.waits.entry(position).or_default();
            wait.backoff = match policy.restart_delay_ms.filter(|_| exit != Exit::Displaced) {
                Some(ms) => Duration::from_millis(ms).max(exit::FIRST_BACKOFF),
                None => exit::backoff(wait.backoff, ran),
            };
            wait.not_before = now.time + wait.backoff;
            wait.not_before_ms = Some(now.unix_ms + millis(wait.backoff));
            return;
        }
    };
    if !spec.is_scheduled() {
        return job.finish_task(position, outcome);
    }
    job.controller.waits.remove(&position);
    job.tasks.update(position, |task| {
        task.counted_failures = 0;
        task.checkpoints = None;
        let cron = task.cron.get_or_insert_default();
        cron.is_in_run = false;
        cron.has_missed = false;
    });
}

/// Has the task's directory saved if it was stopped. Returns whether its failure is put down to a torn checkpoint.
fn note_checkpoint(
    job: &mut Job,
    cx: &Context<'_>,
    position: usize,
    attempt: &Attempt,
    exit: Exit,
) -> bool {
    let is_stopped = job.tasks.get(position).stop.is_some() || !job.is_live();
    let is_excused = job.update_checkpoints(position, |it| it.exited(attempt, exit, is_stopped));
    job.due_checkpoints.push(position);
    let fallback = job.tasks.get(position).checkpoints.as_ref().and_then(|it| it.fallback);
    if is_excused && fallback == Some(Fallback::Torn) {
        checkpoints::note_fallback(job, cx, position, Fallback::Torn);
    }
    is_excused
}

fn note_failure(
    job: &mut Job,
    cx: &Context<'_>,
    (position, spec): (usize, &TaskSpec),
    attempt: &Attempt,
) {
    if spec.former.is_some() {
        job.controller.trial_failure = Some(format!("{} {}", attempt.task_id, attempt.describe()));
    }
    // A limit that somebody has chosen stays. With more than the largest node has, it could never start.
    let grown_mib = (attempt.reason == Reason::MemoryLimit
        && spec.limit_memory_mib.is_none()
        && !lent_sizes::could_grow(spec, cx, attempt))
    .then(|| {
        let largest = cx
            .state()
            .agents
            .iter()
            .map(|agent| agent.total.amounts.memory_mib())
            .fold(0.0, f64::max);
        (job.request(position).memory_mib() * GROWTH).min(largest)
    });
    job.tasks.update(position, |task| {
        task.grown_memory_mib = grown_mib.or(task.grown_memory_mib);
        let count = task.failures.map_or(0, |failures| failures.count).saturating_add(1);
        task.failures = Some(Failures {
            count,
            last_reason: attempt.reason,
            last_exit_code: attempt.exit_code,
        });
        if !spec.always && grown_mib.is_none() {
            task.avoid(&attempt.hostname);
        }
    });
    let (now, kind) = (cx.now.time, job.summary().kind);
    let is_due = kind == Kind::Cron
        || job.controller.reported_failing.is_none_or(|at| now >= at + FAILING_REPEAT);
    if is_due && attempt.is_failure() && (kind == Kind::Compose || job.restarts_for_ever()) {
        job.controller.reported_failing = Some(now);
        job.events.push(Event::Failing(Box::new(attempt.clone())));
    }
}
