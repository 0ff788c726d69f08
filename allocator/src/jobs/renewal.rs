//! A job that takes the place of an earlier one: which of its tasks go on, and which start again.

use super::news::name;
use crate::convert::{Wrong, wrong};
use headroom_proto::v1::{CompareJobResponse, Job, JobTask, JobTaskEnd};
use std::collections::{BTreeMap, BTreeSet};

/// The job to store. What an allocator sets, nobody else does. `running`: the tasks that run now.
pub(super) fn renew(
    before: Option<Job>,
    job: Job,
    running: &BTreeSet<String>,
) -> Result<Job, Wrong> {
    let (is_same, again) = (job.tasks.is_empty(), job.again.clone());
    let mut job = if is_same { before.clone().unwrap_or_default() } else { job };
    if job.tasks.is_empty() {
        return Err(wrong("framework.job.tasks", "names none"));
    }
    // An array has thousands of tasks.
    let known: BTreeSet<_> = job.tasks.iter().map(name).collect();
    if let Some(stray) = again.iter().find(|again| !known.contains(again.as_str())) {
        return Err(wrong("framework.job.again", format_args!("the job has no task {stray:?}")));
    }
    let again: BTreeSet<_> = again.iter().map(String::as_str).collect();
    let tasks_before = before.iter().flat_map(|before| &before.tasks);
    let former: BTreeMap<_, _> = tasks_before.clone().map(|one| (name(one), one)).collect();
    let serving = tasks_before.filter(|one| running.contains(name(one)));
    let serving: BTreeSet<_> = serving.map(|one| &one.service).collect();
    for one in &mut job.tasks {
        let former = former.get(name(one)).copied();
        if !is_same {
            inherit(one, former, serving.contains(&one.service));
        }
        let starts_again = again.contains(name(one));
        begin(one, former, starts_again, !is_same || starts_again);
    }
    if let Some(before) = before.as_ref().filter(|_| !is_same) {
        keep_places(&mut job, before);
    }
    job.counted_handles = before.map(|before| before.counted_handles).unwrap_or_default();
    job.again.clear();
    job.undone.clear();
    Ok(job)
}

fn is_changed(former: &JobTask, one: &JobTask) -> bool {
    (&former.task, &former.wanted, &former.hostnames) != (&one.task, &one.wanted, &one.hostnames)
}

/// Those that have ended begin anew if somebody runs the job, or names them. The core may still tell their last end,
/// which must not count for the next one.
fn begin(one: &mut JobTask, former: Option<&JobTask>, starts_again: bool, begins_anew: bool) {
    one.outdated = former.is_some_and(|former| match former.end() {
        JobTaskEnd::Unspecified => former.outdated || starts_again || is_changed(former, one),
        _ => begins_anew,
    });
    if let Some(earlier) = one.former.as_mut().filter(|_| starts_again) {
        earlier.outdated = true;
    }
    if begins_anew {
        (one.failures, one.end) = (0, JobTaskEnd::Unspecified.into());
    }
}

/// Takes over what the allocator has learnt of a task. `serves`: its service runs, so a way back is worth something.
fn inherit(one: &mut JobTask, former: Option<&JobTask>, serves: bool) {
    (one.former, one.learnt_cpus, one.learnt_memory_mib) = (None, None, None);
    let Some(former) = former else { return };
    one.memory_mib = former.memory_mib;
    (one.learnt_cpus, one.learnt_memory_mib) = (former.learnt_cpus, former.learnt_memory_mib);
    let is_planned = (&former.schedule, &former.time_zone) == (&one.schedule, &one.time_zone);
    one.next_ms = former.next_ms.filter(|next_ms| is_planned || *next_ms == 0);
    let is_changed = is_changed(former, one);
    one.former = match &former.former {
        _ if one.well_within_ms.is_none() => None,
        // The last change has not proved itself, so the way back leads further.
        Some(proven) => {
            let outdated = proven.outdated || !former.outdated;
            Some(Box::new(JobTask { outdated, ..JobTask::clone(proven) }))
        }
        None if is_changed && serves && former.end() == JobTaskEnd::Unspecified => {
            Some(Box::new(former.clone()))
        }
        None => None,
    };
}

