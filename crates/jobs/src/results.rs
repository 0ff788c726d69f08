//! What a job's tasks have left at the paths of `--output`. These records are apart from the history of attempts, so
//! that no bound on that history loses one.

mod manifest;

pub use manifest::{Gap, Manifest, Readiness};

use crate::{
    attempt::Attempt,
    judge,
    sparse::is_default,
    spec::TaskSpec,
    stored::{Archive, Reupload},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskState,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One record of the registry has the results with so many consecutive numbers.
const SEGMENT: usize = 16;
/// A result takes one number for each such part of its outputs' JSON, so that its segment fits into a record.
const BYTES_PER_NUMBER: usize = 2 << 10;
const BYTES_PER_OUTPUT: usize = 160;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ResultState {
    /// Its node has not uploaded it yet.
    Due,
    Stored,
    /// The task has written nothing there.
    Absent,
    /// It stays on its node.
    Refused,
    Lost,
    Deleted,
    Expired,
}

/// The result for one of a job's outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputResult {
    state: ResultState,
    /// It has only its path, unless it was stored.
    archive: Archive,
}

impl OutputResult {
    #[must_use]
    pub fn path(&self) -> &str {
        &self.archive.path
    }

    #[must_use]
    pub const fn state(&self) -> ResultState {
        if self.archive.missing.is_some() { ResultState::Lost } else { self.state }
    }

    /// The file that it names, whether or not the store has that.
    #[must_use]
    pub fn archive(&self) -> Option<&Archive> {
        (self.state == ResultState::Stored).then_some(&self.archive)
    }

    pub(crate) fn archive_mut(&mut self) -> Option<&mut Archive> {
        (self.state == ResultState::Stored).then_some(&mut self.archive)
    }

    pub(crate) const fn has_files(&self) -> bool {
        matches!(self.state, ResultState::Due | ResultState::Stored | ResultState::Refused)
    }

    pub(crate) fn needs_upload(&self) -> bool {
        self.state == ResultState::Due || self.archive.reupload() == Some(Reupload::Due)
    }

    /// Gives up its files, if it has any.
    pub(crate) fn discard(&mut self, state: ResultState) {
        if self.has_files() {
            let path = std::mem::take(&mut self.archive.path);
            *self = Self { state, archive: Archive { path, ..Archive::default() } };
        }
    }
}

/// What one attempt has left: a success, or the last attempt of a task that has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskResult {
    pub task_id: String,
    pub framework: FrameworkId,
    pub handle: TaskHandle,
    pub agent: AgentId,
    pub hostname: String,
    pub container_id: String,
    pub is_lent: bool,
    pub state: TaskState,
    pub finished_ms: u64,
    pub until_ms: u64,
    /// Its job's `Header::sequence` at the exit. 0: it is from an earlier registry format.
    pub(crate) sequence: u64,
    /// Its job's sequence when its task was started again. From then on, no other job gets it as input.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) replaced_in: Option<u64>,
    /// Why the last upload has failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: Box<str>,
    /// What its stored archives lack.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warning: Box<str>,
    pub outputs: Box<[OutputResult]>,
}

impl TaskResult {
    /// `None`: the attempt had no sandbox.
    pub(crate) fn due(attempt: &Attempt, outputs: &[String], until_ms: u64) -> Option<Self> {
        if attempt.container_id.is_empty() {
            return None;
        }
        let due = |path: &String| OutputResult {
            state: ResultState::Due,
            archive: Archive { path: path.clone(), ..Archive::default() },
        };
        Some(Self {
            task_id: attempt.task_id.clone(),
            framework: attempt.framework,
            handle: attempt.handle?,
            agent: attempt.agent?,
            hostname: attempt.hostname.clone(),
            container_id: attempt.container_id.clone(),
            is_lent: attempt.is_lent,
            state: attempt.state,
            finished_ms: attempt.finished_ms,
            until_ms,
            sequence: 0,
            replaced_in: None,
            problem: Box::default(),
            warning: Box::default(),
            outputs: outputs.iter().map(due).collect(),
        })
    }

