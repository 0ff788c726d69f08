//! What becomes of a task when its attempt has finished.

use super::{checkpoints, nodes};
use crate::{
    attempt::Attempt,
    backoff,
    checkpoint::Fallback,
    context::{Context, Event},
    interruptions::Interruptions,
    job::{Job, pool},
    lent_sizes,
    sizing::GROWTH,
    spec::{Kind, TaskSpec},
    task::{Failures, Outcome, Phase, Stop},
    verdict::{Failure, Interruption, Verdict},
};
use headroom_types::{
    task_status::{Reason, TaskState},
    time::{Time, millis},
};
use std::{sync::Arc, time::Duration};

/// A crash loop is reported again after this time.
const FAILING_REPEAT: Duration = Duration::from_secs(30 * 60);

/// What a verdict means for a task with this specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Finish(Outcome),
    /// It starts again if it has a retry left.
    UseRetry,
    StartAgain,
}

fn effect(attempt: &Attempt, spec: &TaskSpec) -> Effect {
    match attempt.verdict {
        Verdict::Cancelled(_) => Effect::Finish(Outcome::Cancelled),
        Verdict::Failed(failure) if failure.is_permanent() => Effect::Finish(Outcome::Failed),
        _ if spec.always => Effect::StartAgain,
        Verdict::Succeeded => Effect::Finish(Outcome::Succeeded),
        Verdict::Failed(_) => Effect::UseRetry,
        _ if attempt.gave_up_after.is_some() => Effect::Finish(Outcome::Failed),
        _ if spec.no_requeue && may_have_run(attempt) => Effect::UseRetry,
        Verdict::Interrupted(_) => Effect::StartAgain,
    }
}

/// Whether the cluster has stopped a program that may have done something.
fn may_have_run(attempt: &Attempt) -> bool {
    use Interruption as I;
    attempt.verdict.disturbance().is_some_and(|interruption| match interruption {
        I::NodeNotReady | I::NodeUnsuitable => false,
        I::Preempted | I::Drained => attempt.has_exit_status(),
        _ => true,
    })
}

pub(super) fn settle(
    job: &mut Job,
    cx: &Context<'_>,
    position: usize,
    attempt: &Attempt,
    ran: Duration,
) {
    let job_spec = Arc::clone(job.spec());
    let spec = job_spec.task(position);
    if attempt.state == TaskState::Lost
        && matches!(attempt.reason, Reason::AgentLost | Reason::AgentGone)
    {
        job.tasks.update(position, |task| task.was_abandoned = true);
    }
    let is_excused = spec.checkpoint.is_some() && note_checkpoint(job, cx, position, attempt);
    let has_succeeded = attempt.verdict == Verdict::Succeeded;
    match job.tasks.get(position).stop {
        // The kill came too late.
        Some(Stop::Cancel) if has_succeeded => {
            return job.finish_task(position, Outcome::Succeeded);
        }
        None if !job.is_live() && has_succeeded => {
            return job.finish_task(position, Outcome::Succeeded);
        }
        None if job.is_live() => {}
        _ => return job.requeue(position),
    }
    if attempt.verdict.disturbance().is_some_and(|it| it != Interruption::Preempted) {
        job.events.push(Event::Interrupted(Box::new(attempt.clone())));
    }
    job.controller.nodes.note_exit(cx.now.time, attempt, ran);
    back_off_preemption(job, cx.now.time, attempt.verdict, ran);
    job.tasks.update(position, |task| {
        task.phase = Phase::Waiting;
        task.learn_sizes(spec, attempt.request);
        if let Some(eviction) = attempt.eviction {
            task.note_eviction(&attempt.hostname, eviction);
        }
        if matches!(attempt.verdict, Verdict::Interrupted(it) if it.may_be_own_fault()) {
            task.avoid(&attempt.hostname);
        }
    });
    if goes_to_other_node(job, cx, position, attempt) {
        return;
    }
    let effect = if is_excused { Effect::StartAgain } else { effect(attempt, spec) };
    // Whoever deploys a service has to learn that it does not come up.
    let is_service_down =
        spec.always && attempt.verdict == Verdict::Interrupted(Interruption::NodeNotReady);
    if matches!(effect, Effect::UseRetry | Effect::Finish(Outcome::Failed))
        || attempt.is_failure() && !is_excused
        || is_service_down
    {
        note_failure(job, cx, (position, spec), attempt);
    }
    if spec.is_pool {
        return pool::settle(job, cx.now, position, attempt, ran);
    }
    let policy = spec.service.deploy;
    job.tasks.update(position, |task| {
        if policy.restart_window_ms.is_some_and(|ms| ran >= Duration::from_millis(ms)) {
            task.counted_failures = 0;
        }
        task.counted_failures += u32::from(effect == Effect::UseRetry);
    });
    let outcome = match effect {
        Effect::Finish(outcome) => outcome,
        Effect::UseRetry if job.tasks.get(position).counted_failures > spec.retries => {
            Outcome::Failed
        }
        Effect::UseRetry | Effect::StartAgain => {
            let wait = job.controller.waits.entry(position).or_default();
            wait.backoff = match policy.restart_delay_ms {
                Some(ms) if attempt.verdict.disturbance().is_none() => {
                    Duration::from_millis(ms).max(backoff::FIRST_BACKOFF)
                }
                _ => backoff::before_start(wait.backoff, ran),
            };
            wait.not_before = cx.now.time + wait.backoff;
            wait.not_before_ms = Some(cx.now.unix_ms + millis(wait.backoff));
            return;
        }
    };
    if !spec.is_scheduled() {
        return job.finish_task(position, outcome);
    }
    job.controller.waits.remove(&position);
    job.tasks.update(position, |task| {
        task.counted_failures = 0;
        task.interruptions = Interruptions::NONE;
        task.checkpoints = None;
        let cron = task.cron.get_or_insert_default();
        cron.is_in_run = false;
        cron.has_missed = false;
    });
}

