//! A job that takes the place of an earlier one: which of its tasks go on, and which start again.

use super::{
    placement,
    task_updates::{docker, docker_mut, name},
};
use crate::convert::{Wrong, at_most, wrong};
use headroom_proto::v1::{CompareJobResponse, Job, JobTask, JobTaskEnd};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of tasks that partial updates may add up to.
const MAX_KEPT_TASKS: usize = 100;

/// The job to store. What an allocator sets, nobody else does. `running`: the tasks that run now.
pub(super) fn renew(
    before: Option<Job>,
    job: Job,
    running: &BTreeSet<String>,
) -> Result<Job, Wrong> {
    let (is_same, again) = (job.tasks.is_empty(), job.again.clone());
    // A client that stays may launch the tasks itself.
    let stays_unlaunched = is_same || job.starts_at_once;
    let mut job = if is_same { before.clone().unwrap_or_default() } else { job };
    check_has_tasks(&job, &again)?;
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
        one.never_launched =
            stays_unlaunched && former.map_or(before.is_none(), |it| it.never_launched);
        one.outdated &= !one.never_launched;
    }
    if let Some(before) = before.as_ref().filter(|_| !is_same) {
        keep_other_services(&mut job, before)?;
        placement::tie_to_volumes(&mut job);
        keep_places(&mut job, before)?;
    }
    job.keeps_other_services = false;
    job.is_paused = before.as_ref().map_or(job.is_paused, |before| before.is_paused);
    job.counted_handles = before.map(|before| before.counted_handles).unwrap_or_default();
    job.again.clear();
    job.undone.clear();
    Ok(job)
}

fn check_has_tasks(job: &Job, task_ids: &[String]) -> Result<(), Wrong> {
    if job.tasks.is_empty() {
        return Err(wrong("framework.job.tasks", "names none"));
    }
    // An array has thousands of tasks.
    let known: BTreeSet<_> = job.tasks.iter().map(name).collect();
    match task_ids.iter().find(|id| !known.contains(id.as_str())) {
        Some(stray) => {
            Err(wrong("framework.job.again", format_args!("the job has no task {stray:?}")))
        }
        None => Ok(()),
    }
}

/// Another image of the same name is a change. When an image is pulled is none.
fn is_changed(former: &JobTask, one: &JobTask) -> bool {
    let mut comparable = JobTask { task: one.task.clone(), ..JobTask::default() };
    if let (Some(new), Some(old)) = (docker_mut(&mut comparable), docker(former)) {
        (new.force_pull, new.never_pull) = (old.force_pull, old.never_pull);
        if new.image_id.is_empty() {
            new.image_id.clone_from(&old.image_id);
        }
    }
    (&former.task, &former.wanted, &former.hostnames)
        != (&comparable.task, &one.wanted, &one.hostnames)
}

/// The tasks of `before` that `job` leaves as they are.
fn other_services<'a>(job: &Job, before: &'a Job) -> Vec<&'a JobTask> {
    let is_named = |former: &JobTask| {
        job.tasks.iter().any(|one| one.service == former.service || name(one) == name(former))
    };
    before.tasks.iter().filter(|former| job.keeps_other_services && !is_named(former)).collect()
}

fn keep_other_services(job: &mut Job, before: &Job) -> Result<(), Wrong> {
    let others = other_services(job, before);
    if others.is_empty() {
        return Ok(());
    }
    at_most("framework.job.tasks", job.tasks.len() + others.len(), MAX_KEPT_TASKS)?;
    if job.on_one_node != before.on_one_node {
        return Err(wrong("framework.job.on_one_node", "can't change for some services only"));
    }
    job.stays |= before.stays;
    job.tasks.extend(others.into_iter().cloned());
    Ok(())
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
        one.recent_failures = None;
    }
}

