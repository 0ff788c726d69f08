//! Lent tasks hold what they use, and one without a memory size grows until its node can lend no more.
//!
//! A request stays what it is for the task's node: its limit, unless it is only a default, and its weight. What follows
//! the use is the amount that the core counts.

use crate::{
    attempt::Attempt,
    context::Context,
    job::Job,
    judge::MemoryBound,
    sizing::{
        Pace, Seen,
        growth::{Growth, MAX_MEMORY_MOVES, Stopped},
        siblings::{LEAST_LENT_CPUS, Success},
    },
    spec::TaskSpec,
};
use headroom_allocator_core::{
    MEMORY_WINDOW,
    command::Command,
    effect::OfferMade,
    request::{Nodes, Request},
};
use headroom_types::{
    report::{TaskUsage, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState},
};
use std::{sync::Arc, time::Duration};

/// An array without a memory size starts so many tasks, and two more for each that has shown what it needs.
const FIRST_STARTS: usize = 4;
/// The use of a younger task is that of its start.
const START_TIME: Duration = Duration::from_secs(2);
/// The CPU time of a shorter run says nothing about how many can share a CPU.
const MIN_RUN_MS: u64 = 1_000;

fn units(milli: u64) -> f64 {
    milli as f64 / 1e3
}

fn milli(units: f64) -> u64 {
    (units * 1e3).round() as u64
}

/// The array's specification, if its tasks start with what their siblings have used.
fn packed<'a>(job: &'a Job, cx: &Context<'_>) -> Option<&'a TaskSpec> {
    job.spec().array().filter(|array| !array.holds_request && job.borrower(cx).is_some())
}

/// What a task holds at its start.
pub(crate) fn first_size(job: &Job, cx: &Context<'_>, position: usize) -> Amounts {
    let request = job.request(position);
    // If the quiet hours are gone, it starts with less and fails at what there is.
    let has_waited_in_vain = job.tasks.get(position).moves_for_memory > 0
        && job.has_waited(cx.now.time, position) >= MEMORY_WINDOW;
    if has_waited_in_vain {
        let grown = request.minus(job.spec().task(position).request);
        return request.minus(Amounts::of(0, grown.memory_milli_mib()));
    }
    let Some(array) = packed(job, cx) else { return request };
    let siblings = &job.controller.siblings;
    // A task that may start only once is not squeezed in.
    let may_shrink = siblings.has_successes() && !array.no_requeue;
    let least = if may_shrink { Amounts::ZERO } else { request };
    // Nor does one with a time limit share its CPUs on a guess.
    let has_time_limit = job.borrower(cx).is_some_and(|it| it.terms.time_limit.is_some());
    let cpus = if has_time_limit { None } else { siblings.cpus };
    let cpus = cpus.map_or(request.cpus_milli(), milli).min(request.cpus_milli());
    let most_memory = if array.has_default_memory {
        array.limit_memory_mib.map_or(u64::MAX, milli)
    } else {
        request.memory_milli_mib()
    };
    let memory = siblings.memory_mib.map_or(request.memory_milli_mib(), milli).min(most_memory);
    let known = job.tasks.get(position).grown_memory_mib.map_or(0, milli);
    Amounts::of(cpus, memory.max(known))
        .with_disk(request.disk_milli_mib())
        .with_gpus(request.gpus_milli())
        .max(least)
}

/// How many more tasks of an array may start now.
pub(crate) fn max_starts(job: &Job, cx: &Context<'_>) -> usize {
    match packed(job, cx) {
        Some(array) if array.has_default_memory => {
            (FIRST_STARTS + 2 * job.controller.siblings.known()).saturating_sub(job.launches.len())
        }
        _ => usize::MAX,
    }
}

/// The memory limit of a task on this offer. `None`: its own applies.
pub(crate) fn max_memory_mib(
    job: &Job,
    cx: &Context<'_>,
    offer: &OfferMade,
    position: usize,
) -> Option<f64> {
    let agent = cx.state().agents.get(offer.agent)?;
    let grows = job.spec().task(position).has_default_memory && offer.revocable;
    grows.then(|| cx.state().max_lent(agent).memory_mib())
}

/// Whether an attempt had the limit of [`max_memory_mib`].
pub(crate) const fn could_grow(spec: &TaskSpec, attempt: &Attempt) -> bool {
    spec.has_default_memory && spec.limit_memory_mib.is_none() && attempt.is_lent
}

