//! The part of an array that its controller holds: the tasks that run, and the next ones. So a turn costs the same
//! for 100 tasks and for 100,000.
//!
//! A task is stored as taken up before it is launched. The next leader asks what became of those, and of no others.

use super::{Instance, JobController, launch::MOST_ASKED};
use crate::jobs::{
    array::{self, Array, MAX_RETRIES},
    task_updates,
};
use headroom_allocator_core::{
    command::{Command, ExpectedAgent},
    ids::AgentId,
};
use headroom_jobs::job_state::Stage;
use headroom_proto::v1::{BatchTask, Job, JobTask, JobTaskEnd};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// So many tasks ask for a place while few run. More only cost time, as each request repeats all.
const LEAST_ASKED: usize = 32;
/// An argument that a task's line replaces.
const PLACEHOLDER: &str = "{}";

#[derive(Debug)]
pub(super) struct Window {
    pub(super) array: Array,
    /// The agents on which its tasks are short, each with their last run time.
    pub(super) run_ms: BTreeMap<AgentId, u64>,
    /// Empty, or one for each task.
    lines: Arc<[String]>,
    /// For each of the controller's tasks, its position in the array. `None`: it has left for a batch.
    positions: Vec<Option<usize>>,
    /// No task before this position is queued.
    next: usize,
}

impl Window {
    /// The window of a job that is one array, and the job with the tasks in it.
    pub(super) fn open(stored: &Job, lines: Arc<[String]>) -> Option<(Self, Job)> {
        let array = Array::of(array::sole(stored)?)?;
        let batched: BTreeSet<_> = array.batched().collect();
        let is_open = |at: &usize| {
            array.end(*at) == JobTaskEnd::Unspecified
                && !array.is_queued(*at)
                && !batched.contains(at)
        };
        let positions = (0..array.count()).filter(is_open).map(Some).collect();
        let window = Self { array, run_ms: BTreeMap::new(), lines, positions, next: 0 };
        let tasks = window.positions.iter().flatten().map(|at| window.member(*at)).collect();
        Some((window, Job { tasks, ..stored.clone() }))
    }

    fn member(&self, position: usize) -> JobTask {
        let (mut one, own) = (self.array.member(position), self.batch_task(position));
        if let Some(command) = one.task.as_mut().and_then(|task| task.command.as_mut()) {
            command.environment.extend(own.environment);
            if !own.argv.is_empty() {
                command.argv = own.argv;
            }
        }
        one
    }

    /// What a task has of its own.
    pub(super) fn batch_task(&self, position: usize) -> BatchTask {
        let index = (
            headroom_proto::jobs::INDEX_VARIABLE.to_owned(),
            self.array.index(position).to_string(),
        );
        let (task_id, environment) = (self.array.task_id(position), [index].into());
        let mut own = BatchTask { task_id, environment, argv: Vec::new() };
        let command = self.array.template().task.as_ref().and_then(|task| task.command.as_ref());
        if let (Some(command), Some(line)) = (command, self.lines.get(position)) {
            let words =
                command.argv.iter().map(|word| if word == PLACEHOLDER { line } else { word });
            own.argv = words.cloned().collect();
            own.environment.insert("HEADROOM_LINE".into(), line.clone());
        }
        own
    }

    pub(super) fn position(&self, at: usize) -> Option<usize> {
        self.positions[at]
    }

    fn note(&mut self, tasks: &[JobTask]) {
        for (position, one) in self.positions.iter().zip(tasks) {
            position.inspect(|position| self.array.note(*position, one, true));
        }
    }

    /// An upper bound.
    pub(super) const fn queued(&self) -> usize {
        self.array.count() - self.next
    }

    /// Takes the next queued task, unless the core may have an earlier launch of it.
    pub(super) fn next_for_batch(&mut self) -> Option<usize> {
        let position = self.next_queued()?;
        if self.array.is_outdated(position) {
            self.next = position;
            return None;
        }
        Some(position)
    }

    /// A task of a batch has succeeded. That does not count if it was cancelled or retried meanwhile.
    pub(super) fn finish(&mut self, position: usize) {
        if self.array.is_outdated(position) {
            self.queue_again(position);
        } else if self.array.end(position) == JobTaskEnd::Unspecified {
            self.array.succeed(position);
        }
    }

    pub(super) fn queue_again(&mut self, position: usize) {
        if self.array.end(position) == JobTaskEnd::Unspecified {
            self.array.queue(position, false);
            self.next = self.next.min(position);
        }
    }

