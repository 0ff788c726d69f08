//! A killed task ends soon, even if its node has a full disk or has lost the allocator.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::{
    journal::{Entry, Subject},
    probabilities::Who,
};
use std::{collections::BTreeMap, sync::Arc};

/// Tasks have no grace period here, and the agent uses force after 5 s.
const SOON_MS: u64 = 30_000;

/// By node: when each killed task must have ended.
#[derive(Debug, Default)]
pub(super) struct Kills(BTreeMap<usize, BTreeMap<Arc<str>, u64>>);

impl Check for Kills {
    fn judge(&mut self, now: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::Killed { node, task, .. } => {
                self.0.entry(*node).or_default().insert(Arc::clone(task), now + SOON_MS);
            }
            Entry::Ends { node, task, .. } => {
                self.0.get_mut(node).into_iter().for_each(|tasks| _ = tasks.remove(task));
            }
            // On a full disk the next agent does not know of it, until the allocator repeats it.
            Entry::AgentRestarts { node }
            | Entry::Reboots { node }
            | Entry::NodeDiskLost { node } => _ = self.0.remove(node),
            Entry::Stops { who: Who::Agent(node), ms } => {
                let tasks = self.0.get_mut(node).into_iter().flat_map(BTreeMap::values_mut);
                tasks.for_each(|due| *due += ms);
            }
            Entry::ListsHeld { node, .. } => {
                let mut tasks = self.0.get(node).into_iter().flatten();
                let late = tasks.find(|(_, due)| **due < now).map(|(task, _)| Arc::clone(task));
                let subjects = late.clone().map(Subject::Task).into_iter();
                let subjects = subjects.chain([Subject::Node(*node)]).collect();
                return expect(late.is_none(), subjects, || {
                    let task = late.as_deref().unwrap_or_default();
                    format!("{task} was killed and runs on")
                });
            }
            _ => {}
        }
        Ok(())
    }
}
