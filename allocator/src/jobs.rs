//! Jobs: tasks that start again (`headroom run --restart`, `headroom job run`). While nobody is subscribed as their
//! framework, the allocator is: it acts as any other framework.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the client, before a task has a place | the allocator asks for one |
//! | the allocator | the tasks run on, and the next leader asks the core what became of them |
//! | a task's agent, meanwhile | the core answers when it has returned or counts as lost, so no task runs twice |
//! | the allocator, between storing an end and acknowledging it | the next leader knows the launch, and does not count its end again |
//! | the allocator, while it replaces a task | the next leader ends what runs by the earlier description |
//! | a commit | the term ends, and the next one begins with what is durable |
//! | the allocator, while a change has to prove itself | the earlier description is stored, and the time begins anew |
//! | the allocator, while a service leaves a drained node | the next leader ends it there at once |
//! | the allocator, after a resize | the size that the agent knows counts, and follows the use again |
//! | the owner loses a right | running tasks go on; none starts until the right is back |
//! | the allocator, while it launches a gang | the next leader ends those that run, and starts all again |
//!
//! `sim/jobs` runs [`JobController`] and the core under these faults.

pub(crate) mod admission;
pub(crate) mod array;
pub(crate) mod batch;
pub mod changes;
mod controller;
mod cron;
pub(crate) mod dependencies;
pub(crate) mod description;
mod framework;
mod placement;
mod redeploy;
mod session;
mod snapshot;
mod task_exit;
pub(crate) mod task_updates;
mod used_volumes;
mod variables;
pub(crate) mod why;

use crate::{agents::Directory, driver::Driver, rights::Settings};
pub use admission::describe;
pub use controller::{Call, JobController, Now};
use headroom_allocator_core::{
    command::FrameworkInfo, ids::FrameworkId, machine::State, time::Time,
};
use headroom_proto::v1;
use session::Session;
pub use snapshot::{CoreSnapshot, Question};
use std::{sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::timeout};
use tracing::warn;

/// Longest pause between two looks for frameworks that have left.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Clients that lose their connection are back sooner.
const LEFT_FOR: Duration = Duration::from_secs(3);
/// Maximum number of frameworks that a look finds. The next one finds the others.
const MAX_FOUND: usize = 1_000;

/// Adds a stored job to what operators see of its framework.
pub(crate) fn show(info: &FrameworkInfo, framework: &mut v1::FrameworkState) {
    let stored = description::decode(&info.job).map(|(_, job)| job).unwrap_or_default();
    let job = array::spread_some(&stored);
    framework.job_tasks_omitted = (array::size(&stored) - job.tasks.len()) as u32;
    let owner = [&info.principal, &job.submitter, &info.user].into_iter().find(|it| !it.is_empty());
    framework.job_owner = owner.filter(|_| framework.has_job).cloned().unwrap_or_default();
    let earlier = job.earlier.iter().map(|one| v1::After {
        task_id: one.name.clone(),
        milestone: v1::Milestone::Succeeded.into(),
        is_optional: false,
    });
    let earlier: Vec<_> = earlier.collect();
    let state = |one: &v1::JobTask| v1::JobTaskState {
        task_id: task_updates::name(one).to_owned(),
        service: one.service.clone(),
        after: [&earlier[..], &one.after].concat(),
        failures: one.failures,
        recent_failures: one.recent_failures,
        end: one.end,
        next_ms: one.next_ms,
        outdated: one.outdated,
        cpus_follow_use: one.cpus_follow_use,
        memory_follows_use: one.memory_follows_use,
        is_on_trial: one.former.is_some(),
        home: placement::home(&job, one).unwrap_or_default().to_owned(),
    };
    framework.job_tasks = job.tasks.iter().map(state).collect();
    (framework.job_is_spread, framework.job_undone) = (!job.on_one_node, job.undone);
}

/// The tasks of a stored job that have data on a node: their IDs, that node, and whether the volumes are anonymous.
pub(crate) fn homes(stored: &[u8]) -> Vec<(String, String, bool)> {
    let job = description::decode(stored).map(|(_, job)| job).unwrap_or_default();
    let with_home = |one: &v1::JobTask| {
        Some((
            task_updates::name(one).to_owned(),
            placement::home(&job, one)?.to_owned(),
            one.has_own_volumes,
        ))
    };
    job.tasks.iter().filter_map(with_home).collect()
}

/// Acts for all frameworks that have a job and are away, until the allocator stops.
pub(crate) async fn keep(driver: Driver, directory: Directory, rights: Arc<Settings>) {
    // They end with this function.
    let mut controllers = JoinSet::new();
    while let Ok(away) = driver.peek(|machine, now| away(machine.state(), now)).await {
        for (id, info) in away {
            match Session::open(&driver, &directory, &rights, id, &info).await {
                Ok(session) => drop(controllers.spawn(session.run())),
                // Whoever has changed it tells when they have left.
                Err(error) if error.is_superseded() => {}
                Err(error) => warn!(framework = %id, "cannot start its tasks: {error}"),
            }
        }
        while controllers.try_join_next().is_some() {}
        let _ = timeout(POLL_INTERVAL, driver.job_left().notified()).await;
    }
}

fn away(state: &State, now: Time) -> Vec<(FrameworkId, FrameworkInfo)> {
    let away = state.frameworks.values().filter(|framework| {
        let has_left = framework.gone_since.is_some_and(|since| {
            now.since(since) >= LEFT_FOR || description::starts_at_once(&framework.info.job)
        });
        !framework.connected && has_left && !framework.info.job.is_empty()
    });
    away.take(MAX_FOUND).map(|framework| (framework.id, framework.info.clone())).collect()
}