/// The CPUs that a task has used or waited for in the last step.
fn demand_cpus(usage: &TaskUsage, step: Duration) -> Option<f64> {
    let waited_cpus = usage.wait_ms.unwrap_or(0.0) / 1e3 / step.as_secs_f64();
    Some(units(usage.usage.cpus_milli?) + waited_cpus)
}

pub(crate) fn follow_use(job: &mut Job, cx: &mut Context<'_>) {
    let (now, state) = (cx.now.time, cx.state());
    let is_packed = packed(job, cx).is_some();
    let idle_after = state.settings.idle_after;
    let settled = job
        .controller
        .siblings
        .time_to_peak()
        .map_or(idle_after, |it| idle_after.min(it.max(START_TIME)));
    let spec = Arc::clone(job.spec());
    let mut peaks_mib = Vec::new();
    let mut launches = std::mem::take(&mut job.launches);
    for (handle, launch) in &mut launches {
        let task = state.tasks.by_handle.get(handle);
        let task = task.filter(|task| task.revocable && task.state == TaskState::Running);
        let Some((task, &position)) = task.zip(launch.positions.first()) else { continue };
        let Some(need_mib) = task.usage.memory_need_milli_mib().map(units) else { continue };
        let is_new = launch.growth.is_none();
        let growth = launch.growth.get_or_insert_with(|| {
            let capacity = state.agents.get(task.agent).map(|it| state.lent_memory(it).capacity);
            Growth::new(launch.changed_at, units(capacity.unwrap_or(0)))
        });
        growth.observe(now, need_mib);
        peaks_mib.extend((growth.age(now) >= START_TIME).then_some(growth.peak_mib));
        let one = spec.task(position);
        let (held, request) = (task.request.amounts, job.request(position));
        // A task that has had to leave a node is known to need more than its siblings tell.
        let is_fresh = job.tasks.get(position).grown_memory_mib.is_none();
        let settled = match () {
            () if one.holds_request => Duration::MAX,
            () if is_fresh => settled,
            () => idle_after,
        };
        let pace = Pace::of_lent(growth.age(now), settled);
        let time = now.since(Default::default());
        let [cpu_size, memory_size] = &mut launch.sizes;
        let cpus = demand_cpus(&task.usage, state.settings.step).and_then(|used| {
            let seen = Seen { held: held.cpus(), used, peak: None, limit: Some(request.cpus()) };
            cpu_size.cpus(time, seen, pace)
        });
        let cpus = cpus.map(|cpus| cpus.max(LEAST_LENT_CPUS.min(request.cpus())));
        // The margin ends at the request, as long as the task stays within that.
        let limit =
            (need_mib <= request.memory_mib()).then(|| request.memory_mib().max(held.memory_mib()));
        let seen = Seen { held: held.memory_mib(), used: need_mib, peak: Some(need_mib), limit };
        let size = Usage {
            cpus_milli: cpus.map(milli).filter(|cpus| *cpus != held.cpus_milli()),
            memory_milli_mib: memory_size.memory_mib(time, seen, pace).map(milli),
        };
        if is_new || size != Usage::default() {
            let is_promised =
                !one.has_default_memory || one.limit_memory_mib.is_some() || one.no_requeue;
            let promised_memory_milli_mib =
                if is_promised { request.memory_milli_mib() } else { 0 };
            cx.command(Command::ResizeLent { task: *handle, size, promised_memory_milli_mib });
        }
    }
    job.launches = launches;
    if is_packed {
        job.controller.siblings.note_running(&peaks_mib);
    }
}

