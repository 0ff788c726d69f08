//! An attempt is one start of a task. A job keeps its finished attempts in the order of their exits. They are only
//! history: forgetting one loses no result and no checkpoint.

use crate::{
    sparse::is_default,
    stored::Stored,
    verdict::{Interruption, Verdict},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    resources::Amounts,
    task_status::{Eviction, Reason, TaskState},
    time_use::TimeUse,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry};

/// Attempts in one record. The last record is written again for each exit.
const SEGMENT: usize = 32;
const MAX_MESSAGE_BYTES: usize = 512;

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

/// What a node has observed of an attempt besides its exit status. `ContainerStatus` describes the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub was_warned: bool,
    pub disk_was_full: bool,
    pub was_paused: bool,
    pub memory_ran_out_elsewhere: bool,
}

/// Some of a job's required outputs, by their positions. A job has at most 64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputSet(u64);

impl OutputSet {
    pub(crate) const NONE: Self = Self(0);

    pub(crate) const fn contains(self, position: usize) -> bool {
        position < 64 && self.0 >> position & 1 == 1
    }

    pub(crate) const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl FromIterator<u32> for OutputSet {
    fn from_iter<I: IntoIterator<Item = u32>>(positions: I) -> Self {
        let bits = positions.into_iter().filter_map(|position| 1_u64.checked_shl(position));
        Self(bits.fold(0, |all, bit| all | bit))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MpiAbort {
    pub rank: u32,
    pub code: i32,
}

/// What an update says of a launch's container.
#[derive(Clone, Debug, Default)]
pub struct Container {
    pub id: String,
    pub usage: Usage,
    pub time_use: Option<TimeUse>,
    pub cause: Option<Cause>,
    pub results_kept_s: Option<u64>,
    pub facts: Facts,
    pub missing_outputs: OutputSet,
    pub mpi_abort: Option<MpiAbort>,
    pub eviction: Option<Eviction>,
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
    /// `None`: its node has not observed it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub time_use: Option<Box<TimeUse>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub queued_ms: Option<u64>,
    /// From its launch to the start of its program.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fetching_ms: Option<u64>,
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
    /// `state` and `reason` agree with it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verdict: Verdict,
    /// Set if its interruption was one too many: how many its task has had.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gave_up_after: Option<u16>,
    /// Only the verdict depends on them, so they are not stored.
    #[serde(skip)]
    pub facts: Facts,
    /// A rank of a gang can succeed without them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing_outputs: OutputSet,
    #[serde(default, skip_serializing_if = "is_default")]
    pub mpi_abort: Option<MpiAbort>,
    /// It was taken for lost before its node has reported its exit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_lost: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub eviction: Option<Eviction>,
    /// How often its task had started before, also in attempts that the history has dropped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub earlier_starts: u32,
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
            time_use: None,
            queued_ms: None,
            fetching_ms: None,
            reason: Reason::None,
            cause: None,
            message: String::new(),
            signal: None,
            results_expire_ms: None,
            is_lent: false,
            has_anonymous_volumes: false,
            stored: Stored::default(),
            verdict: Verdict::Succeeded,
            gave_up_after: None,
            facts: Facts::default(),
            missing_outputs: OutputSet::NONE,
            mpi_abort: None,
            was_lost: false,
            eviction: None,
            earlier_starts: 0,
        }
    }

    pub(crate) fn set_verdict(&mut self, verdict: Verdict) {
        self.verdict = verdict;
        (self.state, self.reason) = verdict.status(self.state, self.reason);
    }

    pub(crate) fn set_message(&mut self, message: &str) {
        message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].clone_into(&mut self.message);
    }

    #[must_use]
    pub const fn is_failure(&self) -> bool {
        self.verdict.is_failure()
    }

    #[must_use]
    pub const fn has_sandbox(&self) -> bool {
        !self.container_id.is_empty() || self.started_ms.is_some()
    }

    pub(crate) const fn has_run(&self) -> bool {
        self.started_ms.is_some() || self.has_exit_status()
    }

    pub(crate) const fn has_exit_status(&self) -> bool {
        self.exit_code.is_some() || self.signal.is_some()
    }
}

#[derive(Debug, Default)]
pub struct Attempts {
    /// The number of the first recent one, which begins a segment.
    first: usize,
    recent: VecDeque<Attempt>,
    /// Older ones that were the last of their task, by number.
    spared: BTreeMap<usize, Box<Attempt>>,
    by_task: BTreeMap<Box<str>, Vec<usize>>,
    /// The segments that have changed since they were saved.
    pub(crate) unsaved: BTreeSet<usize>,
    /// The numbers of those that were added since the engine last asked.
    pub(crate) added: Vec<usize>,
}

impl Attempts {
    #[must_use]
    pub fn count(&self) -> usize {
        self.recent.len() + self.spared.len()
    }

