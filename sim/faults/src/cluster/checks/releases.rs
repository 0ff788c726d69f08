//! What an ended task held is free soon, whether its framework has acknowledged the end or not.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::{
    journal::{Entry, Subject},
    probabilities::Who,
};
use std::{collections::BTreeMap, sync::Arc};

/// News from a node that is connected arrive within this time.
const SOON_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct Releases {
    nodes: BTreeMap<usize, Node>,
}

#[derive(Debug, Default)]
struct Node {
    /// Since then the allocator hears the node, and both go on.
    heard_since: u64,
    tasks: BTreeMap<Arc<str>, Task>,
}

#[derive(Debug, Default)]
struct Task {
    cpus_milli: u64,
    is_running: bool,
    /// When it was launched, or ended.
    since: u64,
}

impl Check for Releases {
    fn judge(&mut self, now: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::Linked { node, .. }
            | Entry::Unlinked { node }
            | Entry::AgentRestarts { node }
            | Entry::NodeDiskLost { node }
            | Entry::Reboots { node } => self.node(*node).heard_since = now,
            Entry::Stops { who: Who::Agent(node), ms } => self.node(*node).heard_since = now + ms,
            Entry::Stops { who: Who::Allocator(_), ms } => self.all_are_unheard_until(now + ms),
            Entry::AllocatorStarts { .. } | Entry::AllocatorDies { .. } | Entry::TermEnds => {
                self.all_are_unheard_until(now);
            }
            Entry::Launches { node, task, cpus_milli, .. } => {
                let new = Task { cpus_milli: *cpus_milli, is_running: false, since: now };
                self.node(*node).tasks.insert(Arc::clone(task), new);
            }
            Entry::Starts { node, task, holds, .. } => {
                let new = Task { cpus_milli: holds.amounts[0], is_running: true, since: now };
                self.node(*node).tasks.insert(Arc::clone(task), new);
            }
            Entry::Ends { node, task, .. } => {
                let task = self.node(*node).tasks.get_mut(task);
                task.into_iter().for_each(|task| (task.is_running, task.since) = (false, now));
            }
            Entry::ListsHeld { node, cpus_milli } => return self.lists(now, *node, *cpus_milli),
            _ => {}
        }
        Ok(())
    }
}

impl Releases {
    fn node(&mut self, node: usize) -> &mut Node {
        self.nodes.entry(node).or_default()
    }

    fn all_are_unheard_until(&mut self, until: u64) {
        for node in self.nodes.values_mut() {
            node.heard_since = until.max(node.heard_since);
        }
    }

    fn lists(&mut self, now: u64, number: usize, listed: u64) -> Verdict {
        let node = self.node(number);
        node.tasks.retain(|_, task| task.is_running || task.since + SOON_MS >= now);
        let held: u64 = node.tasks.values().map(|task| task.cpus_milli).sum();
        let is_known = node.heard_since + SOON_MS < now;
        expect(listed <= held || !is_known, vec![Subject::Node(number)], || {
            format!(
                "node {number} has {listed} thousandths of a CPU in use, though its tasks hold {held} at most: \
                 ended tasks keep theirs"
            )
        })
    }
}
