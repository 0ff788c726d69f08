//! The queue: the order is the core's, and the job engine adds the tasks that jobs have not declared yet.

mod answer;
mod users;

pub use answer::{answer, sees_user};
pub use users::{Load, loads};

use headroom_allocator_core::{frameworks::Framework, machine::State, queue::Queue};
use headroom_jobs::{
    context::Now,
    engine::Engine,
    job::{Backlog, Job},
};
use headroom_types::{resources::Amounts, time::Time};
use std::collections::BTreeSet;

/// A job or another framework with waiting tasks.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    framework: &'a Framework,
    job: Option<&'a Job>,
    backlog: Backlog,
    /// From 1. `None`: it requests no resources now.
    position: Option<u32>,
}

/// Those with a position come first, and then the others, the oldest first.
pub fn entries<'a>(
    state: &'a State,
    queue: &Queue<'_>,
    engine: &'a Engine,
    now: Now,
) -> Vec<Entry<'a>> {
    let order = queue.frameworks();
    let requesting =
        order.iter().filter_map(|id| entry(state, engine, now, state.frameworks.get(id)?));
    let mut entries: Vec<_> =
        requesting.zip(1..).map(|(entry, at)| Entry { position: Some(at), ..entry }).collect();
    let order = BTreeSet::from_iter(order);
    let others = state.frameworks.values().filter(|framework| !order.contains(&framework.id));
    entries.extend(others.filter_map(|framework| entry(state, engine, now, framework)));
    entries
}

/// The number of all waiting tasks.
pub fn waiting_tasks(state: &State, engine: &Engine) -> usize {
    // Only how long they have waited depends on the time.
    let now = Now { time: Time::ZERO, unix_ms: 0 };
    let all = state.frameworks.values().filter_map(|it| entry(state, engine, now, it));
    all.map(|entry| entry.backlog.tasks).sum()
}

fn entry<'a>(
    state: &State,
    engine: &'a Engine,
    now: Now,
    framework: &'a Framework,
) -> Option<Entry<'a>> {
    let job = engine.of_framework(framework.id);
    let backlog = match job.filter(|job| job.has_spec()) {
        Some(job) => job.backlog(now)?,
        None => declared(state, now, framework)?,
    };
    Some(Entry { framework, job, backlog, position: None })
}

/// Of a framework that launches its tasks itself.
fn declared(state: &State, now: Now, framework: &Framework) -> Option<Backlog> {
    let wants = || state.seats.wanted_by(framework).flat_map(|it| it.all()).map(|(_, want)| want);
    let oldest = wants().min_by_key(|want| want.since)?;
    Some(Backlog {
        tasks: wants().count(),
        total: wants().fold(Amounts::ZERO, |sum, want| sum.plus(want.request.amounts)),
        next: oldest.request.amounts,
        waited: now.time.since(oldest.since),
    })
}
