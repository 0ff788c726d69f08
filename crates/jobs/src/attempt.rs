//! An attempt is one start of a task. A job keeps its finished attempts in the order of their exits.

use crate::{sparse::is_default, stored::Stored};
use headroom_allocator_core::{
    ids::{AgentId, FrameworkId, TaskHandle},
    resources::Amounts,
    tasks::{Reason, TaskState},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Attempts in one record. The last record is written again for each exit.
const SEGMENT: usize = 32;

/// What a node says of a failure besides its [`Reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    UnknownUser,
    /// The node has no space for the task's files.
    NoSpace,
    /// The node could not get a file from the allocator.
    InputUnavailable,
    /// The task has written more than it requested.
    DiskLimit,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub cpu_seconds: Option<f64>,
    /// How long its threads have waited for a CPU.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu_wait_seconds: Option<f64>,
    pub peak_memory_mib: Option<f64>,
    /// How many of its processes the kernel has killed for lack of memory.
    #[serde(skip_serializing_if = "is_default")]
    pub memory_kills: u64,
}

/// What an update says of a launch's container.
#[derive(Clone, Debug, Default)]
pub struct Container {
    pub id: String,
    pub usage: Usage,
    pub cause: Option<Cause>,
    pub results_kept_s: Option<u64>,
    /// Only if the node could run such tasks in a batch.
    pub run_ms: Option<u64>,
    /// The tasks of a batch that have started. No other one starts after this update.
    pub batch: Vec<BatchTask>,
    pub image_id: String,
    pub has_anonymous_volumes: bool,
    pub can_overlap: bool,
    pub reports_health: bool,
    /// The key and the port at which the job's other tasks reach it.
    pub endpoint: Option<(String, u32)>,
}

#[derive(Clone, Debug, Default)]
pub struct BatchTask {
    pub task_id: String,
    pub container_id: String,
    pub started_ms: u64,
    /// `None`: the update itself is about this task.
    pub succeeded_ms: Option<u64>,
    pub usage: Usage,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    pub task_id: String,
    pub framework: FrameworkId,
    /// `None`: the allocator has refused the launch.
    pub handle: Option<TaskHandle>,
    pub agent: Option<AgentId>,
    pub hostname: String,
    /// Empty: it had no sandbox.
    pub container_id: String,
    pub started_ms: Option<u64>,
    pub finished_ms: u64,
    pub state: TaskState,
    pub exit_code: Option<i32>,
    pub request: Amounts,
    pub usage: Usage,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reason: Reason,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cause: Option<Cause>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub signal: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub results_expire_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_lent: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_anonymous_volumes: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub stored: Stored,
    /// It has exited in order to start again from its checkpoint.
    #[serde(default, skip_serializing_if = "is_default")]
    pub continues: bool,
}

impl Attempt {
    /// One of which nothing else is known.
    #[must_use]
    pub fn new(
        task_id: String,
        framework: FrameworkId,
        state: TaskState,
        finished_ms: u64,
    ) -> Self {
        Self {
            task_id,
            framework,
            handle: None,
            agent: None,
            hostname: String::new(),
            container_id: String::new(),
            started_ms: None,
            finished_ms,
            state,
            exit_code: None,
            request: Amounts::ZERO,
            usage: Usage::default(),
            reason: Reason::None,
            cause: None,
            message: String::new(),
            signal: None,
            results_expire_ms: None,
            is_lent: false,
            has_anonymous_volumes: false,
            stored: Stored::default(),
            continues: false,
        }
    }

    /// Kills, preemptions and lost nodes are no failures.
    #[must_use]
    pub const fn is_failure(&self) -> bool {
        matches!(self.state, TaskState::Failed | TaskState::Error) && !self.continues
            || matches!(self.reason, Reason::HealthCheck | Reason::MemoryLimit)
    }

    #[must_use]
    pub const fn has_sandbox(&self) -> bool {
        !self.container_id.is_empty() || self.started_ms.is_some()
    }

    /// What became of it, to follow its task's name. It leaves out the message, which only the owner may see.
    #[must_use]
    pub fn describe(&self) -> String {
        match (self.state, self.reason, self.signal, self.exit_code) {
            (TaskState::Finished, ..) => "succeeded".to_owned(),
            _ if self.continues => "exited to save a checkpoint".to_owned(),
            (_, Reason::MemoryLimit, ..) => "ran out of memory".to_owned(),
            (_, Reason::HealthCheck, ..) => "failed its health check".to_owned(),
            (_, Reason::MaxCompletionTime, ..) => "exceeded its time limit".to_owned(),
            (_, Reason::Preempted, ..) => "was preempted".to_owned(),
            (TaskState::Lost, ..) => "was lost with its node".to_owned(),
            (TaskState::Killed, ..) => "was killed".to_owned(),
            (_, Reason::LaunchFailed, ..) | (.., None, None) => "could not start".to_owned(),
            (.., Some(signal), _) => format!("was killed by signal {signal}"),
            (.., Some(code)) => format!("failed with exit code {code}"),
        }
    }
}

#[derive(Debug, Default)]
pub struct Attempts {
    /// The number of the first one that is kept, which begins a segment.
    first: usize,
    all: VecDeque<Attempt>,
    by_task: BTreeMap<Box<str>, Vec<usize>>,
    /// The segments that have changed since they were saved.
    pub(crate) unsaved: BTreeSet<usize>,
    /// The numbers of those that were added since the engine last asked.
    pub(crate) added: Vec<usize>,
}

