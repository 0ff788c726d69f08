//! When the checkpoints of a job's tasks are due, and how long a task waits for one.

use crate::{
    attempt::Attempt,
    checkpoint::{Awaited, Fallback},
    context::{Context, FileProblem},
    job::Job,
    stored::Reupload,
    task::{Outcome, Phase},
};
use std::{sync::Arc, time::Duration};

pub(super) fn is_any_awaited(job: &Job) -> bool {
    job.checkpoints().any(|(_, checkpoints)| checkpoints.is_pending())
}

pub(super) fn poll(job: &mut Job, cx: &Context<'_>) {
    let (now, spec) = (cx.now.time, Arc::clone(job.spec()));
    if !spec.has_checkpoints() {
        return;
    }
    for launch in
        job.launches.values_mut().filter(|it| it.is_moving() || (it.runs && !it.is_killed()))
    {
        let Some(&position) = launch.positions.first() else { continue };
        let Some(checkpoint) = &spec.task(position).checkpoint else { continue };
        let next = now + Duration::from_millis(checkpoint.interval_ms);
        if now >= *launch.saving.next.get_or_insert(next) {
            launch.saving.next = Some(next);
            job.due_checkpoints.push(position);
        }
    }
    let is_waiting = |position: usize| job.tasks.get(position).phase == Phase::Waiting;
    let pending =
        job.checkpoints().filter(|(position, it)| it.is_pending() && is_waiting(*position));
    for position in pending.map(|(position, _)| position).collect::<Vec<_>>() {
        recover(job, cx, position);
    }
    let lost = job.checkpoints().filter(|(_, it)| {
        it.fallback != Some(Fallback::Lost)
            && it.saved.last().is_some_and(|it| it.archive.is_lost())
    });
    for position in lost.map(|(position, _)| position).collect::<Vec<_>>() {
        note_fallback(job, cx, position, Fallback::Lost);
    }
}

/// A task waits for its checkpoint for as long as the node that has it is in the cluster. That node is also asked for
/// one that the store has lost.
fn recover(job: &mut Job, cx: &Context<'_>, position: usize) {
    let Some(checkpoints) = &job.tasks.get(position).checkpoints else { return };
    let task_id = job.spec().task_id(position);
    let source_of = |handle| {
        let awaited = Awaited::of(job.attempts.by_handle(&task_id, handle)?)?;
        cx.state().agents.get(awaited.agent)?;
        // The task does not fail if the node has nothing.
        Some(Awaited { is_requested: false, ..awaited })
    };
    if let Some(awaited) = &checkpoints.awaited {
        if source_of(awaited.handle).is_none() {
            job.update_checkpoints(position, |checkpoints| checkpoints.awaited = None);
            note_fallback(job, cx, position, Fallback::NodeLost);
        }
        return;
    }
    let unasked = checkpoints.current().filter(|it| it.archive.reupload() == Some(Reupload::Due));
    let source = unasked.and_then(|checkpoint| source_of(checkpoint.handle));
    job.update_checkpoints(position, |checkpoints| {
        if let Some(current) = checkpoints.current_mut() {
            current.archive.set_reupload(if source.is_some() {
                Reupload::Ordered
            } else {
                Reupload::Failed
            });
        }
        checkpoints.awaited = source;
    });
    job.due_checkpoints.push(position);
}

/// A node brings an exit after its task was cancelled, or taken for lost. Its directory is saved unless the task has
/// started again.
pub(super) fn note_late_exit(job: &mut Job, position: usize, attempt: &Attempt) {
    let spec = job.spec().task(position);
    let is_stopped = matches!(
        job.tasks.get(position).phase,
        Phase::Waiting | Phase::Finished(Outcome::Cancelled)
    );
    if spec.checkpoint.is_some()
        && is_stopped
        && !attempt.is_failure()
        && !spec.is_scheduled()
        && job.attempts.of_task(&attempt.task_id).all(|other| other.handle <= attempt.handle)
    {
        job.update_checkpoints(position, |checkpoints| checkpoints.exited(attempt, true));
        job.due_checkpoints.push(position);
    }
}

pub(super) fn note_fallback(job: &mut Job, cx: &Context<'_>, position: usize, fallback: Fallback) {
    job.update_checkpoints(position, |checkpoints| checkpoints.fallback = Some(fallback));
    let task_id = job.spec().task_id(position);
    job.report(cx.now.time, FileProblem::CheckpointSkipped, task_id, fallback.to_string());
}