    /// Without those that [`Self::truncate`] has spared.
    pub(crate) fn count_recent(&self) -> usize {
        self.recent.len()
    }

    /// Returns false if it is known already. What a node reports late replaces the assumption that it was lost.
    pub(crate) fn add(&mut self, attempt: Attempt) -> bool {
        let next = self.first + self.recent.len();
        // Most tasks have one attempt. One search is enough for them.
        let number =
            if let Entry::Vacant(numbers) = self.by_task.entry(attempt.task_id.as_str().into()) {
                numbers.insert(vec![next]);
                self.append(Attempt { earlier_starts: 0, ..attempt });
                next
            } else if let Some(number) =
                attempt.handle.and_then(|handle| self.find(&attempt.task_id, handle))
            {
                let Some(known) = self.get_mut(number) else { return false };
                if known.state != TaskState::Lost || attempt.state == TaskState::Lost {
                    return false;
                }
                let started_ms = known.started_ms.or(attempt.started_ms);
                // A task that had been given up is killed, or requeues itself. Its node's loss remains the cause.
                let is_given_up = matches!(
                    attempt.verdict,
                    Verdict::Cancelled(_) | Verdict::Interrupted(Interruption::Requeued)
                );
                *known = Attempt {
                    started_ms,
                    verdict: if is_given_up { known.verdict } else { attempt.verdict },
                    earlier_starts: known.earlier_starts,
                    was_lost: true,
                    ..attempt
                };
                number
            } else {
                self.push(Attempt { earlier_starts: self.starts_of(&attempt.task_id), ..attempt });
                next
            };
        self.unsaved.insert(number / SEGMENT);
        self.added.push(number);
        true
    }

    /// How often a task has had a sandbox.
    #[must_use]
    pub fn starts_of(&self, task_id: &str) -> u32 {
        // A late report can give an attempt a sandbox that the later ones have not counted.
        self.of_task(task_id)
            .fold(0, |starts, it| it.earlier_starts.max(starts) + u32::from(it.has_sandbox()))
    }

    /// The oldest first.
    pub(crate) fn numbered(&self) -> impl DoubleEndedIterator<Item = (usize, &Attempt)> {
        let spared = self.spared.iter().map(|(number, attempt)| (*number, &**attempt));
        spared.chain(self.recent.iter().enumerate().map(|(at, attempt)| (self.first + at, attempt)))
    }

    pub(crate) fn get(&self, number: usize) -> Option<&Attempt> {
        match number.checked_sub(self.first) {
            Some(at) => self.recent.get(at),
            None => self.spared.get(&number).map(|attempt| &**attempt),
        }
    }

    fn get_mut(&mut self, number: usize) -> Option<&mut Attempt> {
        match number.checked_sub(self.first) {
            Some(at) => self.recent.get_mut(at),
            None => self.spared.get_mut(&number).map(|attempt| &mut **attempt),
        }
    }

    pub(crate) fn update_stored(&mut self, number: usize, change: impl FnOnce(&mut Stored)) {
        let Some(attempt) = self.get_mut(number) else { return };
        let before = attempt.stored.clone();
        change(&mut attempt.stored);
        if attempt.stored != before {
            self.unsaved.insert(number / SEGMENT);
        }
    }

    fn push(&mut self, attempt: Attempt) {
        let number = self.first + self.recent.len();
        self.by_task.entry(attempt.task_id.as_str().into()).or_default().push(number);
        self.append(attempt);
    }

    fn append(&mut self, attempt: Attempt) {
        // Most jobs have one attempt, and there are 20,000 of them.
        self.recent.reserve_exact(usize::from(self.recent.is_empty()));
        self.recent.push_back(attempt);
    }

    fn find(&self, task_id: &str, handle: TaskHandle) -> Option<usize> {
        let mut numbers = self.by_task.get(task_id)?.iter().copied();
        numbers.rfind(|number| self.get(*number).is_some_and(|it| it.handle == Some(handle)))
    }

    #[must_use]
    pub fn by_handle(&self, task_id: &str, handle: TaskHandle) -> Option<&Attempt> {
        self.get(self.find(task_id, handle)?)
    }

    pub(crate) fn has(&self, task_id: &str, handle: TaskHandle) -> bool {
        self.find(task_id, handle).is_some()
    }

