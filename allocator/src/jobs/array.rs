//! Tasks that run once for each number of a range: stored as one, and kept as many.

use headroom_proto::v1::{Job, JobTask, JobTaskEnd};

/// Maximum number of tasks that a job's descriptions stand for.
pub(crate) const MAX_SPREAD_TASKS: usize = 10_000;
/// Beside the end, in one byte.
const OUTDATED: u8 = 0x80;

/// How many tasks a description stands for.
fn count(one: &JobTask) -> usize {
    match (one.first_index, one.last_index) {
        (Some(first), Some(last)) => last.checked_sub(first).map_or(0, |more| more as usize + 1),
        _ => 1,
    }
}

/// How many tasks the job has.
pub(super) fn size(job: &Job) -> usize {
    job.tasks.iter().map(count).fold(0, usize::saturating_add)
}

/// Whether all tasks of a stored job have ended well.
pub(super) fn has_succeeded(job: &Job) -> bool {
    let succeeded = i32::from(JobTaskEnd::Succeeded);
    job.tasks.iter().all(|one| match one.first_index {
        None => one.end == succeeded && !one.outdated,
        Some(_) => {
            one.ends.len() == count(one) && one.ends.iter().all(|end| i32::from(*end) == succeeded)
        }
    })
}

/// The job with each of its tasks.
pub(super) fn spread(job: &Job) -> Job {
    let tasks = job.tasks.iter().flat_map(|one| match one.first_index {
        None => vec![one.clone()],
        Some(first) => (0..count(one)).map(|at| member(one, at, first)).collect(),
    });
    Job { tasks: tasks.collect(), ..job.clone() }
}

fn member(of: &JobTask, at: usize, first: u32) -> JobTask {
    let index = u64::from(first) + at as u64;
    let mut one = JobTask { ends: Vec::new(), ..of.clone() };
    let state = of.ends.get(at).copied().unwrap_or_default();
    (one.end, one.outdated) = (i32::from(state & !OUTDATED), state & OUTDATED != 0);
    if let Some(task) = &mut one.task {
        task.task_id = format!("{}-{index}", task.task_id);
        let environment = task.command.as_mut().map(|command| &mut command.environment);
        environment
            .into_iter()
            .for_each(|it| _ = it.insert("HEADROOM_INDEX".into(), index.to_string()));
    }
    one.wanted.iter_mut().for_each(|wanted| wanted.name = format!("{}-{index}", wanted.name));
    one
}

/// The descriptions with what became of the tasks.
pub(super) fn fold(descriptions: &Job, spread: &mut Job) -> Job {
    // Thousands of them must not be copied with the rest.
    let all = std::mem::take(&mut spread.tasks);
    let mut tasks = all.as_slice();
    let fold = |one: &JobTask| {
        let (own, others) = tasks.split_at(count(one).min(tasks.len()));
        tasks = others;
        if one.first_index.is_none() {
            return own.first().unwrap_or(one).clone();
        }
        let state = |own: &JobTask| {
            let end = u8::try_from(own.end).unwrap_or_default();
            if own.outdated { end | OUTDATED } else { end }
        };
        let memory_mib = own.iter().filter_map(|own| own.memory_mib).reduce(f64::max);
        JobTask { ends: own.iter().map(state).collect(), memory_mib, ..one.clone() }
    };
    let mut folded: Vec<_> = descriptions.tasks.iter().map(fold).collect();
    // Those of other services, which a partial update has kept.
    folded.extend_from_slice(tasks);
    let folded = Job { tasks: folded, ..spread.clone() };
    spread.tasks = all;
    folded
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{Command, TaskInfo, Wanted};

    #[test]
    fn many_tasks_are_stored_as_one() {
        let command = Some(Command::default());
        let task = Some(TaskInfo { task_id: "a".into(), command, ..TaskInfo::default() });
        let wanted = Some(Wanted { name: "a".into(), ..Wanted::default() });
        let one = JobTask { task, wanted, ..JobTask::default() };
        let array = JobTask { first_index: Some(9), last_index: Some(11), ..one.clone() };
        let stored = Job { tasks: vec![one, array], ..Job::default() };
        let mut all = spread(&stored);
        let names = all.tasks.iter().filter_map(|one| Some(one.task.as_ref()?.task_id.as_str()));
        assert_eq!(names.collect::<Vec<_>>(), ["a", "a-9", "a-10", "a-11"]);
        assert_eq!(size(&stored), 4);
        all.tasks[2].end = JobTaskEnd::Failed.into();
        all.tasks[3].outdated = true;
        let folded = fold(&stored, &mut all);
        assert_eq!((folded.tasks.len(), spread(&folded)), (2, all.clone()));
        assert!(!has_succeeded(&stored) && !has_succeeded(&folded));
        for one in &mut all.tasks {
            (one.end, one.outdated) = (JobTaskEnd::Succeeded.into(), false);
        }
        assert!(has_succeeded(&fold(&stored, &mut all)));
    }
}