    /// The job to store.
    pub(super) fn fold(&mut self, job: &mut Job) -> Job {
        let tasks = std::mem::take(&mut job.tasks);
        self.note(&tasks);
        let folded = Job { tasks: vec![self.array.description()], ..job.clone() };
        job.tasks = tasks;
        folded
    }

    fn next_queued(&mut self) -> Option<usize> {
        let position = (self.next..self.array.count()).find(|at| self.array.is_queued(*at));
        self.next = position.map_or(self.array.count(), |position| position + 1);
        position
    }

    /// As of the last [`Self::fold`].
    fn has_too_many_failures(&self) -> bool {
        let most = self.array.template().max_failures;
        most.is_some_and(|most| self.array.count_of(JobTaskEnd::Failed) > most as usize)
    }

    /// How many more tasks it takes up, beside tasks in these stages.
    fn vacancies(&self, stages: &[Stage], tasks: &[JobTask]) -> usize {
        let count =
            |is_so: &dyn Fn(usize) -> bool| (0..stages.len()).filter(|at| is_so(*at)).count();
        let open = count(&|at| !matches!(stages[at], Stage::Over(_)));
        // Those on a silent node hold nothing up.
        let is_next = |at: usize| stages[at] == Stage::Unknown && tasks[at].outdated;
        let asking = count(&|at| stages[at] == Stage::Due || is_next(at));
        let wanted = count(&|at| stages[at].has_place()).clamp(LEAST_ASKED, MOST_ASKED);
        let allowed = match self.array.template().max_running {
            _ if self.array.retrying() >= MAX_RETRIES / 2 => 0,
            0 => usize::MAX,
            most => (most as usize).saturating_sub(open),
        };
        wanted.saturating_sub(asking).min(allowed)
    }
}

fn free_places(stages: &[Stage]) -> impl Iterator<Item = usize> {
    (0..stages.len()).filter(|at| matches!(stages[*at], Stage::Over(_))).chain(stages.len()..)
}

impl JobController {
    /// Whether no task starts again.
    pub(super) fn is_over(&self) -> bool {
        let Some(window) = &self.window else { return self.progress.is_over() };
        self.progress.is_over() && !window.array.has_batches() || window.has_too_many_failures()
    }

    fn stages(&self) -> Vec<Stage> {
        (0..self.job.tasks.len()).map(|at| self.progress.stage(self.now, at)).collect()
    }

    /// Takes up the next tasks of an array, in the places of those that are over.
    pub(super) fn fill_window(&mut self) {
        let stages = self.stages();
        let Some(window) = &mut self.window else { return };
        window.note(&self.job.tasks);
        let vacancies = window.vacancies(&stages, &self.job.tasks);
        for at in free_places(&stages).take(vacancies) {
            let Some(position) = self.window.as_mut().and_then(Window::next_queued) else { break };
            self.take_up(at, position);
        }
    }

    /// Takes up a task that a batch has started.
    pub(super) fn enter_window(&mut self, position: usize) {
        self.window.iter_mut().for_each(|window| window.note(&self.job.tasks));
        free_places(&self.stages()).take(1).for_each(|at| self.take_up(at, position));
    }

    /// Hands a task that has no place to a batch. Returns its position.
    pub(super) fn leave_window(&mut self, at: usize) -> Option<usize> {
        self.by_name.remove(task_updates::name(&self.job.tasks[at]));
        self.job.tasks[at].set_end(JobTaskEnd::Succeeded);
        self.progress.insert(at, task_updates::task(&self.job, at));
        self.window.as_mut()?.positions[at].take()
    }

    fn take_up(&mut self, at: usize, position: usize) {
        let Some(window) = &mut self.window else { return };
        window.positions.resize(window.positions.len().max(at + 1), None);
        let (one, former) = (window.member(position), window.positions[at].replace(position));
        let name = task_updates::name(&one).to_owned();
        if one.outdated {
            self.call(Command::Reconcile(self.caller, vec![(name.clone(), ExpectedAgent::Any)]));
        }
        if at < self.job.tasks.len() {
            former.and_then(|_| self.by_name.remove(task_updates::name(&self.job.tasks[at])));
            (self.job.tasks[at], self.instances[at]) = (one, Instance::default());
        } else {
            self.job.tasks.push(one);
            self.instances.push(Instance::default());
        }
        self.by_name.insert(name, at);
        self.progress.insert(at, task_updates::task(&self.job, at));
        self.has_changed = true;
    }
}
