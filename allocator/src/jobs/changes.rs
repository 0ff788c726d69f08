//! What users do to jobs: submit, retry, pause, cancel a task. Each makes the next description from the stored one.
//!
//! The deciding thread calls these functions and subscribes with their result in one step. So nothing that the job's
//! controller has stored meanwhile is lost, and two submissions of one name cannot both succeed.

use super::{
    array::{self, Array},
    description, redeploy, task_updates,
};
use crate::{
    convert::{Wrong, at_most, wrong},
    job_table::{JobTable, Submission},
};
use headroom_allocator_core::{
    command::{FrameworkInfo, MAX_FRAMEWORK_INFO_BYTES},
    ids::FrameworkId,
    machine::{Refusal, State},
    tasks::TaskState,
};
use headroom_proto::v1::{self, JobTaskEnd};
use prost::Message as _;
use std::collections::BTreeSet;

/// Bytes of a stored description for what the allocator adds later: sizes, nodes and ends.
const ROOM_TO_LEARN: usize = 8 << 10;

/// The framework to subscribe as; `None`: a new one.
pub type Change = (Option<FrameworkId>, FrameworkInfo);

impl From<Wrong> for Refusal {
    fn from(wrong: Wrong) -> Self {
        Self::Invalid(wrong.to_string())
    }
}

/// A new job, a new description of a live one, or a client that subscribes again.
///
/// # Errors
/// The description is wrong, or its owner has a live job of this name.
pub fn submit(
    state: &State,
    jobs: &mut JobTable,
    (id, mut info): Change,
    submission: Submission,
) -> Result<Change, Refusal> {
    let id = id.or_else(|| jobs.repeated(&info, &submission));
    let known = id.and_then(|id| state.frameworks.get(&id));
    if known.is_none() && id.is_none() {
        jobs.check_name(&info, &submission.owner)?;
    }
    if info.job.is_empty() {
        if known.is_none() {
            jobs.expect(submission);
        }
        return Ok((id, info));
    }
    let (mut framework, job) = description::decode(&info.job)?;
    if job.tasks.is_empty() {
        let number = id.and_then(|id| jobs.of_framework(id));
        let number = number.ok_or_else(|| wrong("framework.job.tasks", "names none"))?;
        return retry(state, jobs, number, &Retry::Tasks(job.again)).map(|(change, _)| change);
    }
    let before = known.and_then(|known| description::decode(&known.info.job).ok());
    let running = known.into_iter().flat_map(|known| known.tasks.values());
    let running = running.filter_map(|handle| state.tasks.by_handle.get(handle));
    let running = running.filter(|task| task.state == TaskState::Running);
    let running = running.map(|task| task.name.to_string()).collect();
    framework.job = Some(renew(before.as_ref().map(|(_, before)| before), job, &running)?);
    info.job = description::encode(&framework);
    jobs.expect(submission);
    Ok((id, info))
}

fn renew(
    before: Option<&v1::Job>,
    job: v1::Job,
    running: &BTreeSet<String>,
) -> Result<v1::Job, Wrong> {
    let fresh = array::sole(&job).filter(|_| before.is_none() && job.starts_at_once);
    if let Some(mut array) = fresh.and_then(Array::of) {
        (0..array.count()).for_each(|position| array.queue(position, false));
        let v1::Job { earlier, submitter, is_paused, reserved_numbers, .. } = job;
        let tasks = vec![array.description()];
        return Ok(v1::Job {
            tasks,
            earlier,
            submitter,
            is_paused,
            reserved_numbers,
            starts_at_once: true,
            ..v1::Job::default()
        });
    }
    for job in before.into_iter().chain([&job]) {
        at_most("framework.job.tasks", array::size(job), array::MAX_SPREAD_TASKS)?;
    }
    let mut all = redeploy::renew(before.map(array::spread), array::spread(&job), running)?;
    let mut stored = array::fold(&job, &mut all);
    // A large job has no room for two descriptions, and no way back.
    if stored.encoded_len() + ROOM_TO_LEARN > MAX_FRAMEWORK_INFO_BYTES {
        stored.tasks.iter_mut().for_each(|one| one.former = None);
    }
    Ok(stored)
}

/// Which tasks start again.
#[derive(Clone, Debug)]
pub enum Retry {
    All,
    /// Those that have failed or were cancelled.
    Failed,
    /// Tasks or services.
    Tasks(Vec<String>),
}

/// Starts tasks again, under the same owner and role. Returns their IDs too.
///
/// # Errors
/// There is no such task, or the job cannot start again.
pub fn retry(
    state: &State,
    jobs: &mut JobTable,
    number: u64,
    which: &Retry,
) -> Result<(Change, Vec<String>), Refusal> {
    let (id, info) = jobs.framework_for_retry(state, number)?;
    let mut task_ids = Vec::new();
    let info = edit(&info, |job| {
        task_ids = select(job, which)?;
        if id.is_none() && task_ids.is_empty() {
            return Err(Refusal::Invalid("the job has finished".into()));
        }
        if id.is_none() && job.gang.is_some() {
            task_ids = select(job, &Retry::All)?;
            job.gang.iter_mut().for_each(|gang| (gang.is_launched, gang.restarts) = (false, 0));
        }
        restart(job, &task_ids, id.is_some())
    })?;
    if id.is_none() {
        jobs.expect(Submission { retried: Some(number), ..Submission::default() });
    }
    Ok(((id, info), task_ids))
}

