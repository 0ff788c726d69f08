//! Follows a job's launches. An update counts for a task only while the task names its launch, so one that is repeated
//! changes nothing.

use super::{checkpoints, exits, findings};
use crate::{
    attempt::{Attempt, Container},
    context::{Context, Event},
    job::{Job, Kill, Launch},
    judge::Findings,
    kinds::{batch, service::volumes},
    sizing::growth::Growth,
    task::{Outcome, Phase, Task},
    verdict::Verdict,
};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
    time::{Time, millis},
};
use std::{sync::Arc, time::Duration};

const EXIT_UNKNOWN: &str =
    "it has exited since the restored backup was saved, and may start only once";

/// The task that a launch begins with, and whether the launch is a batch.
fn first_task<'a>(job: &Job, launch: &'a str) -> (&'a str, bool) {
    batch::first_task_in(job, launch).map_or((launch, false), |first| (first, true))
}

/// The tasks that name a launch. `is_new`: this leader has just ordered it, so a batch's tasks follow its first.
fn tasks_of(job: &Job, name: &str, handle: Option<TaskHandle>, is_new: bool) -> Vec<usize> {
    let names_it = |(_, task): &(usize, &Task)| match &task.phase {
        Phase::Expected { launch, min_handle } => {
            launch == name && handle.is_none_or(|it| it.number() >= *min_handle)
        }
        Phase::Launched { handle: own, .. } => Some(*own) == handle,
        Phase::Waiting | Phase::Finished(_) => false,
    };
    let (first, is_batch) = first_task(job, name);
    let Some(first) = job.spec().position(first) else { return Vec::new() };
    let candidates = job.tasks.detailed(if is_batch && !is_new { 0 } else { first });
    candidates
        .take(if is_batch { usize::MAX } else { 1 })
        .filter(names_it)
        .map(|(position, _)| position)
        .collect()
}

/// A launch that the engine has not ordered, or has forgotten, counts if nothing newer is known of its task: a client
/// has made it, the registry is an older copy, or its node was taken for lost.
fn may_adopt(job: &Job, position: usize, handle: TaskHandle) -> bool {
    let is_newest = match job.tasks.get(position).phase {
        // A later attempt that was interrupted may have overwritten what this one has written to a shared directory.
        Phase::Waiting => {
            let task_id = job.spec().task_id(position);
            job.attempts.of_task(&task_id).all(|attempt| attempt.handle <= Some(handle))
        }
        Phase::Launched { handle: own, .. } => own < handle,
        Phase::Expected { .. } | Phase::Finished(_) => false,
    };
    is_newest
        && handle.number() >= job.header().min_handle
        && job.sources().all(|it| it.input.is_some())
}

fn detach(job: &mut Job, position: usize) {
    if let Some((handle, _)) = job.launch_of(position) {
        job.launches
            .entry(handle)
            .and_modify(|launch| launch.positions.retain(|other| *other != position));
    }
}