/// Learns from an attempt of the task at `position`, before that has a verdict.
pub(crate) fn exited(
    job: &mut Job,
    cx: &Context<'_>,
    position: usize,
    attempt: &mut Attempt,
    growth: Option<Growth>,
) -> MemoryBound {
    if !attempt.is_lent || !job.has_spec() {
        return MemoryBound::Own;
    }
    attempt.request = job.request(position);
    let seen_mib = growth.map(|growth| growth.peak_mib);
    let peak_mib = attempt.usage.peak_memory_mib.into_iter().chain(seen_mib).reduce(f64::max);
    let Some((peak_mib, framework)) = peak_mib.zip(job.framework) else { return MemoryBound::Own };
    let spec = Arc::clone(job.spec());
    let one = spec.task(position);
    let has_memory_kill = attempt.usage.memory_kills > 0;
    if attempt.state == TaskState::Finished && (!has_memory_kill || one.is_pool) {
        note_success(job, cx, attempt, peak_mib, growth);
        return MemoryBound::Own;
    }
    let could_grow = could_grow(one, attempt);
    let has_exited = matches!(attempt.state, TaskState::Finished | TaskState::Failed);
    let was_killed = could_grow && has_memory_kill && has_exited;
    if !(was_killed || attempt.reason == Reason::Preempted) {
        return MemoryBound::Own;
    }
    let limit_mib = match one.limit_memory_mib {
        None if could_grow => f64::MAX,
        limit_mib => limit_mib.unwrap_or_else(|| attempt.request.memory_mib()),
    };
    let most = cx.state().most_lent_memory(framework, &anywhere(job, position));
    let first_capacity_mib =
        growth.map_or(f64::MAX, |it| it.first_capacity_mib).min(units(most.ceiling));
    let stopped = Stopped {
        peak: peak_mib,
        is_growing: was_killed || growth.is_none_or(|growth| growth.is_growing(cx.now.time)),
        sibling_peak: job.controller.siblings.peak_mib(),
        lendable: units(most.lendable),
        capacity: units(most.capacity).max(first_capacity_mib),
        recently_lendable: units(most.recent),
    };
    let has_outgrown = stopped.is_growing && peak_mib > attempt.request.memory_mib();
    let moves = job.tasks.get(position).moves_for_memory + u8::from(has_outgrown || was_killed);
    if could_grow
        && (stopped.has_outgrown_all() && (has_outgrown || was_killed) || moves > MAX_MEMORY_MOVES)
    {
        attempt.set_message(&describe_growth(&stopped, most.is_limited));
        return MemoryBound::Outgrown;
    }
    // Without its siblings' sizes, a task within its request starts with that anyway.
    if peak_mib > attempt.request.memory_mib() || was_killed || packed(job, cx).is_some() {
        let size_mib = stopped.next_size_mib().min(limit_mib).min(units(most.ceiling));
        job.tasks.update(position, |task| {
            task.grown_memory_mib = Some(size_mib.max(task.grown_memory_mib.unwrap_or(0.0)));
            task.moves_for_memory = moves.min(MAX_MEMORY_MOVES);
        });
    }
    if could_grow { MemoryBound::Lendable } else { MemoryBound::Own }
}

fn anywhere(job: &Job, position: usize) -> Request {
    let only = job.spec().task(position).hostnames.clone();
    let nodes = Nodes { only, ..Default::default() };
    Request { nodes: Some(Arc::new(nodes)), ..Request::default() }
}

fn describe_growth(stopped: &Stopped, is_limited: bool) -> String {
    let bound_mib = stopped.bound();
    let cause = match (stopped.has_outgrown_all(), is_limited) {
        (true, true) => format!("a limit of its user or role allows {bound_mib:.0} MiB"),
        (true, false) => format!("no node lends it more than {bound_mib:.0} MiB"),
        (false, _) => format!("has moved for memory {MAX_MEMORY_MOVES} times"),
    };
    format!("it has grown to {:.0} MiB, and {cause}", stopped.peak)
}

fn note_success(
    job: &mut Job,
    cx: &Context<'_>,
    attempt: &Attempt,
    peak_mib: f64,
    growth: Option<Growth>,
) {
    // A worker leaves when it has been idle.
    if packed(job, cx).is_none_or(|array| array.is_pool) {
        return;
    }
    let ran_ms = attempt.started_ms.map(|ms| attempt.finished_ms.saturating_sub(ms));
    let ran_s = ran_ms.filter(|ms| *ms >= MIN_RUN_MS).map(units);
    let waited_s = attempt.usage.cpu_wait_seconds.unwrap_or(0.0);
    let cpus =
        attempt.usage.cpu_seconds.zip(ran_s).map(|(used_s, ran_s)| (used_s + waited_s) / ran_s);
    let time_to_peak = growth.map_or(Duration::ZERO, |growth| growth.time_to_peak());
    job.controller.siblings.note_success(Success { peak_mib, cpus, time_to_peak });
}