fn select(job: &v1::Job, which: &Retry) -> Result<Vec<String>, Refusal> {
    let mut all = Vec::new();
    for one in &job.tasks {
        match Array::of(one) {
            Some(array) => {
                all.extend((0..array.count()).map(|at| (array.task_id(at), "", array.end(at))))
            }
            None => all.push((task_updates::name(one).to_owned(), &*one.service, one.end())),
        }
    }
    let is_failed = |end| matches!(end, JobTaskEnd::Failed | JobTaskEnd::Stopped);
    match which {
        Retry::All => {}
        Retry::Failed if all.iter().any(|(.., end)| is_failed(*end)) => {
            all.retain(|(.., end)| is_failed(*end));
        }
        Retry::Failed => return Err(Refusal::Invalid("no task of the job has failed".into())),
        Retry::Tasks(names) => {
            let names: BTreeSet<_> = names.iter().map(String::as_str).collect();
            all.retain(|(id, service, _)| names.contains(&**id) || names.contains(service));
            let found: BTreeSet<_> =
                all.iter().flat_map(|(id, service, _)| [id, *service]).collect();
            if let Some(stray) = names.difference(&found).next() {
                let problem = format_args!("the job has no task or service {stray:?}");
                return Err(wrong("framework.job.again", problem).into());
            }
        }
    }
    Ok(all.into_iter().map(|(id, ..)| id).collect())
}

/// `is_live`: the job keeps its framework, which may still have launches of these tasks.
fn restart(job: &mut v1::Job, task_ids: &[String], is_live: bool) -> Result<(), Refusal> {
    (job.starts_at_once, job.is_paused) = (true, job.is_paused && is_live);
    if let Some(mut array) = array::sole(job).and_then(Array::of) {
        if !is_live {
            array.forget_batches();
        }
        for position in task_ids.iter().filter_map(|id| array.position(id)).collect::<Vec<_>>() {
            if !is_live || array.end(position) != JobTaskEnd::Unspecified {
                array.queue(position, is_live);
            } else if !array.is_queued(position) {
                let one = v1::JobTask { outdated: true, failures: 0, ..array.member(position) };
                array.note(position, &one, true);
            }
        }
        job.tasks = vec![array.description()];
        return Ok(());
    }
    let again = v1::Job { again: task_ids.to_vec(), ..v1::Job::default() };
    let mut all = redeploy::renew(Some(array::spread(job)), again, &BTreeSet::new())?;
    let task_ids: BTreeSet<_> = task_ids.iter().map(String::as_str).collect();
    for one in all.tasks.iter_mut().filter(|one| task_ids.contains(task_updates::name(one))) {
        if !is_live {
            (one.outdated, one.never_launched, one.next_ms, one.former) = (false, true, None, None);
        } else if !one.schedule.is_empty() && one.next_ms != Some(0) {
            // A time that has passed starts it at once.
            (one.outdated, one.next_ms) = (false, Some(1));
        }
    }
    *job = array::fold(job, &mut all);
    Ok(())
}

/// Keeps a task that has no place from starting.
///
/// # Errors
/// The allocator does not run this job.
pub fn cancel_task(
    state: &State,
    jobs: &JobTable,
    number: u64,
    task_id: &str,
) -> Result<Change, Refusal> {
    let (id, info) = jobs.managed_framework(state, number)?;
    let info = edit(&info, |job| {
        array::stop(job, &|id| id == task_id);
        Ok(())
    })?;
    Ok((Some(id), info))
}

/// # Errors
/// The allocator does not run this job.
pub fn pause(state: &State, jobs: &JobTable, number: u64, paused: bool) -> Result<Change, Refusal> {
    let (id, info) = jobs.managed_framework(state, number)?;
    let info = edit(&info, |job| {
        if std::mem::replace(&mut job.is_paused, paused) && !paused {
            // Times that have passed meanwhile are left out.
            job.tasks.iter_mut().for_each(|one| one.next_ms = one.next_ms.filter(|ms| *ms == 0));
        }
        Ok(())
    })?;
    Ok((Some(id), info))
}

fn edit(
    info: &FrameworkInfo,
    change: impl FnOnce(&mut v1::Job) -> Result<(), Refusal>,
) -> Result<FrameworkInfo, Refusal> {
    let (framework, mut job) = description::decode(&info.job)?;
    change(&mut job)?;
    job.starts_at_once = true;
    Ok(super::framework::for_core(framework, &job, info)?)
}