    /// As much of its attempt as it has itself.
    #[must_use]
    pub fn to_attempt(&self) -> Attempt {
        let mut attempt = Attempt {
            handle: Some(self.handle),
            agent: Some(self.agent),
            hostname: self.hostname.clone(),
            container_id: self.container_id.clone(),
            is_lent: self.is_lent,
            exit_code: self.is_success().then_some(0),
            ..Attempt::new(self.task_id.clone(), self.framework, self.state, self.finished_ms)
        };
        judge::complete(&mut attempt, &TaskSpec::default());
        attempt
    }

    #[must_use]
    pub fn is_success(&self) -> bool {
        self.state == TaskState::Finished
    }

    /// Whether it is of a success, and its task has not started again since.
    pub(crate) fn counts(&self) -> bool {
        self.is_success() && self.replaced_in.is_none()
    }

    #[must_use]
    pub fn has(&self, state: ResultState) -> bool {
        self.outputs.iter().any(|output| output.state() == state)
    }

    #[must_use]
    pub fn output(&self, path: &str) -> Option<&OutputResult> {
        self.outputs.iter().find(|output| output.path() == path)
    }

    pub fn archives(&self) -> impl Iterator<Item = &Archive> {
        self.outputs.iter().filter_map(OutputResult::archive)
    }

    pub(crate) fn has_files(&self) -> bool {
        self.outputs.iter().any(OutputResult::has_files)
    }

    pub(crate) fn needs_upload(&self) -> bool {
        self.outputs.iter().any(OutputResult::needs_upload)
    }

    pub(crate) fn is_only_on_node(&self) -> bool {
        self.needs_upload() || self.has(ResultState::Refused)
    }

    /// Takes what its node has uploaded for one output. `None`: nothing is there.
    pub(crate) fn set_uploaded(&mut self, path: &str, uploaded: Option<&Archive>) {
        self.problem = Box::default();
        for output in self.outputs.iter_mut().filter(|output| output.path() == path) {
            match (output.state, uploaded) {
                (ResultState::Due, None) => output.state = ResultState::Absent,
                (ResultState::Due, Some(archive)) => {
                    *output = OutputResult { state: ResultState::Stored, archive: archive.clone() };
                }
                (_, Some(archive)) if archive.id == output.archive.id => {
                    output.archive.missing = None
                }
                // The node has other files by now. They must not pass for the result.
                _ => output.archive.set_reupload(Reupload::Failed),
            }
        }
    }

    /// Its node will not upload it. What the store never had gets `state`.
    pub(crate) fn give_up(&mut self, state: ResultState, problem: &str) {
        for output in &mut self.outputs {
            output.archive.set_reupload(Reupload::Failed);
            if matches!(output.state, ResultState::Due | ResultState::Refused) {
                output.state = state;
                self.problem = problem.into();
            }
        }
    }

    pub(crate) fn expire(&mut self) {
        self.problem = Box::default();
        for output in &mut self.outputs {
            output.discard(ResultState::Expired);
        }
    }

    /// Where the result for one of its outputs is, as a sentence.
    #[must_use]
    pub fn describe(&self, output: &OutputResult) -> String {
        let Self { task_id, hostname, problem, .. } = self;
        let path = output.path();
        match output.state() {
            ResultState::Stored => format!("{path} of {task_id} is in the store"),
            ResultState::Absent => format!("{task_id} has not written {path}"),
            ResultState::Due if problem.is_empty() => {
                format!("{hostname} has not uploaded {path} of {task_id} yet")
            }
            ResultState::Due | ResultState::Refused => {
                format!("{path} of {task_id} is only on {hostname}: {problem}")
            }
            ResultState::Lost if output.archive().is_some() => {
                format!("the store has lost {path} of {task_id}")
            }
            ResultState::Lost => format!("{path} of {task_id} was lost with the node {hostname}"),
            ResultState::Deleted => format!("{path} of {task_id} was deleted"),
            ResultState::Expired => format!("{path} of {task_id} has expired"),
        }
    }
}

