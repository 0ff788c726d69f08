//! A batch is one launch in which a node runs several short tasks of an array, one after the other. It is only a way to
//! launch them: each gets an attempt of its own, and those that do not start wait again.

use crate::{
    attempt::{Attempt, BatchTask, Facts, OutputSet},
    context::{Context, Start},
    job::Job,
    lent_sizes,
};
use headroom_allocator_core::effect::OfferMade;
use headroom_types::{
    resources::Resources,
    task_status::{Reason, TaskState},
};
use std::time::Duration;

/// No task of a batch starts later than this after the first.
pub const BATCH_TIME: Duration = Duration::from_secs(2);
pub const MAX_BATCH_TASKS: usize = 128;
/// Tasks that ran for longer than this are launched one by one.
const SHORT_MS: u64 = 250;
/// Maximum size of the rows of a batch.
const MAX_ROW_BYTES: usize = 32 << 10;
/// Maximum number of a job's tasks that may be launched when another batch is made.
const MAX_ACTIVE_TASKS: usize = 16_384;
/// A longer name of an array leaves no space for that of a batch.
const MAX_NAME_BYTES: usize = 200;
const INFIX: &str = ".batch";

#[must_use]
pub fn name(first_task: &str, number: u32) -> String {
    format!("{first_task}{INFIX}{number}")
}

/// The first task of a batch. `None`: no batch has this name.
#[must_use]
pub fn first_task(launch: &str) -> Option<&str> {
    let (first_task, number) = launch.rsplit_once(INFIX)?;
    number.parse::<u32>().ok().map(|_| first_task)
}

/// As [`first_task`], for a launch of this job. The task of another kind of job may have such a name.
#[must_use]
pub fn first_task_in<'a>(job: &Job, launch: &'a str) -> Option<&'a str> {
    if job.summary().kind == crate::spec::Kind::Array { first_task(launch) } else { None }
}

/// A node names a task's run time only if it could run such tasks in a batch.
pub(crate) fn note_run_time(job: &mut Job, attempt: &Attempt, run_ms: Option<u64>) {
    let Some(agent) = attempt.agent else { return };
    match run_ms {
        Some(run_ms) if run_ms <= SHORT_MS => {
            _ = job.controller.run_ms.insert((agent, attempt.is_lent), run_ms)
        }
        Some(_) => _ = job.controller.run_ms.remove(&(agent, attempt.is_lent)),
        None => {}
    }
}

fn size(job: &Job, offer: &OfferMade) -> Option<usize> {
    let array = job.spec().array()?;
    let run_ms = job.controller.run_ms.get(&(offer.agent, offer.revocable))?;
    let fitting = |time_ms: u64| (time_ms / (*run_ms).max(1)) as usize;
    // Batches shrink towards the end, so that all finish at about the same time, but stay worth their launch.
    let share = job.tasks.count_waiting().div_ceil(job.launches.len() + 1).max(fitting(SHORT_MS));
    let size = share.min(fitting(BATCH_TIME.as_millis() as u64)).min(MAX_BATCH_TASKS);
    let size = size.min(job.tasks.count_waiting());
    // When a node is lost, nobody knows which tasks of its batches have started.
    let is_plain = array.max_running.is_none()
        && !array.always
        && !array.is_pool
        && !array.no_requeue
        && !array.is_scheduled()
        && array.checkpoint.is_none();
    let fits = array.name.len() <= MAX_NAME_BYTES && job.tasks.count_active() < MAX_ACTIVE_TASKS;
    (size > 1 && is_plain && fits && array.request.disk_milli_mib() == 0).then_some(size)
}

/// A batch that begins with the task at `first`. `None`: that task is launched alone.
pub(crate) fn make(
    job: &mut Job,
    cx: &Context<'_>,
    (offer, resources): (&OfferMade, &Resources),
    first: usize,
) -> Option<Start> {
    let size = size(job, offer).filter(|_| job.tasks.is_fresh(first))?;
    let mut bytes = 0;
    // With columns, each task has paths of its own.
    let outputs = if job.spec().columns.is_empty() { &[][..] } else { &job.summary().outputs };
    let output_bytes: usize = outputs.iter().map(String::len).sum();
    let has_space = |position: &usize| {
        let before = bytes;
        bytes += job.rows().get(*position).map_or(0, String::len) + output_bytes;
        before < MAX_ROW_BYTES
    };
    let later = job.tasks.waiting().skip_while(|position| *position < first);
    let later = later.filter(|position| !job.is_held(*position)).take(size);
    let fresh = later.filter(|position| {
        job.tasks.is_fresh(*position) && !job.is_in_backoff(cx.now.time, *position)
    });
    let positions: Vec<_> = fresh.take_while(has_space).collect();
    // An earlier leader has counted from 0 too.
    let launched = &cx.state().frameworks.get(&job.framework?)?.tasks;
    let task_id = job.spec().task_id(first);
    let number = (job.controller.last_batch.wrapping_add(1)..)
        .find(|it| !launched.contains_key(&name(&task_id, *it)))?;
    job.controller.last_batch = number;
    let name = name(&task_id, number);
    let max_memory_mib = lent_sizes::max_memory_mib(job, cx, offer, first);
    Some(Start {
        name,
        positions,
        is_batch: true,
        resources: resources.clone(),
        max_memory_mib,
        gang: None,
    })
}

/// The attempt of a task that has started in a batch. `launch`: what the update says of the batch as a whole.
pub(crate) fn attempt_of(task: &BatchTask, launch: &Attempt) -> Attempt {
    let own = Attempt {
        task_id: task.task_id.clone(),
        container_id: task.container_id.clone(),
        started_ms: Some(task.started_ms),
        fetching_ms: None,
        ..launch.clone()
    };
    let Some(finished_ms) = task.succeeded_ms else { return own };
    Attempt {
        finished_ms,
        state: TaskState::Finished,
        reason: Reason::None,
        cause: None,
        eviction: None,
        message: String::new(),
        exit_code: Some(0),
        signal: None,
        usage: task.usage,
        time_use: None,
        facts: Facts::default(),
        missing_outputs: OutputSet::NONE,
        ..own
    }
}
