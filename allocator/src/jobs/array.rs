//! Tasks that run once for each index: stored as one description, with a byte of state for each task.

mod batches;

use headroom_jobs::array::{ArrayError, Indices, Range};
use headroom_proto::{
    jobs::INDEX_VARIABLE,
    v1::{ArrayBatch, ArrayRetry, IndexRange, Job, JobTask, JobTaskEnd},
};
use std::collections::BTreeMap;

/// Maximum number of tasks that are held one by one. A job that is one array may have more ([`sole`]).
pub(crate) const MAX_SPREAD_TASKS: usize = 10_000;
/// Maximum number of tasks of an array that have failed and start again.
pub(super) const MAX_RETRIES: usize = 1_000;
/// Beside the end, in one byte.
const OUTDATED: u8 = 0x80;
const NEVER_LAUNCHED: u8 = 0x40;

/// `None`: it is no array.
pub(crate) fn indices(one: &JobTask) -> Option<Result<Indices, ArrayError>> {
    let first = one.first_index?;
    let range = |it: &IndexRange| Range { first: it.first, last: it.last, step: it.step.max(1) };
    Some(Indices::new(match &one.index_ranges[..] {
        [] => vec![Range { first, last: one.last_index.unwrap_or(first), step: 1 }],
        ranges => ranges.iter().map(range).collect(),
    }))
}

/// The description of a job that is one array of independent tasks.
pub(crate) fn sole(job: &Job) -> Option<&JobTask> {
    match &job.tasks[..] {
        [one] if one.first_index.is_some() && job.gang.is_none() && !job.on_one_node => Some(one),
        _ => None,
    }
}

/// How many tasks the job has.
pub(crate) fn size(job: &Job) -> usize {
    let count = |one| indices(one).map_or(1, |indices| indices.map_or(0, |it| it.count()));
    job.tasks.iter().map(count).sum()
}

/// An array, with what became of its tasks. They are addressed by their position.
#[derive(Debug)]
pub(crate) struct Array {
    /// Without what is stored for single tasks, so that it is cheap to copy.
    template: JobTask,
    ranges: Vec<IndexRange>,
    indices: Indices,
    states: Vec<u8>,
    retries: BTreeMap<u32, ArrayRetry>,
    batches: Vec<ArrayBatch>,
}

impl Array {
    /// `None`: it is no array.
    pub(crate) fn of(one: &JobTask) -> Option<Self> {
        let (indices, mut template) = (indices(one)?.ok()?, one.clone());
        let mut states = std::mem::take(&mut template.ends);
        states.resize(indices.count(), 0);
        let retries = std::mem::take(&mut template.array_retries);
        let retries = retries.into_iter().map(|retry| (retry.position, retry)).collect();
        let ranges = std::mem::take(&mut template.index_ranges);
        let batches = std::mem::take(&mut template.batches);
        Some(Self { template, ranges, indices, states, retries, batches })
    }

    pub(super) fn description(&self) -> JobTask {
        JobTask {
            ends: self.states.clone(),
            index_ranges: self.ranges.clone(),
            array_retries: self.retries.values().copied().collect(),
            batches: self.batches.clone(),
            ..self.template.clone()
        }
    }

    pub(crate) const fn template(&self) -> &JobTask {
        &self.template
    }

    pub(crate) const fn count(&self) -> usize {
        self.states.len()
    }

    pub(super) fn retrying(&self) -> usize {
        self.retries.len()
    }

    fn stem(&self) -> &str {
        self.template.task.as_ref().map_or("", |task| &task.task_id)
    }

    pub(crate) fn index(&self, position: usize) -> u32 {
        self.indices.get(position).unwrap_or_default()
    }

    pub(crate) fn task_id(&self, position: usize) -> String {
        format!("{}-{}", self.stem(), self.index(position))
    }

    pub(crate) fn position(&self, task_id: &str) -> Option<usize> {
        let text = task_id.strip_prefix(self.stem())?.strip_prefix('-')?;
        self.indices.position(text.parse().ok().filter(|index: &u32| index.to_string() == text)?)
    }

    pub(crate) fn end(&self, position: usize) -> JobTaskEnd {
        let end = self.states[position] & !(OUTDATED | NEVER_LAUNCHED);
        JobTaskEnd::try_from(i32::from(end)).unwrap_or_default()
    }

    pub(crate) fn count_of(&self, end: JobTaskEnd) -> usize {
        let is_it = |state: &&u8| **state & !(OUTDATED | NEVER_LAUNCHED) == end as u8;
        self.states.iter().filter(is_it).count()
    }

    pub(crate) fn failures(&self, position: usize) -> u32 {
        self.retries.get(&(position as u32)).map_or(0, |retry| retry.failures)
    }

    /// Whether no controller has taken the task up since it was submitted or retried.
    pub(super) fn is_queued(&self, position: usize) -> bool {
        self.states[position] & NEVER_LAUNCHED != 0
    }