/// Whether a task that its node could not start tries another one at once.
fn goes_to_other_node(job: &mut Job, cx: &Context<'_>, position: usize, attempt: &Attempt) -> bool {
    let has_other = match attempt.verdict {
        Verdict::Interrupted(Interruption::NodeUnsuitable) => true,
        Verdict::Interrupted(Interruption::NodeNotReady) => {
            nodes::has_other(job, cx, position, &attempt.hostname)
        }
        Verdict::Failed(Failure::CannotStart) => false,
        _ if job.spec().task(position).start_failure_signal.is_some() => false,
        _ => return false,
    };
    let goes = has_other && attempt.gave_up_after.is_none();
    job.tasks.update(position, |task| match goes {
        true => task.unstartable_on.push(attempt.hostname.clone()),
        false => task.unstartable_on.clear(),
    });
    goes
}

/// A job whose tasks fail at once would otherwise destroy other people's work with each retry.
fn back_off_preemption(job: &mut Job, now: Time, verdict: Verdict, ran: Duration) {
    let controller = &mut job.controller;
    controller.preemption_backoff = match verdict {
        Verdict::Succeeded => Duration::ZERO,
        // The tasks of one wave count once.
        Verdict::Failed(_) if now >= controller.preempts_from => {
            backoff::before_preemption(controller.preemption_backoff, ran)
        }
        _ => return,
    };
    controller.preempts_from = now + controller.preemption_backoff;
}

/// Has the task's directory saved if it was stopped. Returns whether its failure is put down to a torn checkpoint.
fn note_checkpoint(job: &mut Job, cx: &Context<'_>, position: usize, attempt: &Attempt) -> bool {
    let is_stopped = job.tasks.get(position).stop.is_some() || !job.is_live();
    let is_excused = job.update_checkpoints(position, |it| it.exited(attempt, is_stopped));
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
    let grown_mib = (attempt.verdict == Verdict::Failed(Failure::MemoryLimit)
        && spec.limit_memory_mib.is_none()
        && !lent_sizes::could_grow(spec, attempt))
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
    if is_due && (kind == Kind::Compose || job.restarts_for_ever()) {
        job.controller.reported_failing = Some(now);
        job.events.push(Event::Failing(Box::new(attempt.clone())));
    }
}
