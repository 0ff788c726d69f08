//! No task is lost, and none runs twice. A framework replaces each task that the allocator reports as
//! ended. So the allocator reports no end of a task that runs or will run. It kills no task without a
//! reason.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Subject};
use headroom_types::task_status::{Reason, TaskState};
use std::{collections::BTreeMap, sync::Arc};

/// The fifth step after a launch ends then at the earliest. The allocator no longer waits for the node, so a
/// later answer promises nothing.
const ANSWERED_MS: u64 = 4_000;
/// The allocator repeats a lost launch order at most this often.
const REPEATS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    tasks: BTreeMap<Arc<str>, Task>,
    /// The epoch of each node's newest registration, and the number of its registrations.
    nodes: BTreeMap<usize, (u32, u32)>,
}

#[derive(Debug)]
struct Task {
    framework: usize,
    launched_at: u64,
    /// Where its framework launched it.
    target: usize,
    /// The registrations of the nodes until then, all together.
    registrations: u32,
    node: Option<usize>,
    has_ended: bool,
    /// The allocator has answered that it will be launched.
    is_accepted: bool,
    /// The allocator has reported its end.
    end_is_reported: bool,
    is_killed: bool,
}

impl Check for Tasks {
    fn judge(&mut self, now: u64, entry: &Entry, absences: &Absences) -> Verdict {
        match entry {
            Entry::Linked { node, epoch, .. } => {
                let known = self.nodes.entry(*node).or_default();
                *known = (*epoch, known.1 + 1);
            }
            Entry::Launches { framework, task, node, .. } => {
                let new = Task {
                    framework: *framework,
                    target: *node,
                    launched_at: now,
                    registrations: self.registrations(),
                    node: None,
                    has_ended: false,
                    is_accepted: false,
                    end_is_reported: false,
                    is_killed: false,
                };
                self.tasks.insert(Arc::clone(task), new);
            }
            Entry::Accepted { task, .. } => {
                let task = self.tasks.get_mut(task);
                let task = task.filter(|task| now < task.launched_at + ANSWERED_MS);
                task.into_iter().for_each(|task| task.is_accepted = true);
            }
            Entry::Kills { task, .. } => {
                self.tasks.get_mut(task).into_iter().for_each(|task| task.is_killed = true);
            }
            Entry::Ends { task, .. } => {
                self.tasks.get_mut(task).into_iter().for_each(|task| task.has_ended = true);
            }
            Entry::Starts { node, task, epoch, .. } => {
                self.obeys(*node, task, *epoch)?;
                self.starts(now, *node, task, absences)?;
            }
            Entry::Killed { node, task, reason, epoch } => {
                self.obeys(*node, task, *epoch)?;
                self.killed(now, *node, task, *reason, absences)?;
            }
            Entry::Told { task, state, reason, .. } => {
                self.told(now, task, *state, *reason, absences)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Tasks {
    fn registrations(&self) -> u32 {
        self.nodes.values().map(|(_, count)| count).sum()
    }

    fn obeys(&self, node: usize, name: &Arc<str>, epoch: u32) -> Verdict {
        let newest = self.nodes.get(&node).map_or(0, |(epoch, _)| *epoch);
        expect(epoch >= newest, about(name, node), || {
            format!(
                "node {node} obeys an order of epoch {epoch} about {name}, though it is in epoch {newest}"
            )
        })
    }

    fn starts(&mut self, now: u64, node: usize, name: &Arc<str>, absences: &Absences) -> Verdict {
        let Some(task) = self.tasks.get_mut(name) else {
            return expect(false, about(name, node), || {
                format!("node {node} starts {name}, which nobody launched")
            });
        };
        expect(task.node.is_none(), about(name, node), || format!("{name} is started twice"))?;
        task.node = Some(node);
        let excused = absences.gave_up_node(node, task.launched_at, now)
            || absences.removed_framework(task.framework, task.launched_at, now);
        expect(!task.end_is_reported || excused, about(name, node), || {
            format!("{name} starts after the allocator reported its end")
        })
    }

    fn killed(
        &self,
        now: u64,
        node: usize,
        name: &Arc<str>,
        reason: Reason,
        absences: &Absences,
    ) -> Verdict {
        let Some(task) = self.tasks.get(name) else { return Ok(()) };
        let has_reason = match reason {
            Reason::KilledByFramework => task.is_killed,
            Reason::FrameworkRemoved => {
                absences.removed_framework(task.framework, task.launched_at, now)
            }
            Reason::AgentLost => absences.gave_up_node(node, task.launched_at, now),
            _ => false,
        };
        let about = [about(name, node), vec![Subject::Framework(task.framework)]].concat();
        expect(has_reason, about, || format!("{name} is killed for {reason:?}, which is not true"))
    }

    fn told(
        &mut self,
        now: u64,
        name: &Arc<str>,
        state: TaskState,
        reason: Reason,
        absences: &Absences,
    ) -> Verdict {
        let registrations = self.registrations();
        let Some(task) = self.tasks.get_mut(name).filter(|_| state.is_terminal()) else {
            return Ok(());
        };
        task.end_is_reported = true;
        let Some(node) = task.node else {
            let excused = task.has_ended
                || task.is_killed
                || absences.gave_up_node(task.target, task.launched_at, now)
                || absences.removed_framework(task.framework, task.launched_at, now);
            let is_unknown = matches!(reason, Reason::Reconciliation | Reason::NotOnAgent);
            let subjects = || vec![Subject::Task(Arc::clone(name)), Subject::Node(task.target)];
            expect(!(task.is_accepted && is_unknown) || excused, subjects(), || {
                format!("{name} is lost, though the allocator had accepted its launch")
            })?;
            let forgotten = state == TaskState::Lost
                && reason == Reason::AgentRestarted
                && registrations <= task.registrations + REPEATS
                && !absences.gave_up_node(task.target, task.launched_at, now);
            return expect(!forgotten, vec![Subject::Task(Arc::clone(name))], || {
                format!("{name} is lost: its order got lost, and nobody repeated it")
            });
        };
        let excused = absences.gave_up_node(node, task.launched_at, now);
        expect(task.has_ended || excused, about(name, node), || {
            format!(
                "the allocator reports {name} to framework {} as {state:?}, but it runs on node {node}",
                task.framework
            )
        })
    }
}

fn about(task: &Arc<str>, node: usize) -> Vec<Subject> {
    vec![Subject::Task(Arc::clone(task)), Subject::Node(node)]
}
