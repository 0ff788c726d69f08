//! `Why`: the reason why something waits, as far as the caller may see it.

use headroom_allocator_core::{
    explain::{Visibility, Why},
    machine::State,
};
use headroom_allocator_service::{
    access::rights::{Rights, visibility::ViewScope},
    driver::{CallError, Driver},
};
use headroom_jobs::{
    context::Now,
    engine::{Engine, Explanation, ResolveError, Selected, Viewer},
};
use headroom_proto::{jobs::job_name, v1};
use headroom_types::{ids::FrameworkId, time::Time};
use tokio::task::spawn_blocking;
use tonic::Status;

pub(super) async fn why(
    driver: &Driver,
    rights: &Rights,
    subject: String,
) -> Result<v1::WhyAnswer, Status> {
    let (viewer, named) = (rights.viewer(""), subject.clone());
    let of_job = driver.query_jobs(move |state, jobs, now| {
        let selected = select(&jobs.engine, &viewer, &named)?;
        Ok(selected.and_then(|it| of_job(state, &jobs.engine, now, (&viewer, &named), it)))
    });
    let (of_job, file_hints) = of_job.await?.map_err(crate::job_errors::unresolved)?.unzip();
    let is_job = of_job.is_some();
    let why = match of_job {
        None => of_core(driver, rights, subject.clone(), None).await?,
        Some(OfJob { explanation: Explanation::Own(why), .. }) => Some(why),
        Some(OfJob { framework, explanation: Explanation::Core(name) }) => {
            of_core(driver, rights, name, framework).await?
        }
        Some(OfJob { framework, explanation: Explanation::Behind { task_id, first } }) => {
            let why = of_core(driver, rights, first, framework).await?.unwrap_or_default();
            Some(Why {
                summary: format!("{task_id} waits behind other tasks of its job; {}", why.summary),
                waiting: true,
                ..why
            })
        }
    };
    let mut why = why.ok_or_else(|| {
        Status::not_found(format!("no task, framework or node is called {subject:?}"))
    })?;
    if is_job
        && why.waiting
        && !why.impossible
        && let Some(reason) = driver.why_read_only()
    {
        why =
            Why { summary: format!("{subject} waits: {reason}"), waiting: true, ..Why::default() };
    }
    why.hints.extend(file_hints.unwrap_or_default());
    if !rights.see_others() {
        why.hide_other_frameworks();
    }
    let agents = why.agents.into_iter().map(|(agent, hostname, reason)| v1::WhyAgent {
        agent_id: agent.to_string(),
        hostname,
        reason,
    });
    let Why { summary, hints, waiting, impossible, .. } = why;
    Ok(v1::WhyAnswer { summary, agents: agents.collect(), hints, waiting, impossible })
}

struct OfJob {
    framework: Option<FrameworkId>,
    explanation: Explanation,
}

/// The job or task that the subject names, also by its framework's ID or name, and also if it is another user's.
fn select(
    engine: &Engine,
    viewer: &Viewer,
    subject: &str,
) -> Result<Option<Selected>, ResolveError> {
    let by_id = subject.parse().ok().and_then(|id| engine.of_framework(id));
    if let Some(job) = by_id.filter(|job| viewer.sees(job.summary())) {
        return Ok(Some(Selected { number: job.number(), task_id: None }));
    }
    let by_name = |name: &str| match engine.resolve(viewer, name) {
        Err(ResolveError::OfOther { name, owner }) => {
            Ok(engine.resolve(viewer, &format!("{owner}/{name}")).ok())
        }
        Err(error @ ResolveError::Ambiguous { .. }) => Err(error),
        found => Ok(found.ok()),
    };
    match (by_name(subject)?, job_name(subject)) {
        (None, Some(name)) => by_name(name),
        (selected, _) => Ok(selected),
    }
}

/// What the engine says of a job or task. Nodes and other frameworks' tasks come before a finished job of their name.
/// The hints are on its files.
fn of_job(
    state: &State,
    engine: &Engine,
    now: Now,
    (viewer, subject): (&Viewer, &str),
    selected: Selected,
) -> Option<(OfJob, Vec<String>)> {
    let job = engine.job(selected.number)?;
    let is_other = || {
        state.agents.iter().any(|agent| agent.node.hostname == subject)
            || state.frameworks.values().any(|it| {
                it.info.name == subject
                    || it.tasks.contains_key(subject)
                    || state.seats.wanted_by(it).any(|wants| wants.get(subject).is_some())
            })
    };
    if job.is_finished() && is_other() {
        return None;
    }
    let hints = if viewer.sees_all_of(job) { engine.file_hints(&selected) } else { Vec::new() };
    let explanation = engine.why(now, state, &selected).or_else(|| {
        // A job can have the name of its task, which runs on when the client that launched it has disconnected.
        let launched = job.task(subject).filter(|task| task.launch.is_some()).map(|task| task.id);
        let task_id = selected.task_id.or(launched);
        Some(Explanation::Core(task_id.or_else(|| Some(job.framework?.to_string()))?))
    });
    Some((OfJob { framework: job.framework, explanation: explanation? }, hints))
}

/// With `framework`, the subject is a task of that one.
async fn of_core(
    driver: &Driver,
    rights: &Rights,
    subject: String,
    framework: Option<FrameworkId>,
) -> Result<Option<Why>, Status> {
    let explain = move |state: &State, now: Time, scope: &ViewScope| {
        let shown = |id| match (
            scope.is_whole(id),
            scope.lists(id) && framework.is_none_or(|own| own == id),
        ) {
            (true, true) => Visibility::Whole,
            (false, true) => Visibility::Listed,
            (_, false) => Visibility::Hidden,
        };
        state.why_for(now, &subject, &shown)
    };
    if rights.are_all() {
        return Ok(driver
            .query(move |machine, now| explain(machine.state(), now, &ViewScope::All))
            .await?);
    }
    // Looking users up may be slow.
    let (view, principal) = (driver.view().await?, rights.principal.clone());
    let explained = spawn_blocking(move || {
        explain(&view.state, view.now, &ViewScope::of(&principal, &view.state))
    });
    Ok(explained.await.map_err(|_| CallError::Stopped)?)
}
