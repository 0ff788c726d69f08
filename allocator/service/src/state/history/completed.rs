//! Ended tasks and frameworks, within their bounds.

use super::{Ended, Known};
use crate::config::history::MAX_ENDED_TASKS;
use headroom_types::ids::FrameworkId;
use std::collections::{BTreeMap, VecDeque};

/// An ended framework.
#[derive(Clone, Debug)]
pub struct EndedFramework {
    pub id: FrameworkId,
    pub known: Known,
}

/// Ended tasks in the order of their ends.
#[derive(Clone, Debug)]
pub(super) struct EndedTasks {
    all: BTreeMap<u64, Ended>,
    of: BTreeMap<FrameworkId, VecDeque<u64>>,
    next: u64,
    max_per_framework: usize,
    max: usize,
}

impl EndedTasks {
    pub(super) const fn new(max_per_framework: usize) -> Self {
        Self {
            all: BTreeMap::new(),
            of: BTreeMap::new(),
            next: 0,
            max_per_framework,
            max: MAX_ENDED_TASKS,
        }
    }

    /// Adds an ended task. If a bound is exceeded, the oldest task of its framework or of all is
    /// removed.
    pub(super) fn add(&mut self, ended: Ended) {
        if self.max_per_framework == 0 {
            return;
        }
        let number = self.next;
        self.next += 1;
        let own = self.of.entry(ended.task.framework).or_default();
        own.push_back(number);
        if own.len() > self.max_per_framework
            && let Some(oldest) = own.pop_front()
        {
            self.all.remove(&oldest);
        }
        self.all.insert(number, ended);
        if self.all.len() > self.max
            && let Some((_, oldest)) = self.all.pop_first()
            && let Some(own) = self.of.get_mut(&oldest.task.framework)
        {
            own.pop_front();
            if own.is_empty() {
                self.of.remove(&oldest.task.framework);
            }
        }
    }

    /// Removes all tasks of a framework.
    pub(super) fn forget(&mut self, framework: FrameworkId) {
        for number in self.of.remove(&framework).unwrap_or_default() {
            self.all.remove(&number);
        }
    }

    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Ended> {
        self.all.values()
    }
}
