//! Compares the allocator's answers, and what runs on the nodes, with the model. An error says what differs.

use super::{
    NAMES, USERS, client,
    model::{Job, Model},
    texts,
};
use crate::{leader::Leader, world::World};
use headroom_allocator_service::jobs::records;
use headroom_proto::v1::{JobRecord, JobState, ListJobsRequest, TaskAttempt};
use headroom_types::ids::TaskHandle;
use std::{collections::BTreeMap, fmt::Debug};

fn same<T: PartialEq + Debug>(
    what: impl FnOnce() -> String,
    found: &T,
    expected: &T,
) -> Result<(), String> {
    (found == expected)
        .then_some(())
        .ok_or_else(|| format!("{}: {found:?}, not {expected:?}", what()))
}

fn records(leader: &Leader, all: bool) -> Vec<JobRecord> {
    let (viewer, request) =
        (leader.viewer(USERS[0]), ListJobsRequest { all, ..Default::default() });
    records::list(&leader.jobs.engine, &viewer, &request, (usize::MAX, 0)).jobs
}

/// `wait`. It returns as soon as it sees a result, so this must hold at every moment.
pub(super) fn results(leader: &Leader, model: &Model) -> Result<(), String> {
    for (job, number) in model.jobs.iter().zip(1..) {
        if let Some(finished) = leader.jobs.engine.job(number).filter(|it| it.is_finished()) {
            let record = records::job_out(finished, &leader.viewer(job.owner));
            same(|| format!("wait {number}"), &Some(record.state()), &job.result())?;
            let exit_code = record.result.map(|result| result.exit_code);
            if !exit_code.is_some_and(|code| job.allows(code)) {
                return Err(format!("wait {number} returns {exit_code:?}"));
            }
        }
    }
    Ok(())
}

/// `kill` and `--after`: the right tasks run, each once. Returns their launches, by the positions of job and task.
pub(super) fn running(
    world: &World,
    model: &Model,
) -> Result<BTreeMap<(usize, usize), TaskHandle>, String> {
    let (mut launches, mut count) = (BTreeMap::new(), 0);
    for (handle, task) in world.agents.iter().flat_map(|agent| &agent.tasks) {
        let wanted = task.command.parse().ok().and_then(|at: usize| {
            let job = model.jobs.get(at)?;
            Some((at, job.tasks.iter().position(|it| it.id == task.held.name && job.runs(it))?))
        });
        let stray = || format!("{} of the job at {} is on a node", task.held.name, task.command);
        launches.insert(wanted.filter(|_| task.serves()).ok_or_else(stray)?, *handle);
        count += 1;
    }
    let of_job = |job: &Job| job.tasks.iter().filter(|task| job.runs(task)).count();
    let expected: usize = model.jobs.iter().map(of_job).sum();
    same(|| "running tasks".into(), &(count, launches.len()), &(expected, expected))?;
    Ok(launches)
}

/// `job list`, with and without `--all`.
pub(super) fn lists(leader: &Leader, model: &Model) -> Result<(), String> {
    for all in [true, false] {
        let row = |record: JobRecord| {
            let (state, counts) = (record.state(), record.counts.unwrap_or_default());
            let counts =
                [counts.total, counts.running, counts.succeeded, counts.failed, counts.cancelled];
            (record.number, record.owner, record.name, state, counts.map(|count| count as usize))
        };
        let expected =
            model.jobs.iter().enumerate().rev().filter(|(_, job)| all || job.result().is_none());
        let expected = expected.map(|(at, job)| {
            let running = job.tasks.iter().filter(|task| job.runs(task)).count();
            let live = if running > 0 { JobState::Running } else { JobState::Waiting };
            let [succeeded, failed, cancelled] =
                [JobState::Succeeded, JobState::Failed, JobState::Cancelled]
                    .map(|end| job.count(end));
            let counts = [job.tasks.len(), running, succeeded, failed, cancelled];
            (
                at as u64 + 1,
                job.owner.to_owned(),
                job.name.to_owned(),
                job.result().unwrap_or(live),
                counts,
            )
        });
        let found: Vec<_> = records(leader, all).into_iter().map(row).collect();
        same(|| "job list".into(), &found, &expected.collect())?;
    }
    Ok(())
}

/// What each name means to each user.
pub(super) fn names(leader: &Leader, model: &Model) -> Result<(), String> {
    for (user, name) in USERS.into_iter().flat_map(|user| NAMES.map(|name| (user, name))) {
        for text in texts(name) {
            let found = client::resolve(leader, user, &text).map(|it| (it.number, it.task_id));
            let expected = model.resolve(user, &text).map(|(job, task)| {
                (job as u64 + 1, task.map(|at| model.jobs[job].tasks[at].id.clone()))
            });
            same(|| format!("{text} for {user}"), &found, &expected)?;
        }
    }
    Ok(())
}

/// `logs` reads the output of each task's last launch.
pub(super) fn logs(leader: &Leader, model: &Model) -> Result<(), String> {
    for (job, number) in model.jobs.iter().zip(1..) {
        for task in &job.tasks {
            let record = leader.jobs.engine.job(number).and_then(|found| {
                let (state, viewer) = (leader.machine.state(), leader.viewer(job.owner));
                Some(records::task_out(state, found, found.task(&task.id)?, &viewer))
            });
            let found =
                record.and_then(|it| it.attempts.into_iter().rfind(TaskAttempt::has_sandbox));
            let expected = task.launch.map(|handle| handle.to_string());
            same(|| format!("logs {number} {}", task.id), &found.map(|it| it.start_id), &expected)?;
        }
    }
    Ok(())
}