    /// Has a task start anew. `is_outdated`: the core may still have an earlier launch of it.
    pub(super) fn queue(&mut self, position: usize, is_outdated: bool) {
        self.states[position] = NEVER_LAUNCHED | if is_outdated { OUTDATED } else { 0 };
        self.retries.remove(&(position as u32));
        self.leave_batch(position);
    }

    pub(super) fn is_outdated(&self, position: usize) -> bool {
        self.states[position] & OUTDATED != 0
    }

    pub(super) fn succeed(&mut self, position: usize) {
        self.states[position] = JobTaskEnd::Succeeded as u8;
    }

    pub(super) fn member(&self, position: usize) -> JobTask {
        let (mut one, state) = (self.template.clone(), self.states[position]);
        one.set_end(self.end(position));
        one.outdated = state & OUTDATED != 0;
        one.never_launched = state == NEVER_LAUNCHED;
        if let Some(retry) = self.retries.get(&(position as u32)) {
            (one.failures, one.memory_mib) = (retry.failures, retry.memory_mib);
        }
        let task_id = self.task_id(position);
        one.wanted.iter_mut().for_each(|wanted| wanted.name.clone_from(&task_id));
        if let Some(task) = &mut one.task {
            task.task_id = task_id;
            if let Some(command) = &mut task.command {
                let index = self.index(position).to_string();
                command.environment.insert(INDEX_VARIABLE.into(), index);
            }
        }
        one
    }

    /// Takes over what became of a task. `may_run`: it may be launched before this is stored again.
    pub(super) fn note(&mut self, position: usize, one: &JobTask, may_run: bool) {
        let is_open = one.end() == JobTaskEnd::Unspecified;
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        self.states[position] = one.end() as u8
            | flag(one.outdated, OUTDATED)
            | flag(is_open && one.never_launched && !may_run, NEVER_LAUNCHED);
        let (position, JobTask { failures, memory_mib, .. }) = (position as u32, one);
        self.retries.remove(&position);
        if is_open && *failures > 0 && self.retries.len() < MAX_RETRIES {
            let retry = ArrayRetry { position, failures: *failures, memory_mib: *memory_mib };
            self.retries.insert(position, retry);
        }
    }
}

/// Keeps those of the job's tasks from starting that are not over and whose ID `is_meant`.
pub(crate) fn stop(job: &mut Job, is_meant: &dyn Fn(&str) -> bool) {
    for one in &mut job.tasks {
        if let Some(mut array) = Array::of(one) {
            for position in 0..array.count() {
                if array.end(position) == JobTaskEnd::Unspecified
                    && is_meant(&array.task_id(position))
                {
                    array.states[position] = JobTaskEnd::Stopped as u8;
                    array.retries.remove(&(position as u32));
                }
            }
            *one = array.description();
        } else if one.end() == JobTaskEnd::Unspecified
            && one.task.as_ref().is_some_and(|task| is_meant(&task.task_id))
        {
            (one.end, one.outdated) = (JobTaskEnd::Stopped.into(), false);
        }
    }
}

/// The job with each of its tasks.
pub(super) fn spread(job: &Job) -> Job {
    let tasks = job.tasks.iter().flat_map(|one| match Array::of(one) {
        None => vec![one.clone()],
        Some(array) => (0..array.count()).map(|position| array.member(position)).collect(),
    });
    Job { tasks: tasks.collect(), ..job.clone() }
}

/// As [`spread`], but of a larger array only tasks that run, are next or did not succeed.
pub(super) fn spread_some(job: &Job) -> Job {
    let large = sole(job).and_then(Array::of).filter(|array| array.count() > MAX_SPREAD_TASKS);
    let Some(array) = large else { return spread(job) };
    let is_shown = |at: &usize| !array.is_queued(*at) && array.end(*at) != JobTaskEnd::Succeeded;
    let shown = (0..array.count()).filter(is_shown).take(MAX_SPREAD_TASKS);
    Job { tasks: shown.map(|position| array.member(position)).collect(), ..job.clone() }
}

/// The descriptions with what became of the tasks.
pub(super) fn fold(descriptions: &Job, spread: &mut Job) -> Job {
    // Thousands of them must not be copied with the rest.
    let all = std::mem::take(&mut spread.tasks);
    let mut tasks = all.iter();
    let fold = |one: &JobTask| {
        let Some(mut array) = Array::of(one) else { return tasks.next().unwrap_or(one).clone() };
        for (position, own) in tasks.by_ref().take(array.count()).enumerate() {
            array.note(position, own, false);
        }
        array.description()
    };
    let mut folded: Vec<_> = descriptions.tasks.iter().map(fold).collect();
    // Those of other services, which a partial update has kept.
    folded.extend(tasks.cloned());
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
        (all.tasks[3].outdated, all.tasks[3].failures) = (true, 2);
        all.tasks[1].never_launched = true;
        let folded = fold(&stored, &mut all);
        assert_eq!((folded.tasks.len(), spread(&folded)), (2, all.clone()));
    }
}
