//! When the checkpoints of a job's tasks are due, and how long a task waits for one.

use crate::{context::Context, job::Job};
use std::{sync::Arc, time::Duration};

fn has_checkpoints(job: &Job) -> bool {
    job.spec().tasks.iter().any(|task| task.checkpoint.is_some())
}

pub(super) fn is_any_awaited(job: &Job) -> bool {
    has_checkpoints(job) && job.tasks.detailed(0).any(|(_, task)| task.awaited().is_some())
}

pub(super) fn poll(job: &mut Job, cx: &Context<'_>) {
    let (now, spec) = (cx.now.time, Arc::clone(job.spec()));
    if !has_checkpoints(job) {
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
    let is_in_vain = |position: &usize| {
        job.tasks.get(*position).awaited().is_some_and(|awaited| {
            cx.now.unix_ms >= awaited.until_ms || cx.state().agents.get(awaited.agent).is_none()
        })
    };
    for position in job.tasks.waiting().filter(is_in_vain).collect::<Vec<_>>() {
        job.tasks.update(position, |task| task.checkpoints.get_or_insert_default().awaited = None);
    }
}
