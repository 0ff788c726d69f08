//! Why a job waits, where the core can't know: for other jobs, for the node with its data, or for a dependency.

use super::{description, placement, task_updates};
use headroom_allocator_core::{frameworks::Framework, machine::State, tasks::TaskState};
use headroom_proto::v1::{After, EarlierJob, Job, JobTask, JobTaskEnd, Milestone};

/// The jobs that `subject` names, or one of whose tasks it names. Of the latter, only that task is left.
pub(crate) fn named<'a>(
    state: &'a State,
    subject: &'a str,
) -> impl Iterator<Item = (&'a Framework, Job)> {
    state.frameworks.values().filter_map(move |framework| {
        let (_, mut job) = description::decode(&framework.info.job).ok()?;
        if framework.info.name != subject && framework.id.to_string() != subject {
            job.tasks.retain(|one| task_updates::name(one) == subject);
        }
        (!job.tasks.is_empty()).then_some((framework, job))
    })
}

/// The reason, and what to do, for a job of [`named`].
pub(crate) fn why(
    state: &State,
    subject: &str,
    framework: &Framework,
    job: &Job,
) -> Option<(String, Vec<String>)> {
    for_pause(subject, job)
        .or_else(|| for_others(subject, &job.earlier))
        .or_else(|| for_home(state, framework, job))
        .or_else(|| for_dependency(state, framework, job))
}

/// Whether a task of the job is to start, and has no place.
pub(crate) fn waits(framework: &Framework, job: &Job) -> bool {
    job.tasks.iter().any(|one| {
        one.end() == JobTaskEnd::Unspecified
            && !framework.tasks.contains_key(task_updates::name(one))
    })
}

fn for_others(subject: &str, jobs: &[EarlierJob]) -> Option<(String, Vec<String>)> {
    let hint = |EarlierJob { name, .. }: &EarlierJob| {
        format!(
            "`headroom inspect {name}` shows its state; `headroom job restart {name} --failed` repeats failures"
        )
    };
    let condition = |one: &EarlierJob| {
        let event = match one {
            EarlierJob { any_result: false, .. } => "succeeded",
            EarlierJob { or_started: true, .. } => "started",
            EarlierJob { except_success: true, .. } => "failed",
            _ => "finished",
        };
        format!("{} has {event}", one.name)
    };
    let conditions: Vec<_> = jobs.iter().map(condition).collect();
    let summary = format!("{subject} starts once {}", conditions.join(" and "));
    (!jobs.is_empty()).then(|| (summary, jobs.iter().map(hint).collect()))
}

fn for_pause(subject: &str, job: &Job) -> Option<(String, Vec<String>)> {
    let hint = "`headroom job resume` lets it start".to_owned();
    job.is_paused.then(|| (format!("{subject} is paused"), vec![hint]))
}

/// The reason of a task that the core lists as waiting, if only its job knows that.
pub(crate) fn of_waiting(framework: &Framework, task_id: &str) -> Option<String> {
    let (_, job) = description::decode(&framework.info.job).ok()?;
    for_pause(task_id, &job)
        .or_else(|| for_others(task_id, &job.earlier))
        .map(|(summary, _)| summary)
}

fn for_home(state: &State, framework: &Framework, job: &Job) -> Option<(String, Vec<String>)> {
    job.tasks.iter().find_map(|one| {
        let (name, home) = (task_updates::name(one), placement::home(job, one)?);
        let waits = one.end() == JobTaskEnd::Unspecified && !framework.tasks.contains_key(name);
        let mut agents = state.agents.iter();
        let is_there = agents.any(|agent| agent.node.hostname == home && agent.takes_work());
        let hint = format!(
            "bring {home} back; or stop the job, and run it without that data: `headroom job run --node NODE`"
        );
        let summary = format!("{name} waits for the node {home}, which has its data");
        (waits && !is_there).then(|| (summary, vec![hint]))
    })
}

/// A task asks for a place only when its dependencies are met. For those that ask, the core knows the reason.
fn for_dependency(
    state: &State,
    framework: &Framework,
    job: &Job,
) -> Option<(String, Vec<String>)> {
    let asks = |name: &str| state.seats.wanted_by(framework).any(|wants| wants.get(name).is_some());
    if asks(&framework.info.name) || job.tasks.iter().any(|one| asks(task_updates::name(one))) {
        return None;
    }
    let (_, whole) = description::decode(&framework.info.job).ok()?;
    let has_place = |one: &JobTask| framework.tasks.contains_key(task_updates::name(one));
    let is_met = |after: &&After| {
        let needed = whole.tasks.iter().find(|one| task_updates::name(one) == after.task_id);
        let launch =
            framework.tasks.get(&after.task_id).and_then(|it| state.tasks.by_handle.get(it));
        let runs = launch.is_some_and(|task| task.state == TaskState::Running);
        needed.is_none_or(|needed| needed.end() == JobTaskEnd::Succeeded)
            || runs && matches!(after.milestone(), Milestone::Unspecified | Milestone::Started)
    };
    let mut waiting =
        job.tasks.iter().filter(|one| one.end() == JobTaskEnd::Unspecified && !has_place(one));
    waiting.find_map(|one| {
        let unmet = one.after.iter().filter(|after| !is_met(after)).map(|after| {
            let condition = match after.milestone() {
                Milestone::Healthy => "is healthy",
                Milestone::Succeeded => "has exited with code 0",
                Milestone::Unspecified | Milestone::Started => "runs",
            };
            format!("{} {condition}", after.task_id)
        });
        let unmet = unmet.reduce(|all, next| format!("{all} and {next}"))?;
        let hint = "`headroom job status` and `headroom job logs` show how far that is".to_owned();
        Some((format!("{} waits until {unmet}", task_updates::name(one)), vec![hint]))
    })
}
