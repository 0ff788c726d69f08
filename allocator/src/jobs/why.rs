//! Why a job waits, where the core can't know: for other jobs, or for the node with its data.

use super::{description, earlier, news, places};
use headroom_core::{frameworks::Framework, machine::State};
use headroom_proto::v1::{EarlierJob, Job, JobTaskEnd};

/// The reason, and what to do. `subject`: a job's framework, or one of its tasks.
pub(crate) fn why(state: &State, subject: &str) -> Option<(String, Vec<String>)> {
    state.frameworks.values().find_map(|framework| {
        let (_, mut job) = description::decode(&framework.info.job).ok()?;
        if framework.info.name != subject && framework.id.to_string() != subject {
            job.tasks.retain(|one| news::name(one) == subject);
        }
        if job.tasks.is_empty() {
            return None;
        }
        for_others(state, subject, &job.earlier).or_else(|| for_home(state, framework, &job))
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