/// The core has a launch of the job. `is_new`: it has just been ordered.
pub(crate) fn launched(job: &mut Job, cx: &Context<'_>, handle: TaskHandle, is_new: bool) {
    let task =
        cx.state().tasks.by_handle.get(&handle).filter(|_| !job.launches.contains_key(&handle));
    let Some((task, agent)) =
        task.and_then(|task| Some((task, cx.state().agents.get(task.agent)?)))
    else {
        return;
    };
    let mut positions = tasks_of(job, &task.name, Some(handle), is_new);
    if positions.is_empty() && !task.is_orphan && !job.attempts.has(&task.name, handle) {
        positions.extend(
            job.spec().position(&task.name).filter(|position| may_adopt(job, *position, handle)),
        );
    }
    for position in &positions {
        detach(job, *position);
        let is_scheduled = job.spec().task(*position).is_scheduled();
        job.tasks.update(*position, |own| {
            own.phase = Phase::Launched { handle, agent: agent.id };
            if is_scheduled {
                own.cron.get_or_insert_default().is_in_run = true;
            }
        });
        job.controller.waits.entry(*position).and_modify(|wait| wait.due_since = None);
        job.remember_home(*position, &agent.node.hostname);
    }
    if !is_new || positions.is_empty() {
        job.controller.next_poll = Time::ZERO;
    }
    if job.header().started_ms.is_none() {
        job.header_mut().started_ms = Some(cx.now.unix_ms);
        job.events.push(Event::Started);
    }
    let (task_id, is_batch) = first_task(job, &task.name);
    let launch = Launch {
        name: Arc::clone(&task.name),
        task_id: task_id.to_owned(),
        agent: agent.id,
        node: Arc::clone(&agent.node),
        started_ms: None,
        fetching_ms: None,
        positions,
        is_batch,
        since: is_new.then_some(cx.now.time),
        runs: task.state == TaskState::Running,
        kill: match task.state {
            // The reason for an earlier leader's kill is not known. At worst, the task gets a second one.
            TaskState::Killing if task.revocable => Some(Kill::ForMove),
            TaskState::Killing => Some(Kill::Final),
            _ => None,
        },
        // An agent with very many tasks returns without their last updates.
        check: (task.state == TaskState::Running).then_some(true),
        changed_at: cx.now.time,
        is_unhealthy: None,
        can_overlap: false,
        endpoint: None,
        sizes: Default::default(),
        sizes_saved: cx.now.time,
        growth: None,
        handover: None,
        progress: None,
        saving: Default::default(),
    };
    job.launches.insert(handle, launch);
}

/// What an update says, as if it were the last one of a task that was launched alone.
pub(crate) fn attempt(
    framework: FrameworkId,
    status: &TaskStatus,
    container: &Container,
    now_ms: u64,
) -> Attempt {
    let finished_ms = if status.timestamp_ms > 0 { status.timestamp_ms } else { now_ms };
    let mut attempt = Attempt {
        handle: status.handle,
        agent: status.agent,
        container_id: container.id.clone(),
        reason: status.reason,
        cause: container.cause,
        exit_code: status.exit_code,
        signal: status.signal,
        usage: container.usage,
        time_use: container.time_use.map(Box::new),
        facts: container.facts,
        missing_outputs: container.missing_outputs,
        mpi_abort: container.mpi_abort,
        eviction: container.eviction,
        results_expire_ms: container
            .results_kept_s
            .map(|s| finished_ms.saturating_add(s.saturating_mul(1_000))),
        has_anonymous_volumes: container.has_anonymous_volumes,
        ..Attempt::new(status.name.clone(), framework, status.state, finished_ms)
    };
    attempt.set_message(&status.message);
    attempt
}

/// A launch runs. `update`: as [`attempt`] makes it.
pub(crate) fn running(
    job: &mut Job,
    cx: &Context<'_>,
    update: &Attempt,
    status: &TaskStatus,
    container: &Container,
) {
    let Some((handle, mut launch)) =
        update.handle.and_then(|handle| job.launches.remove_entry(&handle))
    else {
        return;
    };
    let check = status.check.map(|result| result.is_success());
    if !launch.runs || launch.check != check {
        launch.changed_at = cx.now.time;
    }
    if !launch.runs && !launch.is_batch {
        launch.fetching_ms = launch.since.map(|since| millis(cx.now.time.since(since)));
    }
    launch.runs = true;
    launch.started_ms.get_or_insert(update.finished_ms);
    launch.can_overlap = container.can_overlap;
    launch.endpoint = container.endpoint.clone().or(launch.endpoint);
    launch.check = check;
    let has_failed =
        matches!(status.check, Some(headroom_types::task_status::CheckResult::Command(Some(1..))));
    launch.is_unhealthy = container.reports_health.then_some(has_failed);
    job.controller.nodes.note_start(&launch.node.hostname);
    if let Some(last) = container.batch.last().filter(|_| launch.is_batch) {
        let succeeded = container.batch.iter().filter(|task| task.succeeded_ms.is_some());
        let current = job
            .spec()
            .position(&last.task_id)
            .filter(|it| last.succeeded_ms.is_none() && launch.positions.contains(it));
        launch.positions.retain(|position| Some(*position) != current);
        let attempts = succeeded.map(|task| batch::attempt_of(task, update)).collect();
        record(
            job,
            cx,
            attempts,
            std::mem::replace(&mut launch.positions, Vec::from_iter(current)),
            (Duration::ZERO, None),
        );
        launch.task_id.clone_from(&last.task_id);
        launch.started_ms = Some(last.started_ms);
        // Its tasks are not short any more, and the current one may have been cancelled.
        batch::note_run_time(job, update, Some(u64::MAX));
        job.controller.next_poll = Time::ZERO;
    }
    for position in &launch.positions {
        // A wrapper that runs may still fail to start its program.
        if job.spec().task(*position).start_failure_signal.is_none() {
            job.tasks.update(*position, |task| task.unstartable_on.clear());
        }
        volumes::note_container(job, *position, &launch.node.hostname, container);
    }
    job.launches.insert(handle, launch);
}

