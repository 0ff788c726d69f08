//! Finds the task that an operator refers to by its full name.

use headroom_allocator_core::{
    machine::State,
    tasks::{EndedTask, Task},
};
use headroom_allocator_service::{access::rights::owners::Owned, state::history::History};
use headroom_jobs::task::Phase;
use headroom_jobs::{engine::Engine, job::Job};
use headroom_types::ids::{AgentId, FrameworkId, TaskHandle};
use std::sync::Arc;
use tonic::Status;

/// Maximum number of frameworks to list in an error about an ambiguous name.
const MAX_NAMED: usize = 10;

/// A task that matches the name.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) handle: TaskHandle,
    pub(super) framework: FrameworkId,
    pub(super) agent: AgentId,
    pub(super) ended: bool,
    /// How it ended, if nobody has to acknowledge that any more.
    pub(super) outcome: Option<Arc<EndedTask>>,
    /// Set if a job's record has it.
    pub(super) owner: Option<Owned>,
}

impl Found {
    pub(super) fn of(task: &Task) -> Self {
        let Task { handle, framework, agent, state, .. } = *task;
        Self { handle, framework, agent, ended: state.is_terminal(), outcome: None, owner: None }
    }
}

fn owner(job: &Job) -> Option<Owned> {
    Some(Owned::of_job(job))
}

/// A finished attempt on a job's record, with the ID of its container. Without `handle`: the task's last.
pub(super) fn find_attempt(
    engine: &Engine,
    framework: FrameworkId,
    name: &str,
    handle: Option<TaskHandle>,
) -> Option<(Found, String)> {
    let job = engine.of_framework(framework)?;
    let mut launched =
        job.attempts.of_task(name).filter(|it| it.framework == framework && it.handle.is_some());
    let attempt = launched.rfind(|attempt| handle.is_none() || attempt.handle == handle)?;
    let found = Found {
        handle: attempt.handle?,
        framework,
        agent: attempt.agent?,
        ended: true,
        outcome: None,
        owner: owner(job),
    };
    Some((found, attempt.container_id.clone()))
}

/// The task of a job's framework: its active launch, or else its last attempt.
pub(super) fn find_in_job(
    state: &State,
    engine: &Engine,
    name: &str,
    framework: &str,
) -> Option<Found> {
    let framework = framework.parse().ok()?;
    let job = engine.of_framework(framework)?;
    let launch = job.task(name).and_then(|task| task.launch).map(|(handle, _)| handle);
    // A job that is cancelled may have finished before its launches have.
    let launch = launch.or_else(|| {
        job.launches
            .iter()
            .rfind(|(_, it)| job.is_finished() && it.task_id == name)
            .map(|(handle, _)| *handle)
    });
    match launch
        .and_then(|handle| state.tasks.by_handle.get(&handle))
        .filter(|task| task.framework == framework)
    {
        Some(task) => Some(Found { owner: owner(job), ..Found::of(task) }),
        None => find_attempt(engine, framework, name, None).map(|(found, _)| found),
    }
}

/// A new leader knows a job's running task only when its agent has connected. Until then it is neither absent nor over.
pub(crate) fn check_reported(
    state: &State,
    engine: &Engine,
    name: &str,
    framework: &str,
) -> Result<(), Status> {
    let job = framework.parse().ok().and_then(|framework| engine.of_framework(framework));
    let phase = job.and_then(|job| Some(&job.tasks.get(job.task(name)?.position?).phase));
    match phase {
        Some(Phase::Launched { handle, .. }) if state.tasks.by_handle.get(handle).is_none() => {
            Err(Status::unavailable(format!("the agent of task {name:?} has not connected yet")))
        }
        _ => Ok(()),
    }
}

/// Finds the task called `name`. `framework` is an ID, a name, or empty. Active tasks take
/// precedence over ended ones, of which the newest counts.
pub(super) fn find_task(
    state: &State,
    history: &History,
    name: &str,
    framework: &str,
) -> Result<Found, Status> {
    let active = match of_framework(state, name, framework) {
        Some(found) => vec![found],
        None => named(state, name, framework),
    };
    let (unacknowledged, active): (Vec<_>, Vec<_>) =
        active.into_iter().partition(|found| found.ended);
    if let [found] = active.as_slice() {
        return Ok(found.clone());
    }
    if !active.is_empty() {
        return Err(ambiguous(state, name, active.iter().map(|found| found.framework)));
    }
    let is_meant = |ended: &EndedTask| {
        let id = ended.task.framework;
        framework.is_empty()
            || id.to_string() == framework
            || ended.framework_name == framework
            || history.framework_name(id) == framework
    };
    // The history hears of an end only when the records before it are durable.
    let mut recent = state.tasks.ended.iter().rev().filter(|ended| &*ended.task.name == name);
    let newest = recent.find(|ended| is_meant(ended)).cloned();
    let newest = newest.or_else(|| history.outcomes().newest(name, is_meant));
    let newest = newest.map(|ended| Found {
        ended: true,
        outcome: Some(Arc::clone(&ended)),
        ..Found::of(&ended.task)
    });
    newest
        .or(unacknowledged.last().cloned())
        .ok_or_else(|| Status::not_found(format!("there is no task {name:?}{}", of(framework))))
}

/// A task of the framework with this ID. Who follows a task asks often, and there may be a million.
fn of_framework(state: &State, name: &str, framework: &str) -> Option<Found> {
    let framework = state.frameworks.get(&framework.parse().ok()?)?;
    Some(Found::of(state.tasks.by_handle.get(framework.tasks.get(name)?)?))
}

/// All tasks of this name, also those whose framework is gone; executors only if there is no task.
fn named(state: &State, name: &str, framework: &str) -> Vec<Found> {
    let meant = |task: &&Task| {
        let named = || state.frameworks.get(&task.framework).map(|fw| fw.info.name.as_str());
        &*task.name == name
            && (framework.is_empty()
                || task.framework.to_string() == framework
                || named() == Some(framework))
    };
    let all = state.tasks.by_handle.in_order().map(|task| &**task).filter(meant);
    let (executors, mut tasks): (Vec<_>, Vec<_>) = all.partition(|task| task.kind.is_executor());
    // While a service leaves a drained node, its name means its successor.
    let owned: Vec<_> =
        tasks.iter().filter(|task| !task.is_orphan).map(|task| task.framework).collect();
    tasks.retain(|task| !task.is_orphan || !owned.contains(&task.framework));
    let meant = if tasks.is_empty() { executors } else { tasks };
    meant.into_iter().map(Found::of).collect()
}

fn of(framework: &str) -> String {
    if framework.is_empty() { String::new() } else { format!(" in framework {framework:?}") }
}

/// Several frameworks have a task of this name.
pub(super) fn ambiguous(
    state: &State,
    name: &str,
    frameworks: impl Iterator<Item = FrameworkId>,
) -> Status {
    let mut frameworks: Vec<_> = frameworks.collect();
    frameworks.sort_unstable();
    frameworks.dedup();
    let more = frameworks.len().saturating_sub(MAX_NAMED);
    let named = frameworks.iter().take(MAX_NAMED).map(|id| {
        let name = state.frameworks.get(id).map_or("ended", |framework| &framework.info.name);
        format!("{id} ({name})")
    });
    let mut list = named.collect::<Vec<_>>().join(", ");
    if more > 0 {
        list.push_str(&format!(" and {more} more"));
    }
    Status::failed_precondition(format!(
        "several frameworks have a task {name:?}: {list}; specify the framework"
    ))
}
