//! How tasks ended, by their names. Operators ask for one task and get its end, however many others
//! have ended since, and though its framework is gone.

use crate::config::history::MAX_ENDED_TASKS;
use headroom_allocator_core::tasks::EndedTask;
use headroom_types::ids::FrameworkId;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The newest [`MAX_ENDED_TASKS`] ends. All copies share them, because a view of the cluster shows
/// only a part.
#[derive(Clone, Debug, Default)]
pub struct Outcomes(Arc<Mutex<Ends>>);

#[derive(Debug, Default)]
struct Ends {
    /// The oldest first, also of each name.
    by_name: BTreeMap<Arc<str>, VecDeque<Arc<EndedTask>>>,
    /// The names of all, in the order of their ends.
    order: VecDeque<Arc<str>>,
}

impl Outcomes {
    /// Adds an end, and forgets the oldest at the bound.
    pub(super) fn add(&self, ended: &Arc<EndedTask>) {
        self.ends().add(ended, MAX_ENDED_TASKS);
    }

    /// The newest end of a task called `name` that `is_meant`.
    pub fn newest(
        &self,
        name: &str,
        is_meant: impl Fn(&EndedTask) -> bool,
    ) -> Option<Arc<EndedTask>> {
        let ends = self.ends();
        ends.by_name.get(name)?.iter().rev().find(|ended| is_meant(ended)).cloned()
    }

    /// The ends of a framework's tasks.
    pub fn of_framework(&self, id: FrameworkId) -> Vec<Arc<EndedTask>> {
        let ends = self.ends();
        ends.by_name.values().flatten().filter(|it| it.task.framework == id).cloned().collect()
    }

    // The table is consistent between two calls, even after a panic.
    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ends {
    fn add(&mut self, ended: &Arc<EndedTask>, most: usize) {
        let name = Arc::clone(&ended.task.name);
        self.by_name.entry(Arc::clone(&name)).or_default().push_back(Arc::clone(ended));
        self.order.push_back(name);
        if self.order.len() > most
            && let Some(oldest) = self.order.pop_front()
            && let Some(named) = self.by_name.get_mut(&oldest)
        {
            named.pop_front();
            if named.is_empty() {
                self.by_name.remove(&oldest);
            }
        }
    }
}
