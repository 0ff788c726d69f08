//! Why a job waits, where the core can't know: for other jobs, or for the node with its data.

use super::{description, earlier, news, places};
use headroom_core::{frameworks::Framework, machine::State};
use headroom_proto::v1::{EarlierJob, Job, JobTaskEnd};

/// The jobs that `subject` names, or one of whose tasks it names. Of the latter, only that task is left.
pub(crate) fn named<'a>(
    state: &'a State,
    subject: &'a str,
) -> impl Iterator<Item = (&'a Framework, Job)> {
    state.frameworks.values().filter_map(move |framework| {
        let (_, mut job) = description::decode(&framework.info.job).ok()?;
        if framework.info.name != subject && framework.id.to_string() != subject {
            job.tasks.retain(|one| news::name(one) == subject);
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
    for_others(state, subject, &job.earlier).or_else(|| for_home(state, framework, job))
}

/// Whether a task of the job is to start, and has no place.
pub(crate) fn waits(framework: &Framework, job: &Job) -> bool {
    job.tasks.iter().any(|one| {
        one.end() == JobTaskEnd::Unspecified && !framework.tasks.contains_key(news::name(one))
    })
}

fn for_others(state: &State, subject: &str, jobs: &[EarlierJob]) -> Option<(String, Vec<String>)> {
    let hint = |one: &EarlierJob| match earlier::has_failed(state, &one.framework_id) {
        true => format!("a part of it has failed: `headroom job restart {} --failed`", one.name),
        false => format!("`headroom job status {}` shows how far that is", one.name),
    };
    let names: Vec<_> = jobs.iter().map(|one| one.name.as_str()).collect();
    let summary = format!("{subject} starts once {} has ended well", names.join(" and "));
    (!jobs.is_empty()).then(|| (summary, jobs.iter().map(hint).collect()))
}

fn for_home(state: &State, framework: &Framework, job: &Job) -> Option<(String, Vec<String>)> {
    job.tasks.iter().find_map(|one| {
        let (name, home) = (news::name(one), places::home(job, one)?);
        let waits = one.end() == JobTaskEnd::Unspecified && !framework.tasks.contains_key(name);
        let mut agents = state.agents.iter();
        let is_there = agents.any(|agent| agent.node.hostname == home && agent.takes_work());
        let hint = format!(
            "bring {home} back; or `headroom gone {home}`, then stop the job and run it again without that data"
        );
        let summary = format!("{name} waits for the node {home}, which has its data");
        (waits && !is_there).then(|| (summary, vec![hint]))
    })
}