/// All results of a job, by a number that grows with each exit.
#[derive(Debug, Default)]
pub struct Results {
    all: BTreeMap<usize, Box<TaskResult>>,
    by_task: BTreeMap<Box<str>, Vec<usize>>,
    next: usize,
    with_files: usize,
    /// None expires before this time.
    pub(crate) next_expiry_ms: u64,
    /// Grows whenever the store loses one of their files.
    pub(crate) losses: u64,
    /// The segments that have changed since they were saved.
    pub(crate) unsaved: BTreeSet<usize>,
    /// Those that were added, changed or removed since the engine last asked, each with its node.
    pub(crate) changed: Vec<(usize, AgentId)>,
}

impl Results {
    #[must_use]
    pub fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) const fn has_files(&self) -> bool {
        self.with_files > 0
    }

    pub(crate) fn get(&self, number: usize) -> Option<&TaskResult> {
        self.all.get(&number).map(|result| &**result)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &TaskResult> {
        self.all.values().map(|result| &**result)
    }

    pub(crate) fn numbers_where(&self, is_wanted: impl Fn(&TaskResult) -> bool) -> Vec<usize> {
        self.all.iter().filter(|(_, result)| is_wanted(result)).map(|(number, _)| *number).collect()
    }

    /// The newest first.
    fn numbers_of(&self, task_id: &str) -> impl Iterator<Item = usize> + use<'_> {
        self.by_task.get(task_id).into_iter().flatten().rev().copied()
    }

    /// The newest first.
    pub fn of_task(&self, task_id: &str) -> impl Iterator<Item = &TaskResult> + use<'_> {
        self.numbers_of(task_id).filter_map(|number| self.get(number))
    }

    pub(crate) fn find_number(&self, task_id: &str, attempt: Option<TaskHandle>) -> Option<usize> {
        let mut numbers = self.numbers_of(task_id);
        match attempt {
            Some(handle) => numbers.find(|number| self.all[number].handle == handle),
            None => numbers
                .find(|number| self.all[number].is_success())
                .or_else(|| self.numbers_of(task_id).next()),
        }
    }

    /// That of an attempt. Without one: that of the task's last success, or else what its last attempt has left.
    #[must_use]
    pub fn find(&self, task_id: &str, attempt: Option<TaskHandle>) -> Option<&TaskResult> {
        self.get(self.find_number(task_id, attempt)?)
    }

    /// The earlier ones of its task stay until they expire.
    pub(crate) fn add(&mut self, result: TaskResult) {
        if self.find(&result.task_id, Some(result.handle)).is_some() {
            return;
        }
        self.unsaved.insert(self.next / SEGMENT);
        self.insert(self.next, result);
    }

    /// Numbers must come in their order.
    pub(crate) fn insert(&mut self, number: usize, result: TaskResult) {
        let bytes: usize = result.outputs.iter().map(|it| it.path().len() + BYTES_PER_OUTPUT).sum();
        self.next = number + 1 + bytes / BYTES_PER_NUMBER;
        self.with_files += usize::from(result.has_files());
        self.next_expiry_ms = self.next_expiry_ms.min(result.until_ms);
        self.by_task.entry(result.task_id.as_str().into()).or_default().push(number);
        self.changed.push((number, result.agent));
        self.all.insert(number, Box::new(result));
    }

    pub(crate) fn update(&mut self, number: usize, change: impl FnOnce(&mut TaskResult)) {
        if self.update_in_memory(number, change) {
            self.unsaved.insert(number / SEGMENT);
        }
    }

    /// For what no record has. Returns whether anything has changed.
    pub(crate) fn update_in_memory(
        &mut self,
        number: usize,
        change: impl FnOnce(&mut TaskResult),
    ) -> bool {
        let Some(result) = self.all.get_mut(&number) else { return false };
        let before = result.clone();
        change(result);
        self.next_expiry_ms = self.next_expiry_ms.min(result.until_ms);
        self.with_files += usize::from(result.has_files());
        self.with_files -= usize::from(before.has_files());
        self.changed.push((number, result.agent));
        *result != before
    }

    fn remove(&mut self, number: usize) {
        let Some(result) = self.all.remove(&number) else { return };
        self.with_files -= usize::from(result.has_files());
        if let Some(numbers) = self.by_task.get_mut(&*result.task_id) {
            numbers.retain(|other| *other != number);
        }
        self.unsaved.insert(number / SEGMENT);
        self.changed.push((number, result.agent));
    }

    pub(crate) fn clear(&mut self) {
        self.by_task.clear();
        for number in self.numbers_where(|_| true) {
            self.remove(number);
        }
    }

    /// A task starts again, while its job has this sequence.
    pub(crate) fn mark_replaced(&mut self, task_id: &str, sequence: u64) {
        for number in self.numbers_of(task_id).collect::<Vec<_>>() {
            self.update(number, |result| _ = result.replaced_in.get_or_insert(sequence));
        }
    }

    /// Forgets the oldest results of each task that have no files and are `past` their time. The last success stays, to
    /// say what has become of it.
    pub(crate) fn forget_old(&mut self, is_past: impl Fn(&TaskResult) -> bool) {
        let mut old = Vec::new();
        for (task_id, numbers) in self.by_task.iter().filter(|(_, numbers)| numbers.len() > 1) {
            let last = self.find_number(task_id, None);
            old.extend(numbers.iter().copied().filter(|it| Some(*it) != last).take_while(
                |number| {
                    let result = &self.all[number];
                    !result.has_files() && is_past(result)
                },
            ));
        }
        for number in old {
            self.remove(number);
        }
    }

    /// Empty: it has no record.
    pub(crate) fn segment(&self, segment: usize) -> BTreeMap<usize, &TaskResult> {
        let range = self.all.range(segment * SEGMENT..(segment + 1) * SEGMENT);
        range.map(|(number, result)| (*number, &**result)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::record::MAX_RECORD_BYTES;

    fn result(handle: u64, outputs: &[String]) -> TaskResult {
        let attempt = Attempt {
            handle: Some(TaskHandle::from_number(handle)),
            agent: Some(AgentId::from_number(1)),
            container_id: "container".into(),
            ..Attempt::new("task".into(), FrameworkId::from_number(1), TaskState::Finished, 0)
        };
        TaskResult::due(&attempt, outputs, 9).unwrap()
    }

    fn archive(path: &str, id: &str) -> Archive {
        Archive { path: path.into(), id: id.into(), ..Archive::default() }
    }

    #[test]
    fn a_repeated_upload_takes_nothing_from_the_record() {
        let mut stored = result(1, &["out".into()]);
        stored.set_uploaded("out", Some(&archive("out", "whole")));
        let record = serde_json::to_string(&stored).unwrap();
        stored.outputs[0].archive.set_missing(true, false);
        stored.set_uploaded("out", None);
        stored.set_uploaded("out", Some(&archive("out", "part")));
        stored.give_up(ResultState::Refused, "deleted");
        assert!(stored.has(ResultState::Lost));
        assert_eq!(serde_json::to_string(&stored).unwrap(), record);
        stored.set_uploaded("out", Some(&archive("out", "whole")));
        assert!(stored.has(ResultState::Stored));
    }

    #[test]
    fn the_largest_results_fit_into_records() {
        let outputs: Vec<_> = (0..64).map(|number| format!("{number:\"<512}")).collect();
        let mut results = Results::default();
        for handle in 0..40 {
            let mut result = result(handle, &outputs);
            for path in &outputs {
                result.set_uploaded(path, Some(&archive(path, &"f".repeat(100))));
            }
            results.add(result);
        }
        assert_eq!(results.count(), 40);
        for segment in &results.unsaved {
            assert!(
                serde_json::to_vec(&results.segment(*segment)).unwrap().len() < MAX_RECORD_BYTES
            );
        }
    }
}