    /// The oldest first.
    #[must_use]
    pub fn of_task(&self, task_id: &str) -> impl DoubleEndedIterator<Item = &Attempt> + use<'_> {
        self.by_task.get(task_id).into_iter().flatten().filter_map(|number| self.get(*number))
    }

    #[must_use]
    pub fn last_of(&self, task_id: &str) -> Option<&Attempt> {
        self.of_task(task_id).next_back()
    }

    #[must_use]
    pub fn last(&self) -> Option<&Attempt> {
        self.newest_first().next()
    }

    #[must_use]
    pub fn newest_first(&self) -> impl DoubleEndedIterator<Item = &Attempt> {
        self.numbered().rev().map(|(_, attempt)| attempt)
    }

    pub(crate) fn task_ids(&self) -> impl Iterator<Item = &str> {
        self.by_task.keys().map(|id| &**id)
    }

    /// Empty: it is not kept.
    pub(crate) fn segment(&self, segment: usize) -> Vec<&Attempt> {
        (segment * SEGMENT..(segment + 1) * SEGMENT).filter_map(|number| self.get(number)).collect()
    }

    /// Segments must come in their order.
    pub(crate) fn restore(&mut self, segment: usize, attempts: Vec<Attempt>) {
        // Only spared ones have gaps between them.
        if self.first + self.recent.len() != segment * SEGMENT {
            self.spared.extend((self.first..).zip(self.recent.drain(..).map(Box::new)));
            self.first = segment * SEGMENT;
        }
        for attempt in attempts {
            self.push(attempt);
        }
    }

    /// Forgets the oldest segments until at most `kept` recent attempts are left. A task that `is_kept` still has its
    /// last attempt, and its newest one that has run: they say how it has exited, and where its output is.
    pub(crate) fn truncate(&mut self, kept: usize, is_kept: impl Fn(&str) -> bool) {
        while self.recent.len() > kept {
            let oldest = self.recent.drain(..SEGMENT.min(self.recent.len()));
            let mut task_ids = BTreeSet::new();
            for (number, attempt) in (self.first..).zip(oldest) {
                task_ids.insert(attempt.task_id.clone());
                self.spared.insert(number, Box::new(attempt));
            }
            self.first += SEGMENT;
            for task_id in task_ids {
                self.forget_old(&task_id, is_kept(&task_id));
            }
        }
        if self.recent.is_empty() {
            self.recent = VecDeque::new();
        }
    }

    fn forget_old(&mut self, task_id: &str, is_kept: bool) {
        let Some((task_id, mut numbers)) = self.by_task.remove_entry(task_id) else { return };
        let rank = |number: &usize| self.get(*number).map(|it| (it.has_run(), it.handle));
        let needed = [numbers.last().copied(), numbers.iter().copied().max_by_key(rank)];
        let is_old = |number: &mut usize| {
            *number < self.first && !(is_kept && needed.contains(&Some(*number)))
        };
        for number in numbers.extract_if(.., is_old) {
            self.spared.remove(&number);
            self.unsaved.insert(number / SEGMENT);
        }
        if !numbers.is_empty() {
            self.by_task.insert(task_id, numbers);
        }
    }

    pub(crate) fn clear(&mut self) {
        let mut unsaved = std::mem::take(&mut self.unsaved);
        unsaved.extend(self.numbered().map(|(number, _)| number / SEGMENT));
        let first = (self.first + self.recent.len()).next_multiple_of(SEGMENT);
        *self = Self { first, unsaved, ..Self::default() };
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
        attempts.truncate(64, |_| false);
        assert_eq!([0, 1, 2].map(|segment| attempts.segment(segment).len()), [0, 32, 6]);
        assert_eq!(attempts.of_task("t-1").map(|it| it.finished_ms).collect::<Vec<_>>(), [51]);
        assert_eq!(attempts.last_of("t-40").map(|it| it.state), Some(TaskState::Finished));
    }

    #[test]
    fn a_task_that_requeues_itself_on_a_lost_node_stays_lost() {
        let lost = Verdict::Interrupted(Interruption::NodeLost);
        let requeued = Verdict::Interrupted(Interruption::Requeued);
        let mut attempts = Attempts::default();
        assert!(attempts.add(Attempt { verdict: lost, ..attempt(1, TaskState::Lost) }));
        assert!(attempts.add(Attempt { verdict: requeued, ..attempt(1, TaskState::Failed) }));
        assert_eq!(attempts.last().map(|it| it.verdict), Some(lost));
    }

    #[test]
    fn each_task_keeps_its_last_attempt_and_the_number_of_its_starts() {
        let mut attempts = Attempts::default();
        let mut saved = BTreeMap::<usize, Vec<Attempt>>::new();
        for number in (1..10).chain((1..=300).map(|start| start * 50)) {
            attempts.add(Attempt { started_ms: Some(0), ..attempt(number, TaskState::Failed) });
            attempts.truncate(40, |_| true);
            for segment in std::mem::take(&mut attempts.unsaved) {
                saved.insert(segment, attempts.segment(segment).into_iter().cloned().collect());
            }
        }
        let mut restored = Attempts::default();
        for (segment, own) in saved.into_iter().filter(|(_, own)| !own.is_empty()) {
            restored.restore(segment, own);
        }
        assert!(restored.newest_first().eq(attempts.newest_first()));
        assert!(restored.count() <= 49);
        assert_eq!(restored.last_of("t-9").map(|it| it.finished_ms), Some(9));
        assert_eq!(restored.starts_of("t-0"), 300);
    }
}
