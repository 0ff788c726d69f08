//! Decides for one job, in turns. A turn is due after each update, offer or change, and at the time that the last one
//! has named.

mod checkpoints;
mod exits;
mod findings;
mod launches;
mod moves;
mod nodes;
mod requests;
pub(crate) mod updates;

pub(crate) use nodes::OWNERS_BAN_FOR;
pub(crate) use requests::may_launch;

use crate::{
    context::{Action, Context, Event},
    job::{Job, pool},
    kinds::{
        cron, gang,
        service::{peers, replace, rollback, sizes},
    },
    lent_sizes,
    limits::POLL_INTERVAL,
    spec::Apart,
    task::{Outcome, Stop},
};
use headroom_allocator_core::{command::Command, frameworks::Framework};
use headroom_types::{task_status::TaskState, time::Time};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Returns when the next turn is due if nothing happens.
pub(crate) fn turn(job: &mut Job, cx: &mut Context<'_>) -> Option<Time> {
    let now = cx.now.time;
    let framework = cx.state().frameworks.get(&job.framework?)?;
    if !job.controller.acknowledgements.is_empty() {
        let caller = job.caller(cx);
        for (task, uuid) in std::mem::take(&mut job.controller.acknowledgements) {
            cx.command(Command::Acknowledge { caller, task, uuid });
        }
        // They free the names of the tasks that have exited.
        return Some(now);
    }
    if !job.is_live() || job.controller.lease_expires.is_some_and(|expiry| now >= expiry) {
        return tear_down(job, cx, framework);
    }
    if !job.has_spec() {
        return None;
    }
    if !framework.connected || framework.session != cx.session {
        cx.actions.push(Action::Subscribe);
        // The core's answer starts the next turn, unless it refuses.
        return Some(now + POLL_INTERVAL);
    }
    let spec = Arc::clone(job.spec());
    if now >= job.controller.next_poll {
        poll(job, cx);
    }
    let next_run = cron::plan(job, cx.now);
    if let Some(gang) = &spec.gang {
        gang::keep(job, cx, gang);
    } else if spec.array().is_none() {
        rollback::judge(job, cx);
        let is_outdated = job.tasks.detailed(0).any(|(_, task)| task.is_outdated());
        if is_outdated && launches::is_permitted(job, cx) {
            replace::outdated(job, cx);
        }
        replace::kill_predecessors(job, cx);
        replace::free_node(job, now);
        peers::announce(job, cx);
    }
    pool::finish_if_closed(job);
    let failed = job.tasks.count_of(Outcome::Failed).saturating_sub(job.header().earlier_failures);
    if job.is_done() && awaits_last_update(cx, framework) {
        return Some(now + POLL_INTERVAL);
    }
    if job.is_done()
        || spec.array().and_then(|array| array.max_failures).is_some_and(|most| failed > most)
    {
        cx.command(Command::Unregister(job.caller(cx)));
        return None;
    }
    set_nodes_aside(job, cx);
    if launches::answer_offers(job, cx) {
        return Some(now);
    }
    let due = requests::ask(job, cx);
    let backoffs =
        job.controller.waits.values().map(|wait| wait.not_before).filter(|time| *time > now);
    let next_poll = needs_poll(job, cx, &due).then_some(job.controller.next_poll);
    let next_preemption = Some(job.controller.preempts_from).filter(|time| *time > now);
    backoffs
        .chain(next_preemption)
        .chain(next_run)
        .chain(next_poll)
        .chain(job.controller.lease_expires)
        .min()
}

/// An agent that returns names its exits before it sends their updates, by which the core learns of them.
fn awaits_last_update(cx: &Context<'_>, framework: &Framework) -> bool {
    let mut tasks =
        framework.tasks.values().filter_map(|handle| cx.state().tasks.by_handle.get(handle));
    tasks.any(|task| {
        task.state.is_terminal()
            && cx.state().agents.get(task.agent).is_some_and(|agent| agent.connected)
    })
}

/// The framework of a single task stays until that has exited, so that its last update names the kill as the reason.
fn tear_down(job: &Job, cx: &mut Context<'_>, framework: &Framework) -> Option<Time> {
    let is_killed = |handle| {
        cx.state().tasks.by_handle.get(handle).is_some_and(|it| it.state == TaskState::Killing)
    };
    // A framework that came back with its tasks, and not from the registry, goes by itself.
    let is_due = if job.is_finished() {
        framework.info.is_job
    } else {
        job.is_live() || !job.launches.keys().any(is_killed)
    };
    if is_due {
        cx.command(Command::Teardown(framework.id));
    }
    (!job.is_finished()).then(|| cx.now.time + POLL_INTERVAL)
}

fn poll(job: &mut Job, cx: &mut Context<'_>) {
    job.controller.next_poll = cx.now.time + cx.limits.poll_interval;
    updates::find_lost(job, cx);
    let replaces_at_once = job.spec().array().is_some() || job.spec().gang.is_some();
    let must_go = |position: &usize| match job.tasks.get(*position).stop {
        Some(Stop::Cancel) => true,
        Some(Stop::Replace) => replaces_at_once,
        None => false,
    };
    // Until a batch has reported, a kill might hit another of its tasks.
    let unwanted = job.launches.iter().filter(|(_, launch)| {
        launch.handover.is_none()
            && (launch.runs || !launch.is_batch)
            && launch.positions.iter().all(must_go)
    });
    for handle in unwanted.map(|(handle, _)| *handle).collect::<Vec<_>>() {
        job.kill(cx, handle);
    }
    if job.spec().hands_over() {
        replace::drained(job, cx);
    }
    sizes::follow_use(job, cx);
    lent_sizes::follow_use(job, cx);
    moves::follow(job, cx);
    checkpoints::poll(job, cx);
}

fn set_nodes_aside(job: &mut Job, cx: &mut Context<'_>) {
    let (now, user) = (cx.now.time, job.summary().user.clone());
    let number = job.number();
    let longest_run = || {
        let mut longest = BTreeMap::new();
        for launch in job.launches.values().filter(|launch| launch.runs) {
            let ran = now.since(launch.since.unwrap_or_default());
            longest
                .entry(launch.node.hostname.clone())
                .and_modify(|most: &mut Duration| *most = ran.max(*most))
                .or_insert(ran);
        }
        longest
    };
    for node in job.controller.nodes.judge(now, (number, &user), longest_run) {
        job.events.push(Event::NodeSetAside(Box::new(node.clone())));
        cx.set_aside.add(now, node);
    }
}

/// A job that only waits for its first resources costs nothing. There may be 10,000 of them.
fn needs_poll(job: &Job, cx: &Context<'_>, due: &[usize]) -> bool {
    let changes_with_time = |position: &usize| {
        let spec = job.spec().task(*position);
        !job.tasks.is_fresh(*position) || spec.service.apart != Apart::No || spec.former.is_some()
    };
    !job.launches.is_empty()
        || job.tasks.count_active() > 0
        || job.controller.permit.denial.is_some()
        || checkpoints::is_any_awaited(job)
        || due.iter().any(changes_with_time)
        || cx.set_aside.of(cx.now.time, job.number(), &job.summary().user).next().is_some()
}