/// Data stays where it is, also when a job goes from one node to several.
fn keep_places(job: &mut Job, before: &Job) {
    let data = job.tasks.iter().filter(|one| !one.data.is_empty());
    let home = |one: &JobTask| {
        let former = before.tasks.iter().find(|former| name(former) == name(one));
        let of_former = former.and_then(|former| super::places::home(before, former));
        let home = before.homes.get(&one.data).map(String::as_str).or(of_former);
        let home = home.or_else(|| job.homes.get(&one.data).map(String::as_str))?;
        Some((one.data.clone(), home.to_owned()))
    };
    job.homes = data.filter_map(home).collect();
    job.hostname = if job.on_one_node { before.hostname.clone() } else { String::new() };
    if let (Some(gang), Some(before)) = (&mut job.gang, &before.gang) {
        gang.is_launched = before.is_launched;
    }
}

/// What becomes of the tasks if `job` takes the place of `before`.
pub(super) fn compare(before: &Job, job: &Job) -> CompareJobResponse {
    let mut former: BTreeMap<_, _> = before.tasks.iter().map(|one| (name(one), one)).collect();
    let mut changes = CompareJobResponse::default();
    for one in &job.tasks {
        let former = former.remove(name(one)).filter(|it| it.end() == JobTaskEnd::Unspecified);
        match former {
            None => changes.starting.push(name(one).to_owned()),
            Some(former) if former.outdated || is_changed(former, one) => {
                changes.replaced.push(name(one).to_owned());
            }
            Some(_) => {}
        }
    }
    changes.ending = former.into_keys().map(str::to_owned).collect();
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::TaskInfo;

    fn task(id: &str, name: &str) -> JobTask {
        let task = TaskInfo { task_id: id.into(), name: name.into(), ..TaskInfo::default() };
        JobTask { task: Some(task), ..JobTask::default() }
    }

    fn renew(before: Option<Job>, job: Job) -> Result<Job, Wrong> {
        super::renew(before, job, &BTreeSet::from(["a".to_owned()]))
    }

    #[test]
    fn the_way_back_leads_to_the_last_description_that_worked() {
        let job = |version| {
            let one = JobTask { well_within_ms: Some(1), ..task("a", version) };
            Job { tasks: vec![one], ..Job::default() }
        };
        let way_back = |job: &Job| {
            let former = job.tasks[0].former.clone()?;
            Some((former.task?.name, former.outdated))
        };
        assert_eq!(way_back(&renew(Some(job("1")), job("1")).expect("a job")), None);
        let mut second = renew(Some(job("1")), job("2")).expect("a job");
        assert_eq!(way_back(&second), Some(("1".into(), false)));
        second.tasks[0].outdated = false;
        let third = renew(Some(second), job("3")).expect("a job");
        assert_eq!(way_back(&third), Some(("1".into(), true)), "2 runs, and has proved nothing");
        let broken = super::renew(Some(job("1")), job("2"), &BTreeSet::new()).expect("a job");
        assert_eq!(way_back(&broken), None, "1 did not run either");
    }

    fn outdated(job: &Job) -> Vec<bool> {
        job.tasks.iter().map(|one| one.outdated).collect()
    }

    #[test]
    fn only_what_changed_starts_again() {
        let over = JobTask { end: JobTaskEnd::Failed.into(), failures: 3, ..task("c", "") };
        let before = Job { tasks: vec![task("a", ""), task("b", ""), over], ..Job::default() };
        let next = Job {
            tasks: vec![task("a", ""), task("b", "new"), task("c", "new"), task("d", "")],
            ..Job::default()
        };
        let renewed = renew(Some(before.clone()), next).expect("a job");
        assert_eq!(outdated(&renewed), [false, true, true, false]);
        assert_eq!(
            (renewed.tasks[2].end(), renewed.tasks[2].failures),
            (JobTaskEnd::Unspecified, 0)
        );

        let restart = |name: &str| Job { again: vec![name.into()], ..Job::default() };
        let renewed = renew(Some(before.clone()), restart("a")).expect("a job");
        assert_eq!(outdated(&renewed), [true, false, false]);
        assert_eq!(renewed.tasks[2].end(), JobTaskEnd::Failed, "it stays ended");
        assert!(renew(Some(before), restart("x")).is_err());
        assert!(renew(None, Job::default()).is_err());
    }
}
