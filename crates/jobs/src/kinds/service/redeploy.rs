//! A specification that takes the place of a live job's: which tasks go on, and which start again.

use crate::{
    error::{JobError, at_most},
    job::Job,
    rollout::Rollout,
    spec::{Former, JobSpec, TaskSpec},
    task::{Stop, Tasks},
};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of [`TaskSpec`]s, also after partial updates.
pub const MAX_TASK_SPECS: usize = 100;

/// How a new specification is to be applied.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The IDs of tasks that start again although they have not changed.
    pub again: Vec<String>,
    /// The services that it does not name stay as they are.
    pub keeps_other_services: bool,
    /// Where the job, and the data of each name, is said to be.
    pub hostname: String,
    pub homes: BTreeMap<String, String>,
}

/// The IDs of the tasks that a change affects.
#[derive(Debug, Default)]
pub struct Comparison {
    pub starting: Vec<String>,
    pub replaced: Vec<String>,
    pub ending: Vec<String>,
}

fn image_id(job: &Job, position: usize) -> &str {
    let learned = job.tasks.get(position).learned.as_ref().map(|learned| learned.image_id.as_str());
    learned.filter(|id| !id.is_empty()).unwrap_or(&job.spec().task(position).service.image_id)
}

/// Another image of the same name is a change. When an image is pulled is none.
fn is_changed(job: &Job, position: usize, new: &TaskSpec) -> bool {
    let old = job.spec().task(position);
    (&old.fingerprint, old.request, old.ports, &old.role, &old.hostnames)
        != (&new.fingerprint, new.request, new.ports, &new.role, &new.hostnames)
        || !["", image_id(job, position)].contains(&new.service.image_id.as_str())
}

fn other_services<'a>(old: &'a JobSpec, new: &JobSpec, options: &Options) -> Vec<&'a TaskSpec> {
    let is_named = |old: &TaskSpec| {
        new.tasks.iter().any(|new| new.service.name == old.service.name || new.name == old.name)
    };
    old.tasks.iter().filter(|old| options.keeps_other_services && !is_named(old)).collect()
}

#[must_use]
pub fn compare(job: &Job, new: &JobSpec, options: &Options) -> Comparison {
    let mut changes = Comparison::default();
    for position in 0..new.count() {
        let id = new.task_id(position);
        match job.spec().position(&id).filter(|old| job.tasks.get(*old).outcome().is_none()) {
            None => changes.starting.push(id),
            Some(old)
                if job.tasks.get(old).is_outdated() || is_changed(job, old, new.task(position)) =>
            {
                changes.replaced.push(id)
            }
            Some(_) => {}
        }
    }
    let kept = other_services(job.spec(), new, options);
    let left = (0..job.tasks.count()).filter(|old| !kept.contains(&job.spec().task(*old)));
    changes.ending =
        left.map(|old| job.spec().task_id(old)).filter(|id| new.position(id).is_none()).collect();
    changes.ending.sort();
    changes
}

/// Adds the services that stay, and the ways back. Returns how many tasks were named.
pub(crate) fn prepare(job: &Job, new: &mut JobSpec, options: &Options) -> Result<usize, JobError> {
    let (old, named) = (job.spec(), new.count());
    let (current, asked) = (&job.header().hostname, &options.hostname);
    if new.on_one_node && !current.is_empty() && !asked.is_empty() && asked != current {
        return Err(JobError::Moves(current.clone()));
    }
    for one in &mut new.tasks {
        let Some(position) = old.position(&one.name).filter(|_| one.indices.is_none()) else {
            continue;
        };
        one.service.has_anonymous_volumes |= job.has_anonymous_volumes(position);
        one.former = way_back(job, position, one).map(|former| {
            Box::new(Former {
                is_replaced: former.is_replaced || options.again.contains(&one.name),
                ..former
            })
        });
    }
    let others = other_services(old, new, options);
    if !others.is_empty() {
        at_most("the job's tasks", new.tasks.len() + others.len(), MAX_TASK_SPECS)?;
        if new.on_one_node != old.on_one_node {
            return Err(JobError::PartlyOnOneNode);
        }
        new.stays |= old.stays;
        new.tasks.extend(others.into_iter().cloned());
    }
    Ok(named)
}

