//! The progress of a job's tasks. A task that only waits, or has only a result, takes one byte.

use crate::sparse::is_default;
use crate::{checkpoint::Checkpoints, interruptions::Interruptions, spec::TaskSpec};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    resources::Amounts,
    task_status::{Eviction, Reason},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Succeeded,
    Failed,
    Cancelled,
    /// A rank that its gang has started without.
    Unused,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Waiting,
    /// It is in the launch of this name, whose handle is not known yet.
    Expected {
        launch: String,
        min_handle: u64,
    },
    Launched {
        handle: TaskHandle,
        agent: AgentId,
    },
    Finished(Outcome),
}

/// Why a task's launch has to be killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stop {
    /// Its specification has changed, or a user has restarted it.
    Replace,
    Cancel,
}

/// Since its job was last submitted, whether or not they have used a retry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    pub count: u32,
    pub last_reason: Reason,
    pub last_exit_code: Option<i32>,
}

/// Of a task with a schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cron {
    pub next_ms: Option<u64>,
    /// A run is due or has begun.
    pub is_in_run: bool,
    /// A time has come during this run.
    pub has_missed: bool,
}

/// What a service's launches have shown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Learned {
    pub cpus: Option<f64>,
    pub memory_mib: Option<f64>,
    pub image_id: String,
    pub has_anonymous_volumes: bool,
    /// The named volumes that it has run with.
    pub volumes: Vec<String>,
    /// The node of its last container.
    #[serde(skip_serializing_if = "is_default")]
    pub hostname: String,
    /// How often that node has changed.
    #[serde(skip_serializing_if = "is_default")]
    pub moves: u32,
}

impl Learned {
    pub(crate) fn moves_after_start_on(&self, hostname: &str) -> u32 {
        let is_move = !self.hostname.is_empty() && self.hostname != hostname;
        self.moves.wrapping_add(is_move.into())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    pub phase: Phase,
    #[serde(skip_serializing_if = "is_default")]
    pub stop: Option<Stop>,
    /// How many of its failures count against its retries.
    #[serde(skip_serializing_if = "is_default")]
    pub counted_failures: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub failures: Option<Failures>,
    #[serde(skip_serializing_if = "is_default")]
    pub interruptions: Interruptions,
    /// The least that it requests since it has run out of memory, or had to leave a node.
    #[serde(skip_serializing_if = "is_default")]
    pub grown_memory_mib: Option<f64>,
    /// How often it has left a node while it grew beyond its request.
    #[serde(skip_serializing_if = "is_default")]
    pub moves_for_memory: u8,
    /// The nodes that could not start it since its last counted failure.
    #[serde(skip_serializing_if = "is_default")]
    pub unstartable_on: Vec<String>,
    /// The nodes of its last failures and moves, the latest last.
    #[serde(skip_serializing_if = "is_default")]
    pub failed_on: Vec<String>,
    /// The nodes whose owners have killed it, the latest last.
    #[serde(skip_serializing_if = "is_default")]
    pub banned_on: Vec<String>,
    /// The free disk that its node must have, since it was preempted for filling one.
    #[serde(skip_serializing_if = "is_default")]
    pub needed_disk_mib: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub needed_inodes: u64,
    /// One of its launches was given up without word from its node, which may only be cut off.
    #[serde(skip_serializing_if = "is_default")]
    pub was_abandoned: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub cron: Option<Cron>,
    #[serde(skip_serializing_if = "is_default")]
    pub learned: Option<Box<Learned>>,
    #[serde(skip_serializing_if = "is_default")]
    pub checkpoints: Option<Box<Checkpoints>>,
}

impl Task {
    #[must_use]
    pub const fn new(phase: Phase) -> Self {
        Self {
            phase,
            stop: None,
            counted_failures: 0,
            failures: None,
            interruptions: Interruptions::NONE,
            grown_memory_mib: None,
            moves_for_memory: 0,
            unstartable_on: Vec::new(),
            failed_on: Vec::new(),
            banned_on: Vec::new(),
            needed_disk_mib: 0,
            needed_inodes: 0,
            was_abandoned: false,
            cron: None,
            learned: None,
            checkpoints: None,
        }
    }

    #[must_use]
    pub const fn outcome(&self) -> Option<Outcome> {
        if let Phase::Finished(outcome) = self.phase { Some(outcome) } else { None }
    }

