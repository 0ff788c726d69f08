//! Follows the progress of lent launches, and moves a starved one if it then finishes sooner.

use super::nodes;
use crate::{
    context::Context,
    job::{Job, Kill, Launch},
    starvation::{self, Progress},
};
use headroom_allocator_core::{command::Command, machine::State, tasks::Task};
use headroom_types::ids::TaskHandle;
use std::time::Duration;

/// How often a task that should move looks for a node.
const SEARCH_INTERVAL: Duration = Duration::from_secs(20);
/// A task moves to no node whose risk is more than this above that of its own.
const SIMILAR_RISK_MILLI: u16 = 50;

/// Without measured waits, all lent tasks of a node are taken to share what its owners leave.
fn speed(state: &State, task: &Task) -> f64 {
    let of_node = || {
        let agent = state.agents.get(task.agent)?;
        let idle =
            agent.total.amounts.cpus_milli().saturating_sub(agent.report.owners_cpus_now_milli?);
        Some((idle as f64 / agent.lent.cpus_milli().max(1) as f64).min(1.0))
    };
    starvation::speed(&task.usage, task.request.amounts, state.settings.step)
        .or_else(of_node)
        .unwrap_or(1.0)
}

/// For a launch that an earlier leader has followed.
fn unsaved_before(job: &Job, (handle, launch): (TaskHandle, &Launch), now_ms: u64) -> Duration {
    let checkpoints =
        launch.positions.first().and_then(|at| job.tasks.get(*at).checkpoints.as_ref());
    let newest = checkpoints.and_then(|it| it.saved.last()).filter(|it| it.handle == handle);
    let since_ms = newest.map(|it| it.saved_ms).or(launch.started_ms);
    Duration::from_millis(since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms)))
}

pub(super) fn follow(job: &mut Job, cx: &mut Context<'_>) {
    let (now, state) = (cx.now.time, cx.state());
    for (handle, _) in job.launches.iter().filter(|(_, launch)| launch.is_moving()) {
        cx.moves.renew(now, *handle);
    }
    let running = job.launches.iter().filter(|(_, launch)| launch.runs && !launch.is_killed());
    let tasks: Vec<_> =
        running.filter_map(|(handle, _)| state.tasks.by_handle.get(handle)).collect();
    for task in tasks.into_iter().filter(|task| task.revocable) {
        let launch = &job.launches[&task.handle];
        let Some(&position) = launch.positions.first() else { continue };
        let now_ms = cx.now.unix_ms;
        let unsaved = || unsaved_before(job, (task.handle, launch), now_ms);
        if launch.progress.is_none() && launch.since.is_none() {
            // The core has counted from this leader's start, and chooses victims by their unsaved work.
            let ran =
                Duration::from_millis(launch.started_ms.map_or(0, |ms| now_ms.saturating_sub(ms)));
            let command = Command::RestoreProgress { task: task.handle, ran, unsaved: unsaved() };
            cx.command(command);
        }
        let mut progress = launch.progress.unwrap_or_else(|| Progress::new(now, unsaved()));
        progress.observe(now, speed(state, task), &task.usage, task.request.amounts);
        let is_due = progress.should_move(job.spec().task(position)) && now >= progress.next_search;
        if is_due {
            progress.next_search = now + SEARCH_INTERVAL;
        }
        let moves = is_due && claim_node(job, cx, task, position);
        job.launches.entry(task.handle).and_modify(|launch| {
            launch.progress = Some(progress);
            launch.kill = moves.then_some(Kill::ForMove);
        });
        if moves {
            // The capacity that it frees would be offered to it first, if its node is the calmer one.
            let hostname = &job.launches[&task.handle].node.hostname;
            job.tasks.update(position, |task| task.avoid(hostname));
            cx.command(Command::Move(task.handle));
        }
    }
}

/// Returns whether another node has capacity for the task, and is not much more likely to take it back.
fn claim_node(job: &Job, cx: &mut Context<'_>, task: &Task, position: usize) -> bool {
    let (state, request) = (cx.state(), nodes::request(job, cx, position));
    let own_risk = state.agents.get(task.agent).map_or(0, |agent| agent.risk_milli());
    state
        .hosts(task.framework, &request)
        .filter(|(agent, _)| {
            agent.id != task.agent && agent.risk_milli() <= own_risk + SIMILAR_RISK_MILLI
        })
        .any(|(agent, free)| {
            cx.moves.claim(cx.now.time, (agent.id, free), (task.handle, request.amounts))
        })
}