fn way_back(job: &Job, position: usize, new: &TaskSpec) -> Option<Former> {
    let (old, task) = (job.spec().task(position), job.tasks.get(position));
    // A specification that keeps no volumes would start on new, empty volumes.
    let loses_volumes = new.service.has_anonymous_volumes && !old.service.keeps_volumes;
    if new.service.healthy_within_ms.is_none() || loses_volumes || old.indices.is_some() {
        return None;
    }
    if let Some(proven) = &old.former {
        // The last change has not proved itself, so the way back leads further.
        return Some(Former {
            is_replaced: proven.is_replaced || !task.is_outdated(),
            ..Former::clone(proven)
        });
    }
    let running =
        job.launches.values().filter(|launch| launch.runs).flat_map(|launch| &launch.positions);
    let serves =
        running.into_iter().any(|other| job.spec().task(*other).service.name == old.service.name);
    (is_changed(job, position, new) && serves && task.outcome().is_none()).then(|| Former {
        spec: old.clone(),
        image_id: image_id(job, position).to_owned(),
        is_replaced: task.is_outdated(),
    })
}

/// `named`: the tasks before this position begin anew if they have finished.
pub(crate) fn apply(job: &mut Job, new: JobSpec, named: usize, options: Options) {
    let again: BTreeSet<_> = options.again.iter().collect();
    let mut tasks = Tasks::new(new.count());
    let mut moved = BTreeMap::new();
    for position in 0..new.count() {
        let (id, one) = (new.task_id(position), new.task(position));
        let Some(old) = job.spec().position(&id) else { continue };
        let mut task = job.tasks.get(old).clone();
        if position < named {
            let is_changed = is_changed(job, old, one);
            if is_changed || again.contains(&id) {
                task.stop = Some(Stop::Replace);
            }
            task.learned
                .iter_mut()
                .filter(|_| is_changed)
                .for_each(|learned| learned.image_id.clear());
            let before = job.spec().task(old);
            let is_planned =
                (&before.schedule, &before.time_zone) == (&one.schedule, &one.time_zone);
            task.cron.iter_mut().filter(|_| !is_planned).for_each(|cron| cron.next_ms = None);
            task.reset();
        }
        tasks.set(position, task);
        moved.insert(old, position);
    }
    // Data stays where it is, also when a job goes from one node to several.
    let home =
        |(_, one): (usize, &TaskSpec)| job.home(job.spec().position(&one.name)?).map(str::to_owned);
    let former_homes: Vec<_> = new.groups().map(home).collect();
    job.replace_tasks(new, tasks);
    let home = |((first, _), former): ((usize, _), Option<String>)| {
        let data = job.data(first)?;
        let home = job
            .header()
            .homes
            .get(data)
            .cloned()
            .or(former)
            .or_else(|| options.homes.get(data).cloned())?;
        Some((data.to_owned(), home))
    };
    let homes = job.spec().groups().zip(former_homes).filter_map(home).collect();
    let on_one_node = job.spec().on_one_node;
    let header = job.header_mut();
    header.homes = homes;
    header.rolled_back.clear();
    header.gang_restarts = 0;
    if !on_one_node {
        header.hostname.clear();
    } else if header.hostname.is_empty() {
        header.hostname = options.hostname;
    }
    for launch in job.launches.values_mut() {
        launch.positions =
            launch.positions.iter().filter_map(|old| moved.get(old).copied()).collect();
        launch.handover = launch.handover.and_then(|mut handover| {
            handover.position = *moved.get(&handover.position)?;
            Some(handover)
        });
    }
    job.controller.waits.clear();
    job.controller.trial_failure = None;
    job.controller.rollout = Rollout::default();
}