/// Takes over what the allocator has learnt of a task. `serves`: its service runs, so a way back is worth something.
fn inherit(one: &mut JobTask, former: Option<&JobTask>, serves: bool) {
    (one.former, one.learnt_cpus, one.learnt_memory_mib) = (None, None, None);
    one.min_handle = former.map_or(0, |former| former.min_handle);
    let Some(former) = former else { return };
    one.memory_mib = former.memory_mib;
    (one.learnt_cpus, one.learnt_memory_mib) = (former.learnt_cpus, former.learnt_memory_mib);
    let is_planned = (&former.schedule, &former.time_zone) == (&one.schedule, &one.time_zone);
    one.next_ms = former.next_ms.filter(|next_ms| is_planned || *next_ms == 0);
    one.has_own_volumes |= former.has_own_volumes;
    one.used_volumes.clone_from(&former.used_volumes);
    let is_changed = is_changed(former, one);
    if let (Some(new), Some(old), false) = (docker_mut(one), docker(former), is_changed) {
        new.image_id.clone_from(&old.image_id);
    }
    // The description of an earlier release would start on new, empty volumes.
    let loses_volumes =
        one.has_own_volumes && docker(former).is_some_and(|old| old.instance.is_none());
    one.former = match &former.former {
        _ if one.well_within_ms.is_none() || loses_volumes => None,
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
fn keep_places(job: &mut Job, before: &Job) -> Result<(), Wrong> {
    let data = job.tasks.iter().filter(|one| !one.data.is_empty());
    let home = |one: &JobTask| {
        let former = before.tasks.iter().find(|former| name(former) == name(one));
        let of_former = former.and_then(|former| placement::home(before, former));
        let home = before.homes.get(&one.data).map(String::as_str).or(of_former);
        let home = home.or_else(|| job.homes.get(&one.data).map(String::as_str))?;
        Some((one.data.clone(), home.to_owned()))
    };
    job.homes = data.filter_map(home).collect();
    match (job.on_one_node, before.hostname.as_str()) {
        (false, _) => job.hostname.clear(),
        (true, "") => {}
        (true, current) if ["", current].contains(&job.hostname.as_str()) => {
            current.clone_into(&mut job.hostname)
        }
        (true, current) => {
            let problem = format_args!("the job is on {current}; stop it to move it");
            return Err(wrong("framework.job.hostname", problem));
        }
    }
    if let (Some(gang), Some(before)) = (&mut job.gang, &before.gang) {
        gang.is_launched = before.is_launched;
    }
    Ok(())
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
    other_services(job, before).into_iter().for_each(|kept| _ = former.remove(name(kept)));
    changes.ending = former.into_keys().map(str::to_owned).collect();
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{Container, DockerContainer, TaskInfo, container::Kind};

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
    fn another_image_of_the_same_name_is_a_change() {
        let job = |image_id: &str, force_pull| {
            let docker =
                DockerContainer { image_id: image_id.into(), force_pull, ..Default::default() };
            let mut one = task("a", "");
            one.task.get_or_insert_default().container =
                Some(Container { kind: Some(Kind::Docker(docker)) });
            Job { tasks: vec![one], ..Job::default() }
        };
        for (image_id, force_pull, expected) in
            [("1", true, (false, "1")), ("", false, (false, "1")), ("2", false, (true, "2"))]
        {
            let renewed = renew(Some(job("1", false)), job(image_id, force_pull)).expect("a job");
            let one = &renewed.tasks[0];
            assert_eq!(
                (one.outdated, docker(one).expect("a container").image_id.as_str()),
                expected
            );
        }
    }

    #[test]
    fn a_partial_update_keeps_other_services_and_anonymous_volumes_keep_their_node() {
        let service = |id: &str| JobTask { service: id[..1].into(), ..task(id, "") };
        let done = JobTask { end: JobTaskEnd::Succeeded.into(), ..service("b1") };
        let tasks = vec![JobTask { has_own_volumes: true, ..service("a1") }, service("a2"), done];
        let on = |hostname: &str, tasks| Job {
            tasks,
            on_one_node: true,
            hostname: hostname.into(),
            ..Job::default()
        };
        let before = on("n1", tasks);
        let partial = Job { keeps_other_services: true, ..on("", vec![service("a1")]) };
        assert_eq!(compare(&before, &partial).ending, ["a2"]);
        let renewed = renew(Some(before.clone()), partial).expect("a job");
        assert_eq!(renewed.tasks, [before.tasks[0].clone(), before.tasks[2].clone()]);
        assert_eq!((renewed.stays, renewed.hostname.as_str()), (true, "n1"));
        assert!(renew(Some(before), on("n2", vec![service("a1")])).is_err());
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
