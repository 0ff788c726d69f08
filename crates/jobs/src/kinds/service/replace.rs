//! Replaces launches whose specification has changed or whose node is drained, without a gap where that is possible.

use super::NO_CAPACITY_AFTER;
use crate::{
    context::Context,
    job::{Handover, Job},
    task::Stage,
};
use headroom_allocator_core::{agent_status::Standing, command::Command};
use headroom_types::{ids::TaskHandle, task_status::TaskState, time::Time};
use std::time::Duration;

/// A new instance without a check has to run for this long before the next one is replaced: most wrong ones exit at once.
const STEADY: Duration = Duration::from_secs(2);
/// How long a replacement waits for capacity beside the old launch.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the requests that the old launch has taken last.
const LAST_REQUESTS: Duration = Duration::from_secs(1);

/// Begins to replace the outdated tasks whose turn it is.
pub(crate) fn outdated(job: &mut Job, cx: &mut Context<'_>) {
    let outdated = job.tasks.detailed(0).filter(|(_, task)| task.is_outdated());
    for position in outdated.map(|(position, _)| position).collect::<Vec<_>>() {
        let Some((handle, launch)) = job.launch_of(position) else { continue };
        let may_overlap = launch.can_overlap && job.spec().task(position).service.may_overlap;
        match job.stage(cx.now.time, position) {
            Stage::Healthy if !is_its_turn(job, cx.now.time, position) => {}
            Stage::Healthy if may_overlap => hand_over(job, cx, (position, handle), false),
            // One that is not healthy serves nobody.
            _ => job.kill(cx, handle),
        }
    }
}

/// Only some instances of a service are replaced at a time. One would leave a gap while its successor waits for other
/// tasks.
fn is_its_turn(job: &Job, now: Time, position: usize) -> bool {
    let spec = job.spec().task(position);
    let policy = spec.service.deploy;
    let delay = Duration::from_millis(policy.update_delay_ms.unwrap_or(0));
    let parallelism = match policy.update_parallelism.unwrap_or(1) {
        0 => usize::MAX,
        count => count as usize,
    };
    let is_steady = |other: usize| match (job.stage(now, other), job.launch_of(other)) {
        (Stage::Healthy, _) if job.tasks.get(other).is_outdated() => true,
        (Stage::Healthy, Some((_, launch))) => {
            now >= launch.changed_at + delay
                && (launch.check.is_some() || now >= launch.since.unwrap_or_default() + STEADY)
        }
        (stage, _) => matches!(stage, Stage::Finished(_)) || job.awaits_schedule(other),
    };
    let service = job
        .spec()
        .groups()
        .filter(|(_, one)| !one.service.name.is_empty() && one.service.name == spec.service.name);
    let mut needed = spec.after.iter().filter_map(|after| job.spec().position(&after.task_id));
    let instances = service.flat_map(|(first, one)| first..first + one.count());
    instances.filter(|other| !is_steady(*other)).count() < parallelism
        && job.unmet(now, position).next().is_none()
        && !needed.any(|other| {
            job.tasks.get(other).is_outdated() || job.stage(now, other) == Stage::Stopping
        })
}

/// The launch gives up its task's ID, and runs on.
fn hand_over(
    job: &mut Job,
    cx: &mut Context<'_>,
    (position, handle): (usize, TaskHandle),
    leaves_drained_node: bool,
) {
    let caller = job.caller(cx);
    let runs = cx
        .state()
        .tasks
        .by_handle
        .get(&handle)
        .is_some_and(|task| task.state == TaskState::Running);
    let Some(launch) = job.launches.get_mut(&handle).filter(|_| runs) else { return };
    launch.positions.clear();
    launch.handover = Some(Handover { position, leaves_drained_node, relieved_at: None });
    cx.command(Command::HandOver(caller, launch.name.to_string()));
    job.requeue(position);
}

/// A service starts elsewhere before it is killed on a drained node, unless it is one of Compose that is replaced
/// stop-first. The core waits for that for a while.
pub(crate) fn drained(job: &mut Job, cx: &mut Context<'_>) {
    let is_drained = |agent| {
        cx.state().agents.get(agent).is_some_and(|it| matches!(it.standing, Standing::Draining(_)))
    };
    let drained = job.launches.iter().filter(|(_, launch)| is_drained(launch.agent));
    let drained =
        drained.filter_map(|(handle, launch)| Some((*launch.positions.first()?, *handle)));
    for (position, handle) in drained.collect::<Vec<_>>() {
        let spec = job.spec().task(position);
        let is_bound = job.stays() || job.data(position).is_some() || spec.hostnames.len() == 1;
        let is_stop_first = spec.service.keeps_volumes && !spec.service.may_overlap;
        let moves =
            spec.always && !is_bound && !is_stop_first && job.tasks.get(position).stop.is_none();
        match job.stage(cx.now.time, position) {
            Stage::Healthy | Stage::Unhealthy if moves => {
                hand_over(job, cx, (position, handle), true)
            }
            _ => job.kill(cx, handle),
        }
    }
}

/// Kills the launches that were handed over and are no longer needed. Those that leave a drained node go together,
/// because they may need one another. Without capacity for both, the old launch goes first.
pub(crate) fn kill_predecessors(job: &mut Job, cx: &mut Context<'_>) {
    let now = cx.now.time;
    let alive = job.launches.iter().filter(|(_, launch)| !launch.is_killed());
    let (leaving, replaced): (Vec<_>, Vec<_>) = alive
        .filter_map(|(handle, launch)| Some((*handle, launch.handover?)))
        .partition(|(_, it)| it.leaves_drained_node);
    if leaving
        .iter()
        .all(|(_, it)| matches!(job.stage(now, it.position), Stage::Healthy | Stage::Finished(_)))
        || leaving.iter().any(|(_, it)| job.has_waited(now, it.position) >= NO_CAPACITY_AFTER)
    {
        leaving.into_iter().for_each(|(handle, _)| job.kill(cx, handle));
    }
    for (handle, mut handover) in replaced {
        let stage = job.stage(now, handover.position);
        handover.relieved_at =
            (stage == Stage::Healthy).then(|| handover.relieved_at.unwrap_or(now));
        job.launches.entry(handle).and_modify(|launch| launch.handover = Some(handover));
        if handover.relieved_at.is_some_and(|since| now >= since + LAST_REQUESTS)
            || matches!(stage, Stage::Finished(_))
            || !job.spec().task(handover.position).service.may_overlap
            || job.has_waited(now, handover.position) >= CAPACITY_TIMEOUT
        {
            job.kill(cx, handle);
        }
    }
}

/// A job on one node may go to another one once none of its tasks is there. During a change it stays for a while: its
/// new images were pulled there.
pub(crate) fn free_node(job: &mut Job, now: Time) {
    if job.header().hostname.is_empty() || job.stays() || job.tasks.count_active() > 0 {
        return;
    }
    let is_replaced = |it: Handover| !it.leaves_drained_node;
    let is_changing = job.launches.values().any(|launch| launch.handover.is_some_and(is_replaced))
        || job.spec().tasks.iter().any(|one| one.former.is_some());
    if !is_changing
        || job.tasks.waiting().any(|position| job.has_waited(now, position) >= CAPACITY_TIMEOUT)
    {
        job.header_mut().hostname.clear();
    }
}