impl Attempts {
    #[must_use]
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns false if it is known already. What a node reports late replaces the assumption that it was lost.
    pub(crate) fn add(&mut self, attempt: Attempt) -> bool {
        let number = match attempt.handle.and_then(|handle| self.find(&attempt.task_id, handle)) {
            None => self.push(attempt),
            Some(number) => {
                let known = &mut self.all[number - self.first];
                if known.state != TaskState::Lost || attempt.state == TaskState::Lost {
                    return false;
                }
                *known = Attempt { started_ms: known.started_ms.or(attempt.started_ms), ..attempt };
                number
            }
        };
        self.unsaved.insert(number / SEGMENT);
        self.added.push(number);
        true
    }

    pub(crate) fn last_number_of(&self, task_id: &str) -> Option<usize> {
        self.by_task.get(task_id)?.last().copied()
    }

    pub(crate) fn numbers(&self) -> std::ops::Range<usize> {
        self.first..self.first + self.all.len()
    }

    pub(crate) fn get(&self, number: usize) -> Option<&Attempt> {
        self.all.get(number.checked_sub(self.first)?)
    }

    pub(crate) fn update_stored(&mut self, number: usize, change: impl FnOnce(&mut Stored)) {
        let Some(attempt) = number.checked_sub(self.first).and_then(|at| self.all.get_mut(at))
        else {
            return;
        };
        let before = attempt.stored.clone();
        change(&mut attempt.stored);
        self.unsaved.extend((attempt.stored != before).then_some(number / SEGMENT));
    }

    fn push(&mut self, attempt: Attempt) -> usize {
        let number = self.first + self.all.len();
        self.by_task.entry(attempt.task_id.as_str().into()).or_default().push(number);
        // Most jobs have one attempt, and there are 20,000 of them.
        self.all.reserve_exact(usize::from(self.all.is_empty()));
        self.all.push_back(attempt);
        number
    }

    fn find(&self, task_id: &str, handle: TaskHandle) -> Option<usize> {
        let mut numbers = self.by_task.get(task_id)?.iter().copied();
        numbers.rfind(|number| self.all[number - self.first].handle == Some(handle))
    }

    pub(crate) fn has(&self, task_id: &str, handle: TaskHandle) -> bool {
        self.find(task_id, handle).is_some()
    }

    /// The oldest first.
    #[must_use]
    pub fn of_task(&self, task_id: &str) -> impl DoubleEndedIterator<Item = &Attempt> + use<'_> {
        self.by_task.get(task_id).into_iter().flatten().map(|number| &self.all[number - self.first])
    }

    #[must_use]
    pub fn last_of(&self, task_id: &str) -> Option<&Attempt> {
        self.of_task(task_id).next_back()
    }

    #[must_use]
    pub fn last(&self) -> Option<&Attempt> {
        self.all.back()
    }

    pub fn newest_first(&self) -> impl Iterator<Item = &Attempt> {
        self.all.iter().rev()
    }

    pub(crate) fn task_ids(&self) -> impl Iterator<Item = &str> {
        self.by_task.keys().map(|id| &**id)
    }

    /// Empty: it is not kept.
    pub(crate) fn segment(&self, segment: usize) -> Vec<&Attempt> {
        let skipped = (segment * SEGMENT).checked_sub(self.first).unwrap_or(self.all.len());
        self.all.iter().skip(skipped).take(SEGMENT).collect()
    }

    /// Segments must come in their order.
    pub fn restore(&mut self, segment: usize, attempts: Vec<Attempt>) {
        if self.all.is_empty() {
            self.first = segment * SEGMENT;
        }
        attempts.into_iter().for_each(|attempt| _ = self.push(attempt));
    }

    /// Forgets the oldest segments until at most `kept` attempts are left.
    pub(crate) fn truncate(&mut self, kept: usize) {
        while self.all.len() > kept {
            self.unsaved.insert(self.first / SEGMENT);
            self.first += SEGMENT;
            for attempt in self.all.drain(..SEGMENT.min(self.all.len())) {
                let Some(numbers) = self.by_task.get_mut(&*attempt.task_id) else { continue };
                numbers.retain(|number| *number >= self.first);
                if numbers.is_empty() {
                    self.by_task.remove(&*attempt.task_id);
                }
            }
        }
        if self.all.is_empty() {
            self.all = VecDeque::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(number: u64, state: TaskState) -> Attempt {
        let new =
            Attempt::new(format!("t-{}", number % 50), FrameworkId::from_number(1), state, number);
        Attempt { handle: Some(TaskHandle::from_number(number)), ..new }
    }

    #[test]
    fn a_launch_counts_once_and_the_oldest_segments_go_first() {
        let mut attempts = Attempts::default();
        assert!((0..70).all(|number| attempts.add(attempt(number, TaskState::Lost))));
        assert!(attempts.add(attempt(40, TaskState::Finished)), "a late report");
        assert!(!attempts.add(attempt(40, TaskState::Finished)), "a repeated report");
        attempts.truncate(64);
        assert_eq!([0, 1, 2].map(|segment| attempts.segment(segment).len()), [0, 32, 6]);
        assert_eq!(attempts.of_task("t-1").map(|it| it.finished_ms).collect::<Vec<_>>(), [51]);
        assert_eq!(attempts.last_of("t-40").map(|it| it.state), Some(TaskState::Finished));
    }
}