/// A launch has exited, or was refused.
pub(crate) fn exited(job: &mut Job, cx: &Context<'_>, mut exit: Attempt, container: &Container) {
    let launch = exit.handle.and_then(|handle| job.launches.remove(&handle));
    let (first, is_batch) = first_task(job, &exit.task_id);
    let growth = launch.as_ref().and_then(|launch| launch.growth);
    let (positions, since) = match launch {
        Some(launch) => {
            // The job kills a launch that another one has replaced by its handle, as a user does.
            if launch.positions.is_empty() && exit.reason == Reason::KilledByOperator {
                exit.reason = Reason::KilledByFramework;
            }
            exit.task_id = launch.task_id;
            exit.started_ms = launch.started_ms;
            exit.fetching_ms = launch.fetching_ms;
            (launch.positions, launch.since)
        }
        None => {
            let positions = tasks_of(job, &exit.task_id, exit.handle, false);
            exit.task_id = first.to_owned();
            (positions, exit.handle.is_none().then_some(cx.now.time))
        }
    };
    // A new leader may hear of the exit before it learns of the start.
    let measured_ms = exit.time_use.as_ref().map(|time_use| time_use.sum_ms());
    exit.started_ms = exit.started_ms.or(measured_ms.map(|ms| exit.finished_ms.saturating_sub(ms)));
    batch::note_run_time(job, &exit, container.run_ms);
    let attempts = match &container.batch[..] {
        // Its tasks wait for the node to return.
        _ if exit.state == TaskState::Unreachable => return,
        _ if exit.reason == Reason::InvalidOffers => Vec::new(),
        // After a power cut the node may know only that the batch has succeeded, and not which tasks it had run.
        [] if is_batch && exit.state == TaskState::Finished => Vec::new(),
        [] => vec![exit],
        started => started.iter().map(|task| batch::attempt_of(task, &exit)).collect(),
    };
    let ran = since.map_or(Duration::MAX, |since| cx.now.time.since(since));
    record(job, cx, attempts, positions, (ran, growth));
}

/// Fails the tasks of the job's last request.
pub(crate) fn refused(job: &mut Job, cx: &Context<'_>, framework: FrameworkId, message: &str) {
    let wants = job.controller.asked.take().map(|(wants, _)| wants).unwrap_or_default();
    let mut positions: Vec<_> =
        wants.iter().filter_map(|want| job.spec().position(&want.name)).collect();
    if positions.is_empty() {
        // A job on one node asks for all its tasks at once.
        positions.extend(job.tasks.waiting());
    }
    for position in positions {
        let status = TaskStatus::of(
            &job.spec().task_id(position),
            None,
            TaskState::Error,
            Reason::InvalidTask,
        );
        let refusal =
            attempt(framework, &status.saying(message), &Container::default(), cx.now.unix_ms);
        record(job, cx, vec![refusal], vec![position], (Duration::ZERO, None));
    }
}