    /// Whether a node may have it.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Expected { .. } | Phase::Launched { .. })
    }

    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.stop == Some(Stop::Replace)
    }

    /// The attempt whose checkpoint its next start waits for.
    #[must_use]
    pub fn awaited(&self) -> Option<&crate::checkpoint::Awaited> {
        self.checkpoints.as_ref()?.awaited.as_ref()
    }

    /// Has its next starts prefer other nodes.
    pub(crate) fn avoid(&mut self, hostname: &str) {
        const MAX_FAILED_ON: usize = 3;
        self.failed_on.retain(|other| other != hostname);
        self.failed_on.drain(..self.failed_on.len().saturating_sub(MAX_FAILED_ON - 1));
        self.failed_on.push(hostname.to_owned());
    }

    /// Keeps its next starts from meeting the same end.
    pub(crate) fn note_eviction(&mut self, hostname: &str, eviction: Eviction) {
        const MAX_BANNED_ON: usize = 16;
        match eviction {
            // It has needed more than it got, and nobody knows how much.
            Eviction::DiskSpace { held_mib, held_inodes } => {
                self.needed_inodes = u64::from(held_inodes) * 3 / 2;
                self.needed_disk_mib = held_mib.saturating_add(held_mib / 2);
            }
            Eviction::ByOwner => {
                self.banned_on.drain(..self.banned_on.len().saturating_sub(MAX_BANNED_ON - 1));
                self.banned_on.push(hostname.to_owned());
            }
        }
    }

    /// Has it begin anew, with what is known of its sizes and data.
    pub(crate) fn reset(&mut self) {
        self.counted_failures = 0;
        self.failures = None;
        self.interruptions = Interruptions::NONE;
        self.moves_for_memory = 0;
        self.unstartable_on.clear();
        self.banned_on.clear();
        self.needed_disk_mib = 0;
        self.needed_inodes = 0;
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.forget_failed_starts();
        }
        if !self.is_active() {
            self.phase = Phase::Waiting;
            self.stop = None;
        }
    }

    /// Has its next start request what it holds now: a node has had the capacity for that.
    pub(crate) fn learn_sizes(&mut self, spec: &TaskSpec, held: Amounts) {
        if spec.cpus_follow_use || spec.memory_follows_use {
            let learned = self.learned.get_or_insert_default();
            learned.cpus = spec.cpus_follow_use.then_some(held.cpus());
            learned.memory_mib = spec.memory_follows_use.then_some(held.memory_mib());
        }
    }

    fn slot(&self) -> u8 {
        match self.phase {
            Phase::Waiting => WAITING,
            Phase::Finished(outcome) => outcome as u8 + 1,
            Phase::Expected { .. } | Phase::Launched { .. } => ACTIVE,
        }
    }
}

/// How far a task is, with what only the present leader knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It was launched, and its node has not been heard of since.
    Unknown,
    /// It waits for a time, or for other tasks.
    Blocked,
    /// It needs resources.
    Due,
    Starting,
    /// It runs, and its check has not succeeded.
    Unhealthy,
    Healthy,
    Stopping,
    Finished(Outcome),
}

impl Stage {
    pub(crate) const fn is_placed(self) -> bool {
        matches!(self, Self::Starting | Self::Unhealthy | Self::Healthy | Self::Stopping)
    }
}

const WAITING: u8 = 0;
const ACTIVE: u8 = 5;
/// By slot: the tasks without details, and their letters in a record.
static PLAIN: [Task; 5] = [
    Task::new(Phase::Waiting),
    Task::new(Phase::Finished(Outcome::Succeeded)),
    Task::new(Phase::Finished(Outcome::Failed)),
    Task::new(Phase::Finished(Outcome::Cancelled)),
    Task::new(Phase::Finished(Outcome::Unused)),
];
const LETTERS: &[u8; 6] = b"wsfcua";

/// Consecutive tasks, as they are stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Segment {
    first: usize,
    /// A letter for each.
    states: String,
    detailed: BTreeMap<usize, Task>,
}

/// All tasks of a job, by position.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    slots: Vec<u8>,
    detailed: BTreeMap<usize, Task>,
    counts: [usize; 6],
    /// A bit for each task, so that the next waiting ones are found quickly.
    waiting: Vec<u64>,
    /// The segments that have changed since they were saved.
    pub(crate) unsaved: BTreeSet<usize>,
}

impl Tasks {
    #[must_use]
    pub fn new(count: usize) -> Self {
        let mut waiting = vec![u64::MAX; count / 64];
        waiting.push((1 << (count % 64)) - 1);
        let counts = [count, 0, 0, 0, 0, 0];
        Self { slots: vec![WAITING; count], counts, waiting, ..Self::default() }
    }

    #[must_use]
    pub const fn count(&self) -> usize {
        self.slots.len()
    }

    #[must_use]
    pub fn get(&self, position: usize) -> &Task {
        self.detailed.get(&position).unwrap_or_else(|| &PLAIN[usize::from(self.slots[position])])
    }

