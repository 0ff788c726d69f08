//! Asks the core for the resources of the next tasks.

use super::nodes;
use crate::{context::Context, job::Job, kinds::gang, lent_sizes, spec::Apart, task::Stage};
use headroom_allocator_core::{
    command::{Command, Want},
    request::Request,
};
use std::collections::BTreeSet;

/// For so many tasks it asks at once. Each request repeats all, so an array of which few run asks for fewer.
const MAX_ASKED: usize = 200;
const MIN_ASKED: usize = 32;
/// An array looks no further among its waiting tasks. So it takes up no new ones while so many wait for a retry.
const MAX_CONSIDERED: usize = 1_000;

pub(crate) fn may_launch(job: &Job) -> bool {
    job.waits_for().all(|dependency| job.waits_by_task(dependency))
        && !job.header().is_paused
        && job.awaited_source().is_none()
        && job.controller.permit.denial.is_none()
}

/// The next tasks that need resources now.
pub(super) fn due(job: &Job, cx: &Context<'_>) -> Vec<usize> {
    let (now, spec) = (cx.now.time, job.spec());
    let framework = job.framework.and_then(|id| cx.state().frameworks.get(&id));
    // The core keeps the name of a launch until its last update is acknowledged.
    let is_free = |position: &usize| {
        framework.is_some_and(|it| !it.tasks.contains_key(&spec.task_id(*position)))
    };
    if let Some(gang) = &spec.gang {
        // The core takes the request of one gang at a time.
        let next = gang::due(job, gang, now).find(|ranks| ranks.clone().all(|rank| is_free(&rank)));
        return next.unwrap_or_default().collect();
    }
    let (considered, asked) = spec.array().map_or((usize::MAX, MAX_ASKED), |array| {
        let allowed = array
            .max_running
            .map_or(usize::MAX, |most| most.saturating_sub(job.tasks.count_active()))
            .min(job.count_wanted())
            .min(lent_sizes::max_starts(job, cx));
        (MAX_CONSIDERED, job.launches.len().clamp(MIN_ASKED, MAX_ASKED).min(allowed))
    });
    let due = job
        .tasks
        .waiting()
        .filter(|position| !job.is_held(*position))
        .take(considered)
        .filter(|position| job.stage(now, *position) == Stage::Due);
    // Where one instance goes decides where the next one may.
    let mut services = BTreeSet::new();
    let is_next = |position: &usize| {
        let service = &spec.task(*position).service;
        service.apart == Apart::No || services.insert(&service.name)
    };
    due.filter(is_free).filter(is_next).take(asked).collect()
}

/// What a job that needs one node for all its tasks, and has none, requests.
pub(super) fn whole(job: &Job) -> Option<Request> {
    let add = |sum: Request, position| Request {
        amounts: sum.amounts.plus(job.request(position)),
        any_ports: sum.any_ports + job.spec().task(position).ports,
        ..sum
    };
    (job.spec().on_one_node && job.header().hostname.is_empty())
        .then(|| job.tasks.waiting().fold(Request::default(), add))
}

/// Tells the core what has changed. Tasks that may not start yet are listed too, so that users see them, but get no
/// offers. Returns the tasks that are due.
pub(super) fn ask(job: &mut Job, cx: &mut Context<'_>) -> Vec<usize> {
    let (now, due) = (cx.now.time, due(job, cx));
    let is_suppressed = due.is_empty() || !may_launch(job);
    for position in &due {
        job.controller.waits.entry(*position).or_default().due_since.get_or_insert(now);
    }
    let in_backoff = job
        .tasks
        .waiting()
        .take(job.count_wanted().min(MAX_ASKED))
        .filter(|position| job.is_in_backoff(now, *position));
    let listed = if due.is_empty() { in_backoff.collect() } else { due.clone() };
    let want = |name, position, request| {
        let role = Some(job.spec().task(position).role.clone()).filter(|role| !role.is_empty());
        Want { name, role, request }
    };
    let wants: Vec<_> = match (listed.first(), whole(job)) {
        (Some(first), Some(whole)) => {
            vec![want(job.summary().framework_name.clone(), *first, whole)]
        }
        // A gang's ranks differ at most in their sizes.
        (Some(&first), _) if job.spec().gang.is_some() => {
            let common = nodes::request(job, cx, first);
            let sizes = gang::requests(job, first);
            let of_rank = |at: &usize| {
                let request = Request { amounts: sizes[job.spec().rank(*at)], ..common.clone() };
                want(job.spec().task_id(*at), *at, request)
            };
            listed.iter().map(of_rank).collect()
        }
        _ => listed
            .iter()
            .map(|at| want(job.spec().task_id(*at), *at, nodes::request(job, cx, *at)))
            .collect(),
    };
    let before = job.controller.asked.replace((wants.clone(), is_suppressed));
    if before == job.controller.asked {
        return due;
    }
    let caller = job.caller(cx);
    cx.command(if is_suppressed { Command::Suppress } else { Command::Revive }(caller, Vec::new()));
    cx.command(match job.spec().gang.as_ref().filter(|_| !is_suppressed) {
        Some(spec) => Command::WantGang { caller, wants, gang: gang::terms(job, spec) },
        None => Command::Want(caller, wants),
    });
    due
}
