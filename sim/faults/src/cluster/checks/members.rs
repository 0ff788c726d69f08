//! Whoever was there when the cluster was closed stays a member, whatever fails then.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Subject};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Members {
    linked: BTreeSet<usize>,
    members: BTreeSet<usize>,
}

impl Check for Members {
    fn judge(&mut self, _: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::Linked { node, .. } => _ = self.linked.insert(*node),
            Entry::Unlinked { node } => _ = self.linked.remove(node),
            // The allocator may not have noticed yet that some are gone.
            Entry::Secures { members } => {
                self.members.extend(members.iter().filter(|node| self.linked.contains(node)));
            }
            // Its key is lost.
            Entry::NodeDiskLost { node } => {
                self.linked.remove(node);
                self.members.remove(node);
            }
            Entry::RegistryLost { .. } => self.members.clear(),
            Entry::ShutOut { node } => {
                return expect(!self.members.contains(node), vec![Subject::Node(*node)], || {
                    format!("node {node} was there when the cluster was closed, and is refused")
                });
            }
            _ => {}
        }
        Ok(())
    }
}