    pub fn set(&mut self, position: usize, task: Task) {
        if *self.get(position) == task {
            return;
        }
        let slot = task.slot();
        self.counts[usize::from(std::mem::replace(&mut self.slots[position], slot))] -= 1;
        self.counts[usize::from(slot)] += 1;
        self.waiting[position / 64] &= !(1 << (position % 64));
        self.waiting[position / 64] |= u64::from(slot == WAITING) << (position % 64);
        match PLAIN.get(usize::from(slot)) == Some(&task) {
            true => self.detailed.remove(&position),
            false => self.detailed.insert(position, task),
        };
        self.unsaved.insert(position / self.segment_size());
    }

    pub fn update(&mut self, position: usize, change: impl FnOnce(&mut Task)) {
        let mut task = self.get(position).clone();
        change(&mut task);
        self.set(position, task);
    }

    #[must_use]
    pub const fn count_of(&self, outcome: Outcome) -> usize {
        self.counts[outcome as usize + 1]
    }

    #[must_use]
    pub const fn count_waiting(&self) -> usize {
        self.counts[WAITING as usize]
    }

    #[must_use]
    pub const fn count_active(&self) -> usize {
        self.counts[ACTIVE as usize]
    }

    /// The positions of waiting tasks, in order.
    pub fn waiting(&self) -> impl Iterator<Item = usize> {
        let words = self.waiting.iter().enumerate().filter(|(_, word)| **word != 0);
        words.flat_map(|(at, word)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| at * 64 + bit)
        })
    }

    /// The tasks from this position on that have more than a state. Active ones always do.
    pub fn detailed(&self, from: usize) -> impl Iterator<Item = (usize, &Task)> {
        self.detailed.range(from..).map(|(position, task)| (*position, task))
    }

    pub(crate) fn is_fresh(&self, position: usize) -> bool {
        self.slots[position] == WAITING && !self.detailed.contains_key(&position)
    }

    /// A service has much more to store than a task of an array, so small jobs get a record for each task.
    fn segment_size(&self) -> usize {
        (self.count() / 64).clamp(1, 128)
    }

    pub(crate) fn segments(&self) -> usize {
        self.count().div_ceil(self.segment_size())
    }

    /// `None`: all its tasks only wait, or the job has no such segment.
    pub(crate) fn segment(&self, number: usize) -> Option<Segment> {
        let first = number * self.segment_size();
        let slots = self.slots.get(first..self.count().min(first + self.segment_size()))?;
        let detailed = self.detailed.range(first..first + slots.len());
        let segment = Segment {
            first,
            states: slots.iter().map(|slot| char::from(LETTERS[usize::from(*slot)])).collect(),
            detailed: detailed.map(|(position, task)| (*position, task.clone())).collect(),
        };
        (!segment.detailed.is_empty() || slots.iter().any(|slot| *slot != WAITING))
            .then_some(segment)
    }

    /// `None`: it does not fit this job.
    pub(crate) fn restore(&mut self, mut segment: Segment) -> Option<()> {
        for (position, letter) in (segment.first..).zip(segment.states.bytes()) {
            let plain = || PLAIN.get(LETTERS.iter().position(|it| *it == letter)?).cloned();
            let task = segment.detailed.remove(&position).or_else(plain)?;
            (position < self.count()).then(|| self.set(position, task))?;
        }
        self.unsaved.clear();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn saved_segments_restore_all_tasks(
            count in 1..9_000_usize,
            changes in prop::collection::vec((0..9_000_usize, 0..5_usize, 0..2_u32), 0..60),
        ) {
            let mut tasks = Tasks::new(count);
            let mut saved = BTreeMap::new();
            for (position, slot, counted_failures) in changes {
                tasks.set(position % count, Task { counted_failures, ..PLAIN[slot].clone() });
                for number in std::mem::take(&mut tasks.unsaved) {
                    saved.insert(number, serde_json::to_string(&tasks.segment(number)).unwrap());
                }
            }
            let mut restored = Tasks::new(count);
            for segment in saved.values().filter_map(|json| serde_json::from_str(json).unwrap()) {
                restored.restore(segment).unwrap();
            }
            prop_assert_eq!((&restored.slots, &restored.detailed), (&tasks.slots, &tasks.detailed));
            let waiting: Vec<_> = (0..count).filter(|at| tasks.get(*at).phase == Phase::Waiting).collect();
            prop_assert_eq!(restored.count_waiting(), waiting.len());
            prop_assert_eq!(restored.waiting().collect::<Vec<_>>(), waiting);
        }
    }
}
