//! Updates arrive in order, and the last one always arrives. Of many that wait, some are left out. A node
//! that reboots, or has no room on its disk, may repeat some.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Subject};
use headroom_types::task_status::TaskState;
use std::{collections::BTreeMap, sync::Arc};

/// So many updates of a task wait at most (docs/reference/limits.md).
const MAX_UPDATES: u32 = 64;

#[derive(Debug, Default)]
pub(super) struct Updates {
    tasks: BTreeMap<Arc<str>, Task>,
    /// When a node may have lost updates that it had made.
    forgot: BTreeMap<usize, u64>,
    /// When a node lost all that its tasks had to report.
    lost: BTreeMap<usize, u64>,
    /// When the registry was lost, or replaced by an older copy.
    registry_lost: Option<u64>,
}

#[derive(Debug, Default)]
struct Task {
    framework: usize,
    launched_at: u64,
    node: usize,
    /// The number of the newest update that its framework received.
    told: u32,
    /// The number of the newest update that its agent has made.
    made: u32,
    /// The number of its last update.
    last: Option<u32>,
    is_told_over: bool,
}

impl Check for Updates {
    fn judge(&mut self, now: u64, entry: &Entry, absences: &Absences) -> Verdict {
        match entry {
            Entry::Launches { framework, task, .. } => {
                let new = Task { framework: *framework, launched_at: now, ..Task::default() };
                self.tasks.insert(Arc::clone(task), new);
            }
            Entry::NodeDiskLost { node } => _ = self.lost.insert(*node, now),
            Entry::RegistryLost { .. } => self.registry_lost = Some(now),
            Entry::Reboots { node } => _ = self.forgot.insert(*node, now),
            Entry::NodeDiskFills { node, ms } => _ = self.forgot.insert(*node, now + ms),
            Entry::Reports { node, task, number, state } => {
                if let Some(task) = self.tasks.get_mut(task) {
                    (task.node, task.made) = (*node, *number);
                    task.last = state.is_terminal().then_some(*number);
                }
            }
            Entry::Told { task, number, state, .. } => {
                return self.told(now, task, *number, *state, absences);
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&self, now: u64, absences: &Absences) -> Verdict {
        for (name, task) in &self.tasks {
            let Some(last) = task.last else { continue };
            let excused = absences.gave_up_node(task.node, task.launched_at, now)
                || absences.removed_framework(task.framework, task.launched_at, now)
                || self.lost.get(&task.node).is_some_and(|at| *at >= task.launched_at);
            expect(task.told == last || excused, vec![Subject::Task(Arc::clone(name))], || {
                format!("the end of {name} (update {last}) never reached its framework")
            })?;
        }
        Ok(())
    }
}

impl Updates {
    fn told(
        &mut self,
        now: u64,
        name: &Arc<str>,
        number: Option<u32>,
        state: TaskState,
        absences: &Absences,
    ) -> Verdict {
        let Some(task) = self.tasks.get_mut(name) else { return Ok(()) };
        let subjects = vec![Subject::Task(Arc::clone(name))];
        if let Some(number) = number {
            let is_next = (task.told..=task.told + 1).contains(&number);
            let has_left_out = task.made >= task.told + MAX_UPDATES;
            // The allocator acknowledges updates of a task that it has given up. If the task
            // has ended when its agent returns once more, its framework receives the end.
            // It does the same for a removed framework, which an older registry knows again.
            let is_known_again = self.registry_lost.is_some_and(|at| at >= task.launched_at)
                && absences.removed_framework(task.framework, task.launched_at, now);
            let gave_up = absences.gave_up_node(task.node, task.launched_at, now);
            let excused = number > task.told && (has_left_out || gave_up || is_known_again);
            let forgot = self.forgot.get(&task.node).is_some_and(|at| *at >= task.launched_at);
            expect(is_next || excused || forgot, subjects, || {
                format!("update {number} of {name} follows update {}", task.told)
            })?;
            task.told = number.max(task.told);
        } else if task.is_told_over && !state.is_terminal() {
            let excused = absences.gave_up_node(task.node, task.launched_at, now);
            expect(excused, subjects, || {
                format!("{name} is reported {state:?} after its end was reported")
            })?;
        }
        task.is_told_over |= state.is_terminal();
        Ok(())
    }
}
