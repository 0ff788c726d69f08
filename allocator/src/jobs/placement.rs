//! The places that the tasks of a job need, and how they share an offer.

use headroom_client::{take, take_out, with_resources};
use headroom_jobs::sizing::GROWTH;
use headroom_proto::v1::{Job, JobTask, JobTaskEnd, Offer, Resources, TaskInfo, Wanted};

/// Above 1 TiB, more memory is not what it lacks.
const MOST_MEMORY_MIB: f64 = 1_048_576.0;

/// A place for each of these tasks.
pub(super) fn of(job: &Job, tasks: impl Iterator<Item = usize>) -> Vec<Wanted> {
    tasks.map(|at| job.tasks.get(at).and_then(wanted).unwrap_or_default()).collect()
}

/// What a task needs by now.
pub(super) fn wanted(one: &JobTask) -> Option<Wanted> {
    let (mut wanted, task) = (one.wanted.clone()?, one.task.as_ref()?);
    let resources = wanted.resources.get_or_insert_default();
    let within = |learned: f64, limit: Option<f64>| learned.min(limit.unwrap_or(learned));
    if let Some(cpus) = one.learnt_cpus.filter(|_| one.cpus_follow_use) {
        resources.cpus = within(cpus, task.limit_cpus);
    }
    if let Some(mib) = one.learnt_memory_mib.filter(|_| one.memory_follows_use) {
        resources.memory_mib = within(mib, task.limit_memory_mib);
    }
    resources.memory_mib = resources.memory_mib.max(one.memory_mib.unwrap_or_default());
    Some(wanted)
}

/// The only node where a task can run, because its data is there.
pub(super) fn home<'a>(job: &'a Job, one: &JobTask) -> Option<&'a str> {
    let home = if job.stays { Some(&job.hostname) } else { job.homes.get(&one.data) };
    home.map(String::as_str).filter(|home| !home.is_empty())
}

/// Has tasks with anonymous volumes wait for their node, as those with named volumes do.
pub(super) fn tie_to_volumes(job: &mut Job) {
    for one in job.tasks.iter_mut().filter(|one| one.has_own_volumes) {
        if job.on_one_node {
            job.stays = true;
        } else if one.data.is_empty() {
            one.data = one.task.as_ref().map(|task| task.task_id.clone()).unwrap_or_default();
        }
    }
}

/// Gives a task more memory from its next start on, because it was ended for that. A limit that somebody chose
/// stays.
pub(super) fn grow(one: &mut JobTask) {
    let is_limited = one.task.as_ref().is_some_and(|task| task.limit_memory_mib.is_some());
    let had = wanted(one).and_then(|wanted| wanted.resources).map(|resources| resources.memory_mib);
    if let Some(had) = had.filter(|had| !is_limited && *had < MOST_MEMORY_MIB) {
        one.memory_mib = Some((had * GROWTH).min(MOST_MEMORY_MIB));
    }
}

/// One place for all tasks that may start.
pub(super) fn sum(job: &Job, name: &str) -> Wanted {
    let mut amounts = Resources::default().amounts();
    let mut sum = Wanted { name: name.to_owned(), ..Wanted::default() };
    let starts = job.tasks.iter().filter(|one| one.end() == JobTaskEnd::Unspecified);
    for wanted in starts.filter_map(wanted) {
        let more = wanted.resources.unwrap_or_default().amounts();
        amounts.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
        sum.ports += wanted.ports;
    }
    sum.resources = Some(Resources::of(amounts));
    sum
}

/// The task with resources that it takes out of the offer. `None`: it does not fit.
pub(super) fn launch(one: &JobTask, offer: &mut Offer) -> Option<TaskInfo> {
    let wanted = wanted(one)?;
    let taken = take(&wanted.resources.unwrap_or_default(), wanted.ports, offer)?;
    take_out(offer, &taken);
    Some(with_resources(one.task.clone()?, taken))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_grows_until_somebody_s_limit() {
        let resources = Some(Resources { memory_mib: 100.0, ..Resources::default() });
        let asked = Some(Wanted { resources, ..Wanted::default() });
        let mut one =
            JobTask { task: Some(TaskInfo::default()), wanted: asked, ..JobTask::default() };
        let memory =
            |one: &JobTask| wanted(one).expect("a place").resources.expect("sizes").memory_mib;
        grow(&mut one);
        grow(&mut one);
        assert_eq!(memory(&one), 400.0);
        one.task = Some(TaskInfo { limit_memory_mib: Some(400.0), ..TaskInfo::default() });
        grow(&mut one);
        assert_eq!(memory(&one), 400.0);
        one.memory_mib = None;
        assert_eq!(memory(&one), 100.0, "what was asked is kept");
    }
}
