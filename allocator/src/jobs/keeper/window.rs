//! The part of an array that its controller holds: the tasks that run, and the next ones. So a turn costs the same
//! for 100 tasks and for 100,000.
//!
//! A task is stored as taken up before it is launched. The next leader asks what became of those, and of no others.

use super::{Instance, Keeper, asking::MOST_ASKED};
use crate::jobs::{
    array::{self, Array, MAX_RETRIES},
    news,
};
use headroom_core::command::{Command, ExpectedAgent};
use headroom_jobs::course::Stage;
use headroom_proto::v1::{Job, JobTask, JobTaskEnd};
use std::sync::Arc;

/// So many tasks ask for a place while few run. More only cost time, as each request repeats all.
const LEAST_ASKED: usize = 32;
/// An argument that a task's line replaces.
const PLACEHOLDER: &str = "{}";

#[derive(Debug)]
pub(super) struct Window {
    array: Array,
    /// Empty, or one for each task.
    lines: Arc<[String]>,
    /// For each of the controller's tasks, its position in the array.
    positions: Vec<usize>,
    /// No task before this position is queued.
    next: usize,
}

impl Window {
    /// The window of a job that is one array, and the job with the tasks in it.
    pub(super) fn open(stored: &Job, lines: Arc<[String]>) -> Option<(Self, Job)> {
        let array = Array::of(array::sole(stored)?)?;
        let is_open =
            |at: &usize| array.end(*at) == JobTaskEnd::Unspecified && !array.is_queued(*at);
        let positions = (0..array.count()).filter(is_open).collect();
        let window = Self { array, lines, positions, next: 0 };
        let tasks = window.positions.iter().map(|position| window.member(*position)).collect();
        Some((window, Job { tasks, ..stored.clone() }))
    }

    fn member(&self, position: usize) -> JobTask {
        let mut one = self.array.member(position);
        let command = one.task.as_mut().and_then(|task| task.command.as_mut());
        if let (Some(command), Some(line)) = (command, self.lines.get(position)) {
            let placeholders = command.argv.iter_mut().filter(|word| *word == PLACEHOLDER);
            placeholders.for_each(|word| word.clone_from(line));
            command.environment.insert("HEADROOM_LINE".into(), line.clone());
        }
        one
    }

    pub(super) fn position(&self, at: usize) -> usize {
        self.positions[at]
    }

    fn note(&mut self, tasks: &[JobTask]) {
        for (position, one) in self.positions.iter().zip(tasks) {
            self.array.note(*position, one, true);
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
    pub(super) fn has_too_many_failures(&self) -> bool {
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

impl Keeper {
    /// Takes up the next tasks of an array, in the places of those that are over.
    pub(super) fn fill_window(&mut self) {
        let Some(mut window) = self.window.take() else { return };
        window.note(&self.job.tasks);
        let stages = (0..self.job.tasks.len()).map(|at| self.course.stage(self.now, at));
        let stages: Vec<_> = stages.collect();
        let free = (0..stages.len()).filter(|at| matches!(stages[*at], Stage::Over(_)));
        for at in free.chain(stages.len()..).take(window.vacancies(&stages, &self.job.tasks)) {
            let Some(position) = window.next_queued() else { break };
            match window.positions.get_mut(at) {
                Some(known) => *known = position,
                None => window.positions.push(position),
            }
            self.take_up(at, window.member(position));
        }
        self.window = Some(window);
    }

    fn take_up(&mut self, at: usize, one: JobTask) {
        let name = news::name(&one).to_owned();
        if one.outdated {
            self.call(Command::Reconcile(self.caller, vec![(name.clone(), ExpectedAgent::Any)]));
        }
        if at < self.job.tasks.len() {
            self.by_name.remove(news::name(&self.job.tasks[at]));
            (self.job.tasks[at], self.instances[at]) = (one, Instance::default());
        } else {
            self.job.tasks.push(one);
            self.instances.push(Instance::default());
        }
        self.by_name.insert(name, at);
        self.course.insert(at, news::task(&self.job, at));
        self.has_changed = true;
    }
}
