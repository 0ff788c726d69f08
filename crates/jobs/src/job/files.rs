//! A job's results and checkpoints as a whole.

use super::{Input, Job};
use crate::{
    attempt::Attempt,
    checkpoint::{Checkpoint, Checkpoints},
    context::{Event, FileProblem},
    results::{Manifest, ResultState, TaskResult},
    spec::{JobSpec, Kind},
    task::Outcome,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A job has at most one event of each [`FileProblem`] in this time.
const EVENT_INTERVAL: Duration = Duration::from_secs(30 * 60);

impl Job {
    #[must_use]
    pub fn manifest(&self) -> Manifest<'_> {
        self.results.manifest(self.header.sequence, self.counts().succeeded as usize)
    }

    /// As it was when another job bound it.
    #[must_use]
    pub fn manifest_of(&self, input: &Input) -> Manifest<'_> {
        self.results.manifest(input.sequence, input.tasks)
    }

    /// Whether its tasks run again and again, so that their last success counts whatever follows it.
    pub(crate) const fn is_recurring(&self) -> bool {
        matches!(self.summary().kind, Kind::Cron | Kind::Service)
    }

    /// The earliest time at which one of its results expires.
    #[must_use]
    pub fn expiry_ms(&self, result: &TaskResult) -> u64 {
        result.until_ms.max(self.header.results_until_ms)
    }

    /// The first results of a long array stay until the last ones are there.
    pub(crate) const fn may_expire_results(&self) -> bool {
        self.is_finished() || self.is_recurring()
    }

    /// Where its sandboxes are, as far as its history and its results tell.
    #[must_use]
    pub fn frameworks_by_node(&self) -> BTreeMap<AgentId, BTreeSet<FrameworkId>> {
        let attempts =
            self.attempts.newest_first().filter_map(|it| Some((it.agent?, it.framework)));
        let results = self.results.all().map(|it| (it.agent, it.framework));
        let mut by_node = BTreeMap::<_, BTreeSet<_>>::new();
        for (agent, framework) in attempts.chain(results) {
            by_node.entry(agent).or_default().insert(framework);
        }
        by_node
    }

    /// By position.
    pub(crate) fn checkpoints(&self) -> impl Iterator<Item = (usize, &Checkpoints)> {
        let from = if self.spec.has_checkpoints() { 0 } else { usize::MAX };
        self.tasks.detailed(from).filter_map(|(at, task)| Some((at, task.checkpoints.as_deref()?)))
    }

    pub(crate) fn update_checkpoints<R>(
        &mut self,
        position: usize,
        change: impl FnOnce(&mut Checkpoints) -> R,
    ) -> R {
        let mut task = self.tasks.get(position).clone();
        let answer = change(task.checkpoints.get_or_insert_default());
        self.tasks.set(position, task);
        answer
    }

    /// Before a retry gives the job this specification.
    pub(crate) fn note_added_inputs(&mut self, changed: &JobSpec, next_handle: TaskHandle) {
        let first_handle = |uri: &String| {
            if self.inputs().any(|old| old == uri) {
                self.header.added_inputs.get(uri).copied()
            } else {
                Some(next_handle.number())
            }
        };
        let inputs =
            changed.tasks.iter().filter(|it| it.checkpoint.is_some()).flat_map(|it| &it.inputs);
        let added = inputs.filter_map(|uri| Some((uri.clone(), first_handle(uri)?))).collect();
        self.header_mut().added_inputs = added;
    }

    /// Whether the attempt that has saved this checkpoint did not have this input file yet.
    #[must_use]
    pub fn is_input_newer(&self, uri: &str, checkpoint: &Checkpoint) -> bool {
        self.header.added_inputs.get(uri).is_some_and(|first| *first > checkpoint.handle.number())
    }

    /// Whether it has results or checkpoints, in the store or on their way there.
    pub(crate) fn has_files(&self) -> bool {
        self.results.has_files() || self.checkpoints().any(|(_, it)| it.has_files())
    }

    /// The unfinished tasks whose last checkpoint was not stored, each with the reason.
    pub fn checkpoint_problems(&self) -> impl Iterator<Item = (String, &str)> {
        self.controller.failing_checkpoints.range(..self.tasks.count()).filter_map(|&position| {
            let task = self.tasks.get(position);
            let problem = task.checkpoints.as_ref()?.problem.as_str();
            let is_open = task.outcome().is_none() && !problem.is_empty();
            is_open.then(|| (self.spec.task_id(position), problem))
        })
    }

    pub(crate) fn report(
        &mut self,
        now: Time,
        problem: FileProblem,
        task_id: String,
        detail: String,
    ) {
        let next = self.controller.next_file_event.entry(problem).or_default();
        if now >= *next {
            *next = now + EVENT_INTERVAL;
            self.events.push(Event::Files { problem, task_id, detail });
        }
    }

    /// Has what an attempt has left be uploaded and kept. `counts`: its exit has decided on its task.
    pub(crate) fn add_result(
        &mut self,
        attempt: &Attempt,
        counts: bool,
        warning: &str,
        until_ms: u64,
    ) {
        if counts && !warning.is_empty() {
            self.header_mut().checkpoint_warning =
                Some(format!("in {}, {warning}", attempt.task_id));
        }
        let outputs = &self.summary().outputs;
        // A stray attempt, as on a node that was taken for lost, hides no other one's results.
        if outputs.is_empty() || !counts && self.results.find(&attempt.task_id, None).is_some() {
            return;
        }
        if let Some(result) = TaskResult::due(attempt, outputs, until_ms) {
            let sequence = self.header.sequence;
            let replaced_in = (!counts).then_some(sequence);
            self.results.add(TaskResult { sequence, replaced_in, ..result });
        }
    }

    /// Whether the task has succeeded, and one of its results is lost.
    pub(crate) fn has_lost_result(&self, position: usize) -> bool {
        self.results.count() > 0
            && self.tasks.get(position).outcome() == Some(Outcome::Succeeded)
            && self
                .results
                .find(&self.spec.task_id(position), None)
                .is_some_and(|result| result.has(ResultState::Lost))
    }

    /// A task starts again, so other jobs no longer get its earlier results.
    pub(crate) fn replace_results(&mut self, position: usize) {
        if self.results.count() > 0 && !self.is_recurring() {
            self.results.mark_replaced(&self.spec.task_id(position), self.header.sequence);
        }
    }
}