/// Adds the attempts of one launch, which has had the tasks at `positions`. Those without an attempt wait again.
fn record(
    job: &mut Job,
    cx: &Context<'_>,
    attempts: Vec<Attempt>,
    mut positions: Vec<usize>,
    (ran, growth): (Duration, Option<Growth>),
) {
    for mut attempt in attempts {
        let position = job.spec().position(&attempt.task_id);
        attempt.queued_ms =
            job.queued_ms(&attempt.task_id, attempt.started_ms, attempt.fetching_ms);
        match position.filter(|position| positions.contains(position)) {
            Some(position) => findings::judge_current(job, cx, position, &mut attempt, growth),
            None => findings::judge(job, position, &mut attempt, Findings::default()),
        }
        let is_new = job.attempts.add(attempt.clone());
        let has_succeeded = attempt.verdict == Verdict::Succeeded;
        let Some(position) = position else {
            if is_new {
                // Its client decides on the job, and may have done so already.
                let counts = job.result().is_none_or(|result| result.outcome == Outcome::Succeeded);
                job.add_result(&attempt, counts && !job.has_spec(), "", cx.store_until_ms);
            }
            continue;
        };
        let is_own = positions
            .iter()
            .position(|own| *own == position)
            .map(|at| positions.remove(at))
            .is_some();
        // Its node was taken for lost, and the task has not started again.
        let is_late_success = is_new
            && has_succeeded
            && job.spec().gang.is_none()
            && attempt.handle.is_some_and(|handle| may_adopt(job, position, handle));
        // A task that is killed for a restart may exit with 0.
        let counts = (is_own || is_late_success) && !job.tasks.get(position).is_outdated();
        // Its results may rest on a checkpoint that has lacked something.
        let warning = match &job.tasks.get(position).checkpoints {
            Some(checkpoints) if job.attempts.starts_of(&attempt.task_id) > 1 => {
                checkpoints.warning.clone()
            }
            _ => String::new(),
        };
        if is_own || is_late_success {
            detach(job, position);
            exits::settle(job, cx, position, &attempt, ran);
        } else if is_new {
            checkpoints::note_late_exit(job, position, &attempt);
        }
        let is_last = job.tasks.get(position).outcome().is_some() || job.awaits_schedule(position);
        if counts && has_succeeded || (is_new || counts) && is_last {
            job.add_result(&attempt, counts, &warning, cx.store_until_ms);
        }
    }
    positions.into_iter().for_each(|position| job.requeue(position));
    let kept = (job.counts().total as usize).saturating_mul(cx.limits.attempts_per_task);
    let spec = Arc::clone(job.spec());
    job.attempts.truncate(kept.max(cx.limits.min_attempts), |task_id| {
        spec.position(task_id).is_some() || job.results.find(task_id, None).is_some()
    });
}

/// Gives up the launches of earlier leaders that no node has brought, once no node can any more.
pub(super) fn find_lost(job: &mut Job, cx: &Context<'_>) {
    let Some(framework) = job.framework.and_then(|id| cx.state().frameworks.get(&id)) else {
        return;
    };
    let is_lost = |(position, task): &(usize, &Task)| {
        let is_unknown = match &task.phase {
            Phase::Expected { launch, .. } => !framework.tasks.contains_key(launch),
            Phase::Launched { handle, .. } => !cx.state().tasks.by_handle.contains_key(handle),
            Phase::Waiting | Phase::Finished(_) => false,
        };
        is_unknown && !cx.machine.may_still_run(framework.id, &job.spec().task_id(*position))
    };
    let lost: Vec<_> =
        job.tasks.detailed(0).filter(is_lost).map(|(at, task)| (at, task.phase.clone())).collect();
    for (position, phase) in lost {
        match phase {
            Phase::Launched { handle, agent }
                if job.spec().task(position).no_requeue
                    && (job.header().is_from_backup || cx.state().agents.get(agent).is_none()) =>
            {
                let (reason, message) = match cx.state().agents.get(agent) {
                    Some(_) => (Reason::Reconciliation, EXIT_UNKNOWN),
                    None => (Reason::AgentLost, ""),
                };
                let lost = Attempt::new(
                    job.spec().task_id(position),
                    framework.id,
                    TaskState::Lost,
                    cx.now.unix_ms,
                );
                let lost = Attempt {
                    handle: Some(handle),
                    agent: Some(agent),
                    reason,
                    message: message.to_owned(),
                    ..lost
                };
                record(job, cx, vec![lost], vec![position], (Duration::MAX, None));
            }
            Phase::Launched { agent, .. } if cx.state().agents.get(agent).is_some() => {
                job.requeue(position);
            }
            _ => {
                job.tasks.update(position, |task| task.was_abandoned = true);
                job.requeue(position);
            }
        }
    }
}
